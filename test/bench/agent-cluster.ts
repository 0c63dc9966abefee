import { buildAssignment } from "../../cluster/allocation/assignment.ts";
import { toAssignmentBody } from "../../cluster/allocation/fact-body.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../cluster/allocation/network.ts";
import { register } from "../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../cluster/allocation/registry.ts";
import { defaultAllocationRequest } from "../../cluster/allocation/types.ts";
import { PROTOCOL } from "../../cluster/membership/protocol.ts";
import type { NodeBody } from "../../facts/fact.ts";
import type { GossipedValue } from "../../facts/gossiped.ts";
import { Publisher, type Statement } from "../../facts/publisher.ts";
import { vipKey } from "../../facts/vip-key.ts";
import type { KeyRing } from "../../gossip/key.ts";
import { memberRecord } from "../../gossip/member.ts";
import type { Message, Packet, Via } from "../../gossip/message.ts";
import { GossipNode } from "../../gossip/node.ts";
import { DEFAULT_SETTINGS } from "../../gossip/settings.ts";
import { startTransport, type Transport } from "../../gossip/transport.ts";
import { isOfNewKind, parseEnvelopeName } from "../../history/migrations/container-facts.ts";
import { toPreviousForm } from "../../history/previous-release/facts.ts";
import { keyOfTask, type Task } from "../../inventory/task.ts";
import { parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { sampleTask } from "../support/cluster/facts.ts";

export const TASKS_PER_NODE = 10;
/** Each application has one virtual IP and this many tasks, each on a different node. */
export const TASKS_PER_APP = 10;
export const VTEP_SUBNET = "44.128.0.0/16";
/** Differs from the real agent's port, so that one socket can bind the wildcard address. */
const PORT = 62_502;
const EPOCH = 1;
const GENERATION = 1;
const TUNNEL = { vni: 1024, port: 64_000 };

export interface Machine {
  readonly id: string;
  /** The underlay address. */
  readonly address: string;
}

export interface ClusterOptions {
  readonly nodes: number;
  /** Whether the nodes claim addresses for their tasks' virtual IPs. */
  readonly hasClaims: boolean;
  /** False if the guest is an older build, which expects a fact for each task and nodes without a protocol number. */
  readonly readsRecords: boolean;
  /** The real agent's node. */
  readonly guest: Machine;
  readonly keys: KeyRing;
  readonly log: Log;
}

/**
 * Simulates an idle cluster around one real agent, the guest. All nodes would hold the same state, so a single gossip
 * node responds at every address. The guest is probed at the normal rate. The first node is a master that has assigned
 * overlay subnets to every node, including the guest.
 */
export class SimulatedCluster {
  readonly seed = `${machineOf(0).address}:${PORT}`;
  readonly #guest: string;
  readonly #node: GossipNode;
  readonly #readsRecords: boolean;
  readonly #own: Publisher;
  #transport: Transport | undefined;
  #sentEntries = 0;

  private constructor({ nodes, hasClaims, readsRecords, guest }: ClusterOptions) {
    const machines = Array.from({ length: nodes }, (_, index) => machineOf(index));
    const { id: name } = machineOf(0);
    this.#guest = guest.id;
    this.#readsRecords = readsRecords;
    this.#node = new GossipNode({
      name,
      address: this.seed,
      seeds: [],
      clock: systemClock,
      random: Math.random,
      emit() {},
    });
    this.#own = this.#createPublisher(name);
    for (const statement of assignmentsFor([...machines, guest])) this.#own.put(statement);
    for (const [index, { id, address }] of machines.entries()) {
      if (index > 0) this.#node.members.set(memberRecord(id, `${address}:${PORT}`, GENERATION, 0, "alive"), 0);
      const publisher = index === 0 ? this.#own : this.#createPublisher(id);
      for (const task of tasksOf(index)) putTask(publisher, task);
      for (const statement of statementsOf(index, hasClaims, readsRecords)) publisher.put(statement);
      publisher.flush();
    }
  }

  static async start(options: ClusterOptions): Promise<SimulatedCluster> {
    const cluster = new SimulatedCluster(options);
    await cluster.#listen(options);
    return cluster;
  }

  /** Bytes received from the guest, excluding UDP and IP headers. */
  get receivedBytes(): number {
    return this.#transport?.counts().receivedBytes ?? 0;
  }

  /** How often the guest has fetched each log on average, weighted by the logs' entries. */
  get fetchesPerLog(): number {
    const { replica } = this.#node;
    const owners = [...replica.owners()].filter((owner) => owner !== this.#guest);
    return this.#sentEntries / owners.reduce((sum, owner) => sum + replica.count(owner), 0);
  }

  /** Publishes the tasks of further nodes at once, as a Mesos master does. Returns the name of the last task. */
  addTasks(count: number): string {
    const { members, replica, self } = this.#node;
    const first = Math.ceil(members.count / TASKS_PER_APP) * TASKS_PER_APP;
    const tasks = Array.from({ length: count / TASKS_PER_NODE }, (_, index) => tasksOf(first + index)).flat();
    for (const task of tasks) putTask(this.#own, task);
    this.#own.flush();
    this.#send({ type: "news", position: replica.held(self.name) });
    return tasks.at(-1)?.name ?? "";
  }

  /** Changes a task's address and gossips the update to the guest. */
  moveTask(address: string): void {
    const before = this.#node.replica.held(this.#node.self.name);
    putTask(this.#own, { ...taskOf(0, 0), addresses: [{ address, network: "dcos" }] });
    this.#own.flush();
    const delta = this.#node.replica.delta(before, DEFAULT_SETTINGS.datagramBytes);
    if (delta !== undefined) this.#send({ type: "delta", delta });
  }

  /** Creates a publisher. Only the first node's publisher supports more than one batch. */
  #createPublisher(owner: string): Publisher {
    const { replica, self } = this.#node;
    return new Publisher({
      owner,
      now: () => Date.now(),
      write: (written) => {
        const values = this.#readsRecords ? written : toTaskFacts(written);
        if (owner === self.name) return void replica.write(values);
        const entries = values.map((value, index) => ({ ...value, version: index + 1 }));
        const to = entries.length;
        replica.apply({ owner, generation: GENERATION, from: 0, to, latest: to, floor: 0, entries });
      },
    });
  }

  async #listen({ keys, log }: ClusterOptions): Promise<void> {
    const node = {
      receive: (via: Via, from: string, packet: Packet) => {
        const messages = packet.messages.map((message) => this.#impersonateMembers(message));
        const outgoing = this.#node.receive(via, from, { ...packet, messages });
        for (const message of outgoing.flatMap(({ packet }) => packet.messages))
          if (message.type === "delta" && message.delta.owner !== this.#guest)
            this.#sentEntries += message.delta.entries.length;
        return outgoing;
      },
      // Disable probing, because all other simulated members are this same node.
      tick: () => [],
      leave: () => [],
      nextWake: () => Number.POSITIVE_INFINITY,
    };
    const randomBytes = (count: number): Uint8Array => crypto.getRandomValues(new Uint8Array(count));
    this.#transport = await startTransport({
      node,
      listen: `0.0.0.0:${PORT}`,
      keys,
      clock: systemClock,
      log,
      randomBytes,
      // The simulated nodes have no identities, so the guest's exchanges of the cluster definition fail.
      visit: (_, wire) => ({ receive: () => wire.end(), drain() {}, closed() {} }),
    });
    startTimer(systemClock, "probe", DEFAULT_SETTINGS.probeIntervalMs, () => {
      this.#send({ type: "ping", sequence: 0, target: this.#guest, root: this.#node.summary.root() });
    });
  }

  /** Rewrites a message so that the single node answers pings and refutes suspicions for every simulated member. */
  #impersonateMembers(message: Message): Message {
    if (message.type === "ping") return { ...message, target: "" };
    if (message.type !== "member" || message.record.state === "alive") return message;
    const { name, address, generation, incarnation } = message.record;
    const refutation = {
      ...message,
      record: memberRecord(name, address, generation, incarnation + 1, "alive"),
      by: "",
    };
    this.#send(refutation);
    return name === this.#node.self.name ? message : refutation;
  }

  #send(message: Message): void {
    const to = this.#node.members.get(this.#guest)?.address;
    const packet = { sender: this.#node.self, messages: [message] };
    if (to !== undefined) this.#transport?.send([{ via: "datagram", to, packet, size: 0 }]);
  }
}

