import { type NetError, wrapError } from "../../../lib/error.ts";
import { asList, readMember } from "../../../lib/formats/lenient-json.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { Problems } from "../problems.ts";
import { isEmptyDelta, type PolledSource, type SourceAuthority, type SourceSink } from "../source.ts";
import { type MesosAgentEntry, MesosCluster, readAgent, readEndedKeys, readFramework, readTasks } from "./cluster.ts";
import { Hostnames, type Resolve } from "./hostname.ts";
import type { Caller } from "./http.ts";
import {
  checkEmptyTaskList,
  DEFAULT_QUERY_LIMITS,
  type MesosServer,
  parseResponse,
  type QueryLimits,
  queryMesos,
} from "./query.ts";

export interface MesosAgentOptions {
  readonly caller: Caller;
  /** Base URL of the agent on this node: `http://10.0.0.5:5051`. */
  readonly base: string;
  /** This node's address, so that tasks have one even if the Mesos agent's hostname does not resolve. */
  readonly nodeAddress?: string;
  readonly resolve: Resolve;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** Returns true while the cluster has a master event stream. The stream is faster, so polling slows down. */
  readonly hasMasterStream?: () => boolean;
  readonly limits?: Partial<AgentLimits>;
}

export interface AgentLimits extends QueryLimits {
  /** Polling interval while a master stream is available, with ±10% jitter. */
  readonly pollMs: number;
  /** Minimum polling interval. */
  readonly minPollMs: number;
  /** Polling interval without a master stream, as a multiple of the response time. Limits load on the Mesos agent. */
  readonly pollFactor: number;
}

/** Number of response times sampled to estimate the cost of a poll. */
const RESPONSE_TIME_SAMPLES = 8;

/** Interval between checks that an empty task list is not the result of an ACL. */
const EMPTY_CHECK_MS = 15_000;

const DEFAULT_AGENT_LIMITS: AgentLimits = {
  pollMs: 2_000,
  minPollMs: 40,
  pollFactor: 10,
  ...DEFAULT_QUERY_LIMITS,
};

