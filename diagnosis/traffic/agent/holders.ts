import type { FactView, Snapshot } from "../../../facts/view.ts";
import { canHold, chooseHolder } from "../../../inventory/holder.ts";
import type { RegisteredTask, Task } from "../../../inventory/task.ts";
import { formatService, type Inventory, type Workload } from "../../../inventory/workload.ts";
import type { Cancel } from "../../../lib/clock.ts";
import type { Edge } from "../../../lib/net/edge.ts";
import { portKey, type Target } from "./targets.ts";

/** A short job ends before its traffic is read, and clients keep trying a workload that has ended. */
const ENDED_MEMORY_MS = 120_000;
const MAX_ENDED = 2000;

export interface Holder {
  /** `SERVICE.GROUP`. */
  readonly name: string;
  /** The container port, or 0 for a port of the node that a host-mode task was allocated. */
  readonly port?: number;
}

/** Keyed by a container address or by {@link portKey}. */
export type Holders = ReadonlyMap<string, Holder>;

/** Host ports, as a {@link portKey} and as a number that rules out most tasks quickly. */
interface PortSearch {
  readonly keys: ReadonlySet<string>;
  readonly ports: ReadonlySet<number>;
}

/** Finds the workloads at the ends of a reading's edges, including those that have recently ended. */
export class HolderFinder {
  readonly stop: Cancel;
  readonly #view: Pick<FactView, "snapshot">;
  readonly #self: string;
  readonly #now: () => number;
  #ended: { readonly workload: Workload; readonly at: number }[] = [];
  /** The key is weak, because it would keep all tasks of an old snapshot in memory until the next reading. */
  readonly #found = new WeakMap<object, { readonly search: PortSearch; readonly holders: Holders }>();

  constructor(view: Pick<FactView, "snapshot" | "subscribe">, self: string, now: () => number) {
    this.#view = view;
    this.#self = self;
    this.#now = now;
    let previous = view.snapshot().inventory;
    this.stop = view.subscribe((_, { inventory }) => {
      this.#rememberEnded(previous, inventory);
      previous = inventory;
    });
  }

  *find(edges: readonly (Edge & Target)[]): Generator<void, Holders> {
    this.#expire();
    const ended = this.#ended.map(({ workload }) => workload);
    const snapshot = this.#view.snapshot();
    const addresses = new Set(edges.flatMap(({ client, backend }) => [client, backend]));
    const holders = yield* this.#findAddresses(addresses, snapshot.inventory, ended);
    const search = {
      keys: new Set(edges.map(({ targetKey }) => targetKey)),
      ports: new Set(edges.map(({ targetPort }) => targetPort)),
    };
    const endedTasks = ended.flatMap(({ tasks }) => tasks);
    const past = yield* findHostPorts(endedTasks, search);
    const published = yield* findPublishedPorts(search, snapshot);
    return new Map([...holders, ...past, ...published, ...(yield* this.#findCurrentHostPorts(search, snapshot))]);
  }

  #rememberEnded(previous: Inventory, inventory: Inventory): void {
    for (const id of inventory.since(previous)) {
      const workload = previous.get(id);
      if (workload !== undefined && this.#hasEnded(workload, inventory.get(id)))
        this.#ended.push({ workload, at: this.#now() });
    }
    if (this.#ended.length > MAX_ENDED) this.#ended = this.#ended.slice(-MAX_ENDED / 2);
    this.#expire();
  }

  #expire(): void {
    const isRecent = ({ at }: { readonly at: number }): boolean => this.#now() - at < ENDED_MEMORY_MS;
    if (this.#ended[0] !== undefined && !isRecent(this.#ended[0])) this.#ended = this.#ended.filter(isRecent);
  }

  /** A container's task can end before the container does, and a running container can leave a network. */
  #hasEnded(before: Workload, after: Workload | undefined): boolean {
    if (after === undefined || after.tasks.length < before.tasks.length) return true;
    return before.addresses.some(
      ({ address }) => canHold(before, address, this.#self) && !canHold(after, address, this.#self),
    );
  }

  *#findAddresses(
    addresses: ReadonlySet<string>,
    inventory: Inventory,
    ended: readonly Workload[],
  ): Generator<void, Holders> {
    const former = new Map<string, Workload[]>();
    for (const workload of ended)
      for (const { address } of workload.addresses)
        if (addresses.has(address)) former.getOrInsert(address, []).push(workload);
    const holders = new Map<string, Holder>();
    for (const address of addresses) {
      const holder = inventory.at(address) ?? chooseHolder(former.get(address) ?? [], address, this.#self);
      if (holder !== undefined) holders.set(address, { name: formatService(holder) });
      yield;
    }
    return holders;
  }

  /** Host ports have no index, so the result is reused until a task changes or another port has traffic. */
  *#findCurrentHostPorts(search: PortSearch, { inventory }: Snapshot): Generator<void, Holders> {
    const tasks = inventory.registrations;
    const found = this.#found.get(tasks);
    if (found !== undefined && search.keys.isSubsetOf(found.search.keys)) return found.holders;
    const holders = yield* findHostPorts(tasks.values(), search);
    this.#found.set(tasks, { search, holders });
    return holders;
  }
}

/** Covers the containers whose host ports no task declares. */
function* findPublishedPorts({ keys, ports }: PortSearch, { inventory, nodes }: Snapshot): Generator<void, Holders> {
  const holders = new Map<string, Holder>();
  for (const { workload, port } of inventory.atHostPorts(ports)) {
    const { protocol, host = 0, container = 0 } = port;
    // A Mesos container whose task has not been reported yet has only a generated name.
    if (workload.selector === undefined) continue;
    for (const address of nodes.get(workload.node)?.fact.body.addresses ?? []) {
      const key = portKey(address, protocol, host);
      if (keys.has(key)) holders.set(key, { name: formatService(workload), port: container });
    }
    yield;
  }
  return holders;
}

function* findHostPorts(tasks: Iterable<RegisteredTask>, { keys, ports }: PortSearch): Generator<void, Holders> {
  const holders = new Map<string, Holder>();
  for (const task of keys.size === 0 ? [] : tasks) {
    for (const { key, port } of listHostPorts(task.body, ports))
      if (keys.has(key)) holders.set(key, { name: formatService(task), port });
    yield;
  }
  return holders;
}

/** Lists the task's host ports that are in `wanted`, each with the port for its {@link Holder}. */
function listHostPorts(task: Task, wanted: ReadonlySet<number>): { key: string; port: number }[] {
  if (task.state === "terminal") return [];
  return task.ports.flatMap(({ protocol, host, container = 0 }) => {
    const published = task.mode === "host" ? container : host;
    if (published === undefined || !wanted.has(published)) return [];
    const port = task.mode === "host" && task.agentPorts.includes(container) ? 0 : container;
    return task.agent.addresses.map((address) => ({ key: portKey(address, protocol, published), port }));
  });
}