export function machineOf(node: number): Machine {
  return { id: `node-${node}`, address: `10.1.${node >> 8}.${node & 255}` };
}

export function tasksOf(node: number): Task[] {
  return Array.from({ length: TASKS_PER_NODE }, (_, index) => taskOf(node, index));
}

/** Returns the assignments that a leader would publish for these nodes. */
function assignmentsFor(nodes: readonly Machine[]): Statement[] {
  const network = parseOverlayNetwork({ ...DCOS_NETWORK, vtep_subnet: VTEP_SUBNET });
  const draft = createDraft(buildRegistry(network, []));
  for (const { id, address } of nodes) {
    const node = {
      id,
      address: parseIp(address),
      address6: undefined,
      allocationRequest: defaultAllocationRequest("agent"),
    };
    register(draft, node, () => undefined);
  }
  return nodes.flatMap(({ id }): Statement[] => {
    const body = toAssignmentBody(buildAssignment(id, draft.records.get(id), [], network, EPOCH), network, TUNNEL);
    return body === undefined ? [] : [{ kind: "assignment", key: id, body }];
  });
}

function* statementsOf(node: number, hasClaims: boolean, hasProtocol: boolean): Generator<Statement> {
  for (const [index, task] of tasksOf(node).entries()) {
    const app = appOf(node, index);
    const body = { name: `${task.name}.marathon`, address: `11.1.${app >> 8}.${app & 255}`, since: 1 };
    if (hasClaims) yield { kind: "vip", key: vipKey(body), body };
  }
  yield { kind: "status", key: "dcos", body: { overlay: "dcos", state: "ok" } };
  const body = { ...nodeBody(machineOf(node), node === 0), ...(hasProtocol && { protocol: PROTOCOL }) };
  yield { kind: "node", key: machineOf(node).id, body };
}