/** Polls the local Mesos agent for tasks, because its API has no event stream. */
export class MesosAgentSource implements PolledSource {
  readonly name = "mesos-agent";
  readonly #options: MesosAgentOptions;
  readonly #limits: AgentLimits;
  readonly #server: MesosServer;
  readonly #cluster: MesosCluster;
  readonly #hostnames: Hostnames;
  #sink: SourceSink | undefined;
  readonly #problems = new Problems(
    (error) => this.#sink?.problem(error),
    (problem) => this.#sink?.problemResolved?.(problem),
  );
  readonly #stopping = new AbortController();
  #controller: Controller | undefined;
  #agentId: string | undefined;
  /** Hashes of the last responses, used to skip parsing when a response is unchanged. */
  #stateHash: number | bigint | undefined;
  #agentHash: number | bigint | undefined;
  /** Monotonic time of the last GET_AGENT. */
  #agentAt = Number.NEGATIVE_INFINITY;
  /** Time just before the last GET_STATE request, as Unix time in microseconds. */
  #polledAt = 0;
  #hasReported = false;
  #isRegistered = false;
  #isCurrent = false;
  #ended: ReadonlySet<string> = new Set();
  /** Monotonic time at which the empty task list is checked again. Undefined if the list is not empty. */
  #recheckAt: number | undefined;
  /** Recent response times in milliseconds. */
  #responseTimes: readonly number[] = [];

  constructor(options: MesosAgentOptions) {
    this.#options = options;
    this.#limits = { ...DEFAULT_AGENT_LIMITS, ...options.limits };
    this.#server = { ...options, signal: this.#stopping.signal };
    this.#hostnames = new Hostnames({
      resolve: options.resolve,
      clock: options.caller.clock,
      onChange: (hostname) => {
        this.#cluster.hostnameChanged(hostname);
        this.#publish();
      },
      onProblem: (hostname, error) =>
        this.#problems.set(`host ${hostname}`, this.#cluster.needs(hostname) ? error : undefined),
    });
    this.#cluster = new MesosCluster({
      observer: "node",
      lookup: (hostname) => this.#hostnames.lookup(hostname),
      onProblem: (key, error) => this.#problems.set(`task ${key}`, error),
    });
  }

  /** The Mesos agent's ID. Undefined until a registered agent has responded. */
  get agentId(): string | undefined {
    return this.#agentId;
  }

  authority(): SourceAuthority {
    return { agents: this.#hasReported && this.#agentId !== undefined ? [this.#agentId] : [] };
  }

  isCurrent(): boolean {
    return this.#isCurrent;
  }

  hasEnded(key: string): boolean {
    return this.#ended.has(key);
  }

  start(sink: SourceSink): void {
    this.#sink = sink;
    const { pollMs, minPollMs } = this.#limits;
    const { caller, random } = this.#options;
    this.#controller = startController(caller.clock, {
      name: "mesos-agent-tasks",
      run: () => this.#poll(),
      pace: () => this.#computePollIntervalMs(),
      minGapMs: minPollMs,
      // The request is local and cheap, and new tasks wait for it.
      backoff: { first: pollMs, max: pollMs },
      random,
      onFailure: (error) => {
        this.#isCurrent = false;
        this.#problems.note("poll", wrapError(error, "internal", "poll the Mesos agent"));
      },
    });
  }

  listTaskProblems(): readonly NetError[] {
    return this.#problems.list((subject) => subject.startsWith("task "));
  }

  pollNow(): void {
    this.#controller?.request();
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#stopping.abort(new Error("stopped"));
    this.#hostnames.stop();
    await this.#controller?.stop();
  }

  /** Returns the delay before the next poll, with jitter so that nodes do not poll in lockstep. */
  #computePollIntervalMs(): number {
    const { pollMs, minPollMs, pollFactor } = this.#limits;
    const { random, hasMasterStream } = this.#options;
    // The fastest response best reflects the cost, because slower responses include scheduling delays.
    const costBasedMs = pollFactor * Math.min(pollMs, ...this.#responseTimes);
    const gap =
      hasMasterStream === undefined || hasMasterStream() ? pollMs : Math.min(pollMs, Math.max(minPollMs, costBasedMs));
    return gap * (0.9 + random() / 5);
  }

  async #poll(): Promise<void> {
    const { clock } = this.#options.caller;
    const moment = clock.now() * 1000;
    const requestedAt = clock.monotonic();
    const state = await queryMesos(this.#server, "GET_STATE");
    this.#responseTimes = [clock.monotonic() - requestedAt, ...this.#responseTimes].slice(0, RESPONSE_TIME_SAMPLES);
    const stateHash = Bun.hash(state);
    const isAgentDue = clock.monotonic() - this.#agentAt >= this.#limits.pollMs / 2;
    if (stateHash !== this.#stateHash || isAgentDue) await this.#read(state, moment);
    this.#stateHash = stateHash;
    if (clock.monotonic() >= (this.#recheckAt ?? Number.POSITIVE_INFINITY)) await this.#confirmEmpty();
    this.#problems.clear("poll");
    this.#isCurrent = this.#hasReported && this.#isRegistered;
    if (this.#isCurrent) this.#sink?.confirmComplete?.(moment);
  }

  async #read(state: Uint8Array, moment: number): Promise<void> {
    const agent = await queryMesos(this.#server, "GET_AGENT");
    this.#agentAt = this.#options.caller.clock.monotonic();
    const agentHash = Bun.hash(agent);
    if (Bun.hash(state) === this.#stateHash && agentHash === this.#agentHash) return;
    this.#polledAt = moment;
    const entry = this.#parseAgentEntry(parseResponse(agent, "GET_AGENT"));
    const getState = readMember(parseResponse(state, "GET_STATE"), "get_state");
    // A task that has ended proves that tasks are visible.
    if (readTasks(getState).next().done && readEndedKeys(getState).next().done) await this.#confirmEmpty();
    else this.#recheckAt = undefined;
    if (entry !== undefined) this.#applyState(entry, getState);
    this.#isRegistered = entry !== undefined;
    this.#agentHash = agentHash;
  }

  async #confirmEmpty(): Promise<void> {
    const error = await checkEmptyTaskList(this.#server, "agent");
    if (error !== undefined) throw error;
    this.#recheckAt = this.#options.caller.clock.monotonic() + EMPTY_CHECK_MS;
  }

  #parseAgentEntry(answer: unknown): MesosAgentEntry | undefined {
    const entry = readAgent(readMember(answer, "get_agent", "agent_info"), undefined);
    const { nodeAddress } = this.#options;
    return entry === undefined || nodeAddress === undefined ? entry : { ...entry, pidAddress: nodeAddress };
  }

  #applyState(agent: MesosAgentEntry, getState: unknown): void {
    if (this.#agentId !== undefined && this.#agentId !== agent.id) this.#cluster.removeAgent(this.#agentId);
    this.#cluster.putAgent(agent);
    const frameworks = new Set<string>();
    for (const item of asList(readMember(getState, "get_frameworks", "frameworks"))) {
      const framework = readFramework(readMember(item, "framework_info"));
      if (framework === undefined) continue;
      this.#cluster.putFramework(framework);
      frameworks.add(framework.id);
    }
    const keys = new Set(readTasks(getState).map((task) => this.#cluster.putTask(task)));
    for (const key of this.#cluster.keys()) if (!keys.has(key)) this.#cluster.removeTask(key);
    this.#cluster.retain(new Set([agent.id]), frameworks);
    this.#hostnames.retain(new Set([agent.hostname]));
    this.#agentId = agent.id;
    this.#ended = new Set(readEndedKeys(getState));
    this.#publish();
  }

  /**
   * Delays the first report until the agent's address is known. Otherwise, tasks that are missing from the incomplete
   * list would be marked as ended.
   */
  #publish(): void {
    if (this.#sink === undefined) return;
    const { put, removed } = this.#cluster.publish();
    const delta = { put, removed: removed.map((end) => ({ at: this.#polledAt, ...end })) };
    if (this.#hasReported) {
      if (!isEmptyDelta(delta)) this.#sink.change(delta);
    } else if (this.#cluster.allResolved()) {
      this.#hasReported = true;
      this.#sink.replace(this.#cluster.published());
    }
  }
}
