import type { KnownMember } from "../../../cluster/membership/member.ts";
import { clusterFromFacts } from "../../../cluster/view/facts-cluster.ts";
import type { Fact, NodeBody } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import { isReachable } from "../../../inventory/reachable.ts";
import type { Task } from "../../../inventory/task.ts";
import { findSubjectId } from "../../../inventory/workload.ts";
import type { Echo } from "../../../kernel/sockets/echo.ts";
import type { SynAnswer } from "../../../kernel/sockets/syn.ts";
import { formatIp, type Ip, parseIp } from "../../../lib/address.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { ReachabilityMonitor, type SavedResults } from "../../../services/reachability/monitor.ts";
import { listPeerHosts } from "../../../services/reachability/peer-hosts.ts";
import { TICK_MS } from "../../../services/reachability/prober.ts";
import { assignmentFact, nodeFact, sampleTask, taskFact } from "../cluster/facts.ts";
import { fakeClock } from "../fake-clock.ts";

const GOSSIP_PORT = 62_501;

export interface Probe {
  readonly protocol: "icmp" | "tcp";
  readonly to: string;
  readonly port?: number;
  readonly host: number;
  readonly isTunneled: boolean;
}

function buildAssignment(number: number): Fact {
  const { body, ...head } = assignmentFact("n1", `n${number}`, 1, number);
  const mac = `70:b3:d5:80:00:${number.toString(16).padStart(2, "0")}`;
  return { ...head, body: { ...body, ...(body.vtep && { vtep: { ...body.vtep, mac } }) } };
}

/**
 * The monitor of node n1 on a simulated network. Node N has the address 10.0.0.N, the tunnel endpoint 44.128.0.N and
 * the subnet 9.0.N.0/24.
 */