function nodeBody({ id, address }: Machine, isMaster: boolean): NodeBody {
  return {
    name: `${id}.example`,
    role: isMaster ? "master" : "agent",
    addresses: [address],
    allocationRequest: defaultAllocationRequest("agent"),
    versions: { "dcos-net": "0.1.0", linux: "6.1.0" },
    authority: { agents: [id], ...(isMaster ? { overlayEpoch: EPOCH } : {}) },
  };
}

function appOf(node: number, index: number): number {
  return Math.floor(node / TASKS_PER_APP) * TASKS_PER_NODE + index;
}

function taskOf(node: number, index: number): Task {
  const { id, address } = machineOf(node);
  const name = `app-${appOf(node, index)}`;
  return sampleTask({
    id: `${name}.${id}`,
    name,
    agent: { id, addresses: [address] },
    addresses: [{ address: `9.${node >> 8}.${node & 255}.${index + 2}`, network: "dcos" }],
    ports: [{ protocol: "tcp", container: 80, name: "http", vips: [`/${name}:80`] }],
  });
}

function putTask({ workloads }: Publisher, task: Task): void {
  workloads.putTask(keyOfTask(task), task);
}

/** Returns the writes of a cluster that has only older builds, and so neither records nor their envelopes. */
function toTaskFacts(values: readonly GossipedValue[]): GossipedValue[] {
  return toPreviousForm(values).filter(({ key }) => !isOfNewKind(key) && parseEnvelopeName(key) === undefined);
}
