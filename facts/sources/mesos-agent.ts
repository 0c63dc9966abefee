import { messageOf, NetError } from "../../lib/error.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { listOf, memberOf } from "../task-mesos-json.ts";
import { type MesosAgentEntry, MesosCluster, readAgent, readFramework, readTasks } from "./mesos-cluster.ts";
import { Hostnames, type Resolve } from "./mesos-hostname.ts";
import { type Caller, callMesos, readBody, refusalOf } from "./mesos-http.ts";
import { Problems } from "./problems.ts";
import { isEmptyDelta, type Source, type SourceSink, type SourceVoice } from "./source.ts";

export interface MesosAgentOptions {
  readonly caller: Caller;
  /** Base URL of the agent on this node: `http://10.0.0.5:5051`. */
  readonly base: string;
  /** This node's own address, which counts when the agent's host name can't be resolved. */
  readonly nodeAddress?: string;
  readonly resolve: Resolve;
  /** 0 ≤ number < 1, as Math.random. */
  readonly random: () => number;
  /** True while a master tells the cluster of changes sooner than this source can, which then asks less often. */
  readonly hearsMaster?: () => boolean;
  readonly limits?: Partial<AgentLimits>;
}

export interface AgentLimits {
  /** Time between polls while a master is heard, milliseconds; each is a tenth shorter or longer at random. */
  readonly pollMs: number;
  /** Least time between two polls, milliseconds. */
  readonly quickMs: number;
  /** While no master is heard, the time between polls is as many times that of an answer: so the agent spends no more
   *  than a part of its time on them. */
  readonly rest: number;
  /** Longest wait between attempts while the agent fails, milliseconds. */
  readonly maxRetryMs: number;
  /** Time to an answer's headers, milliseconds. */
  readonly answerMs: number;
  /** Time of a whole call, milliseconds. */
  readonly callMs: number;
  /** Bytes of an answer. */
  readonly bodyBytes: number;
}

/** Answers by which the cost of one is judged. */
const ANSWER_TIMES = 8;

/** The agent's API has no stream of events. */
const DEFAULT_AGENT_LIMITS: AgentLimits = {
  pollMs: 2_000,
  quickMs: 40,
  rest: 10,
  maxRetryMs: 60_000,
  answerMs: 5_000,
  callMs: 30_000,
  bodyBytes: 64 * 1024 * 1024,
};