export class ProbedCluster {
  readonly clock = fakeClock();
  readonly sent: Probe[] = [];
  /** The containers that exist, by address. */
  readonly containers = new Set<string>();
  /** The open ports as `address:port`. */
  readonly listeners = new Set<string>();
  readonly removed = new Set<string>();
  readonly alerts: (readonly string[] | undefined)[] = [];
  view = new FactView("n1");
  suspects: string[] = [];
  drops: (probe: Probe) => boolean = () => false;
  isRestricted: (address: string) => boolean = () => false;
  /** While true, the agent does not run. */
  isFrozen = false;
  isStatic = false;
  saved: SavedResults | undefined;
  readonly #facts: Fact[] = [];
  #members: readonly KnownMember[];
  #monitor: ReachabilityMonitor;
  readonly #hasOverlay: boolean;
  readonly #buildCluster = memoLast((_assignments: object) => clusterFromFacts(this.view.snapshot(), "n1", undefined));
  readonly #listPeers = memoLast((members: readonly KnownMember[] | undefined, _removed: number) =>
    listPeerHosts({
      self: "n1",
      cluster: this.#buildCluster(this.view.snapshot().assignments),
      nodes: this.view.snapshot().nodes,
      members,
      gossipPort: GOSSIP_PORT,
      isRemoved: ({ id }) => this.removed.has(id),
    }),
  );

  constructor({ size = 3, hasOverlay = true } = {}) {
    const numbers = Array.from({ length: size }, (_, index) => index + 1);
    this.#hasOverlay = hasOverlay;
    this.#members = numbers.map((n) => ({
      id: `n${n}`,
      address: `10.0.0.${n}:${GOSSIP_PORT}`,
      status: "alive",
      since: 0,
    }));
    for (const number of numbers) this.describeNode(number, {});
    if (hasOverlay) for (const number of numbers) this.put(buildAssignment(number));
    this.#monitor = this.#start();
    startTimer(this.clock, "probes", TICK_MS, () => this.isFrozen || this.tick());
  }

  put(fact: Fact): void {
    this.#facts.push(fact);
    this.view.apply([{ type: "put", fact }]);
  }

  describeNode(number: number, fields: Partial<NodeBody>): void {
    const fact = nodeFact(`n${number}`);
    this.put({ ...fact, body: { ...fact.body, addresses: [`10.0.0.${number}`], ...fields } });
  }

  /** Starts a task that listens on its ports. Without an address, the task runs in host mode. */
  run(id: string, host: number, address: string | undefined, overrides: Partial<Task> = {}): void {
    const agent = { id: `n${host}`, addresses: [`10.0.0.${host}`] };
    const network = address === undefined ? ({ mode: "host", addresses: [] } as const) : { addresses: [{ address }] };
    const task = sampleTask({ id, agent, ...network, ...overrides });
    if (address !== undefined) this.containers.add(address);
    for (const { container } of task.ports) this.listeners.add(`${address ?? agent.addresses[0]}:${container}`);
    this.put(taskFact(agent.id, task));
  }

  /** Reports a change of a member, as gossip would. */
  judge(id: string, liveness: "alive" | "returning" | "unreachable" | "left", address?: string): void {
    const status = liveness === "returning" ? "alive" : liveness;
    this.#members = this.#members.map((each) =>
      each.id === id ? { ...each, status, ...(address && { address }) } : each,
    );
    this.view.apply([{ type: "owner", owner: id, liveness }]);
  }

  /** Restarts the agent with its saved state, and runs the first round. */
  restart(): void {
    this.#monitor.stop();
    this.view = new FactView("n1");
    this.view.apply(this.#facts.map((fact) => ({ type: "put", fact })));
    for (const { id, status } of this.#members) if (status === "unreachable") this.judge(id, status);
    this.#monitor = this.#start();
    this.tick();
  }

  tick(): void {
    this.#monitor.tick({
      peers: this.#listPeers(this.isStatic ? undefined : this.#members, this.removed.size),
      cluster: this.#buildCluster(this.view.snapshot().assignments),
      tunnel: this.#hasOverlay ? { from: parseIp("44.128.0.1"), full: 1420 } : undefined,
      underlay: parseIp("10.0.0.1"),
      suspects: this.suspects,
      isComplete: true,
    });
  }

  /** Returns the IDs of the unreachable workloads. */
  listUnreachable(): string[] {
    const unreachable = [...this.view.snapshot().inventory.values()].filter((workload) => !isReachable(workload));
    return unreachable.map(findSubjectId).sort();
  }

  /** Advances the clock, and returns each distinct result of {@link listUnreachable} in order. */
  async watch(durationMs: number): Promise<string[]> {
    const seen = [this.listUnreachable().join()];
    for (let elapsed = 0; elapsed < durationMs; elapsed += TICK_MS) {
      await this.clock.advance(TICK_MS);
      if (seen.at(-1) !== this.listUnreachable().join()) seen.push(this.listUnreachable().join());
    }
    return seen;
  }

  /** Records a probe, and returns true if a kernel receives it. */
  #deliver(protocol: Probe["protocol"], ip: Ip, port?: number): boolean {
    const to = formatIp(ip);
    const [first, , third = 0, last = 0] = to.split(".").map(Number);
    const probe = { protocol, to, ...(port && { port }), host: first === 9 ? third : last, isTunneled: first !== 10 };
    this.sent.push(probe);
    return !this.drops(probe) && (first !== 9 || this.containers.has(to));
  }

  #start(): ReachabilityMonitor {
    const { clock } = this;
    return new ReachabilityMonitor({
      view: this.view,
      clock,
      random: () => 0.5,
      saved: this.saved,
      save: (results) => {
        this.saved = JSON.parse(JSON.stringify(results));
      },
      publishSilentPeers: (ids) => void this.alerts.push(ids),
      isRestricted: (address) => this.isRestricted(address),
      onError(error) {
        throw error;
      },
      openEcho: () => {
        const replies: Echo[] = [];
        const send = (to: Ip, identifier: number, content: Uint8Array): undefined => {
          if (this.#deliver("icmp", to))
            replies.push({ type: "reply", from: to, identifier, content, at: clock.now() });
        };
        return { send, receive: () => replies.splice(0), close() {} };
      },
      openSyn: () => {
        const answers: SynAnswer[] = [];
        const send = (to: Ip, sourcePort: number, port: number): undefined => {
          const isAccepted = this.listeners.has(`${formatIp(to)}:${port}`);
          if (this.#deliver("tcp", to, port)) answers.push({ from: to, sourcePort, isAccepted, at: clock.now() });
        };
        return { send, receive: () => answers.splice(0), close() {} };
      },
    });
  }
}