/** Tasks of one node by its own Mesos agent. */
export class MesosAgentSource implements Source {
  readonly name = "mesos-agent";
  readonly #options: MesosAgentOptions;
  readonly #limits: AgentLimits;
  readonly #cluster: MesosCluster;
  readonly #hostnames: Hostnames;
  #sink: SourceSink | undefined;
  readonly #problems = new Problems(
    (error) => this.#sink?.problem(error),
    (rest) => this.#sink?.over?.(rest),
  );
  readonly #stopping = new AbortController();
  #loop: Loop | undefined;
  #agentId: string | undefined;
  /** Hashes of the last answers: nothing is read twice. */
  #seenState: number | bigint | undefined;
  #seenAgent: number | bigint | undefined;
  /** Monotonic time of the last GET_AGENT. */
  #agentAt = Number.NEGATIVE_INFINITY;
  /** Wall clock before the last GET_STATE, as `Task.at`. */
  #moment = 0;
  #told = false;
  /** How long the last answers took, milliseconds. */
  #answerTimes: readonly number[] = [];

  constructor(options: MesosAgentOptions) {
    this.#options = options;
    this.#limits = { ...DEFAULT_AGENT_LIMITS, ...options.limits };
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

  /** Id of the agent whose tasks were told completely; undefined before the first answer of a registered agent. */
  get agentId(): string | undefined {
    return this.#agentId;
  }

  voice(): SourceVoice {
    return { agents: this.#told && this.#agentId !== undefined ? [this.#agentId] : [] };
  }

  start(sink: SourceSink): void {
    this.#sink = sink;
    const { pollMs, quickMs, maxRetryMs } = this.#limits;
    const { caller, random } = this.#options;
    const gap = (): number => this.#gapMs();
    this.#loop = startLoop({
      run: () => this.#poll(),
      clock: caller.clock,
      random,
      minGapMs: quickMs,
      // Read at the end of each pass.
      get maxGapMs() {
        return gap();
      },
      firstRetryMs: pollMs,
      maxRetryMs,
      onFailure: (error) => this.#problems.note("poll", netErrorOf(error)),
    });
  }

  look(): void {
    this.#loop?.request();
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#stopping.abort(new Error("stopped"));
    this.#hostnames.stop();
    await this.#loop?.stop();
  }

  /** The random part keeps the polls of many nodes from falling into step. */
  #gapMs(): number {
    const { pollMs, quickMs, rest } = this.#limits;
    const { random, hearsMaster } = this.#options;
    // The least of them is what an answer costs; the others waited for a busy machine.
    const quick = rest * Math.min(pollMs, ...this.#answerTimes);
    const gap = hearsMaster === undefined || hearsMaster() ? pollMs : Math.min(pollMs, Math.max(quickMs, quick));
    return gap * (0.9 + random() / 5);
  }

  async #poll(): Promise<void> {
    const { clock } = this.#options.caller;
    const moment = clock.now() * 1000;
    const askedAt = clock.monotonic();
    const state = await this.#call("GET_STATE");
    this.#answerTimes = [clock.monotonic() - askedAt, ...this.#answerTimes].slice(0, ANSWER_TIMES);
    const seenState = Bun.hash(state);
    const isAgentDue = clock.monotonic() - this.#agentAt >= this.#limits.pollMs / 2;
    if (seenState !== this.#seenState || isAgentDue) await this.#read(state, moment);
    this.#seenState = seenState;
    this.#problems.gone("poll");
    if (this.#told) this.#sink?.whole?.(moment);
  }

  async #read(state: Uint8Array, moment: number): Promise<void> {
    const agent = await this.#call("GET_AGENT");
    this.#agentAt = this.#options.caller.clock.monotonic();
    const seenAgent = Bun.hash(agent);
    if (Bun.hash(state) === this.#seenState && seenAgent === this.#seenAgent) return;
    this.#moment = moment;
    const entry = this.#entryOf(parse(agent, "GET_AGENT"));
    if (entry !== undefined) this.#take(entry, memberOf(parse(state, "GET_STATE"), "get_state"));
    this.#seenAgent = seenAgent;
  }

  #entryOf(answer: unknown): MesosAgentEntry | undefined {
    const entry = readAgent(memberOf(answer, "get_agent", "agent_info"), undefined);
    const { nodeAddress } = this.#options;
    return entry === undefined || nodeAddress === undefined ? entry : { ...entry, pidAddress: nodeAddress };
  }

  #take(agent: MesosAgentEntry, getState: unknown): void {
    if (this.#agentId !== undefined && this.#agentId !== agent.id) this.#cluster.removeAgent(this.#agentId);
    this.#cluster.putAgent(agent);
    const frameworks = new Set<string>();
    for (const item of listOf(memberOf(getState, "get_frameworks", "frameworks"))) {
      const framework = readFramework(memberOf(item, "framework_info"));
      if (framework === undefined) continue;
      this.#cluster.putFramework(framework);
      frameworks.add(framework.id);
    }
    const keys = new Set(readTasks(getState).map((task) => this.#cluster.putTask(task)));
    for (const key of this.#cluster.keys()) if (!keys.has(key)) this.#cluster.removeTask(key);
    this.#cluster.retain(new Set([agent.id]), frameworks);
    this.#hostnames.retain(new Set([agent.hostname]));
    this.#agentId = agent.id;
    this.#publish();
  }

  /** The first set waits for the agent's address: a set without its tasks would say that they are gone. */
  #publish(): void {
    if (this.#sink === undefined) return;
    const { put, removed } = this.#cluster.publish();
    const delta = { put, removed: removed.map((end) => ({ at: this.#moment, ...end })) };
    if (this.#told) {
      if (!isEmptyDelta(delta)) this.#sink.change(delta);
    } else if (this.#cluster.allResolved()) {
      this.#told = true;
      this.#sink.replace(this.#cluster.published());
    }
  }

  async #call(type: string): Promise<Uint8Array> {
    const { caller, base } = this.#options;
    const { answerMs, callMs, bodyBytes } = this.#limits;
    const url = `${base.replace(/\/+$/, "")}/api/v1`;
    const late = new AbortController();
    const cancel = caller.clock.schedule(callMs, () => late.abort(new Error(`not done within ${callMs} ms`)));
    const signal = AbortSignal.any([this.#stopping.signal, late.signal]);
    try {
      const answer = await callMesos(caller, { url, type, timeoutMs: answerMs, signal });
      if (answer.status !== 200) throw await refusalOf(answer, url);
      return await readBody(answer, url, bodyBytes);
    } catch (error) {
      if (error instanceof NetError) throw error;
      const said = messageOf(late.signal.aborted ? late.signal.reason : error);
      const remedy = "see that the Mesos agent runs; tasks stay as last seen";
      throw new NetError("unavailable", { tried: `read the ${type} of ${url}`, said, remedy, cause: error });
    } finally {
      cancel();
    }
  }
}

function parse(body: Uint8Array, type: string): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body));
  } catch (error) {
    const tried = `read the Mesos agent's answer to ${type}`;
    const remedy = "name the Mesos agent of this node in mesos_agent: something else answers there";
    throw new NetError("invalid", { tried, said: messageOf(error), remedy, cause: error });
  }
}

function netErrorOf(error: unknown): NetError {
  if (error instanceof NetError) return error;
  return new NetError("internal", { tried: "poll the Mesos agent", said: messageOf(error), cause: error });
}
