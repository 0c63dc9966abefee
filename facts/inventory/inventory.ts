import { chooseHolder } from "../../inventory/holder.ts";
import type { RegisteredTask, TaskPort, TaskReport } from "../../inventory/task.ts";
import type { Inventory, Workload, WorkloadNames } from "../../inventory/workload.ts";
import type { Changes } from "../../lib/collections/delta.ts";
import { sameItems } from "../../lib/collections/memo.ts";
import type { Difference, TrieMap } from "../../lib/collections/trie.ts";
import { TrieIndex } from "../../lib/collections/trie-index.ts";
import { type Fact, type FactsByTable, KIND_BY_NAME, type WorkloadFact } from "../fact.ts";
import { findContainerId, nameTask } from "./names.ts";
import { idOfTask, type Registrations } from "./registrations.ts";
import {
  createHostIndexer,
  findOverlay,
  listHostKeys,
  listOverlayPrefixes,
  type NodeTable,
  type Site,
} from "./site.ts";
import {
  addHostPorts,
  type FindHostPorts,
  findNode,
  listTaskAddresses,
  type Reports,
  selectHostPorts,
  translate,
} from "./translate.ts";

const REPORT_TABLES = ["tasks", "endpoints", "localEndpoints", "attachments"] as const;
type ReportTable = (typeof REPORT_TABLES)[number];

/** The tables of a snapshot that the inventory reads. */
export type InventoryTables = {
  readonly [T in ReportTable | "hostPorts" | "assignments"]: TrieMap<FactsByTable[T]>;
} & { readonly nodes: NodeTable };
type InventoryChanges = { readonly [T in ReportTable]: Changes<FactsByTable[T]> } & {
  readonly nodes: Changes<NodeEntry>;
};
type NodeEntry = NonNullable<ReturnType<NodeTable["get"]>>;

/** Lists the facts that a node owns, and the tasks that Mesos masters report under one of `hostKeys`. */
export type ListNodeFacts = (node: string, hostKeys: readonly string[]) => Iterable<Fact>;

/** The changes that led to an inventory. Nearly every reader asks for exactly those. */
interface Step {
  /** Identifies the previous inventory without keeping its facts alive. */
  readonly from: Site;
  readonly facts: readonly WorkloadFact[];
  /** The workloads on the nodes that have appeared, disappeared or changed their names. */
  readonly moved: readonly string[];
  ids?: ReadonlySet<string>;
}

/** A larger step is not kept, because it would hold the replaced facts until the next update. */
const MAX_STEP_FACTS = 1000;

/** How much a report says about a container. See {@link FactInventory.#findAbsorbers}. */
const RANK = { unclaimedMesosContainer: 0, attachment: 1, identified: 2 } as const;

/**
 * Presents the facts of one snapshot as workloads. It builds them on demand, so that a large cluster does not hold each
 * task twice. A workload's ID is the key of its task, `NODE~CONTAINER` or `NODE~~ATTACHMENT`.
 */
export class FactInventory implements Inventory {
  readonly #tables: InventoryTables;
  readonly #site: Site;
  readonly #tasks: Registrations;
  /** For each address, the workload ID of every fact that reports it. Exists from the first lookup on. */
  #addressIndex: TrieIndex | undefined;
  #step: Step | undefined;

  private constructor(tables: InventoryTables, site: Site, tasks: Registrations) {
    this.#tables = tables;
    this.#site = site;
    this.#tasks = tasks;
  }

  get registrations(): TrieMap<RegisteredTask> {
    return this.#tasks.byKey;
  }

  /** `tables` must be empty. */
  static create(tables: InventoryTables, tasks: Registrations, self: string | undefined): FactInventory {
    const site = { self, overlays: [], nodes: tables.nodes, indexHosts: createHostIndexer() };
    return new FactInventory(tables, site, tasks);
  }

  /** Returns the inventory of the next snapshot. */
  advance(
    tables: InventoryTables,
    tasks: Registrations,
    delta: InventoryChanges,
    listNodeFacts: ListNodeFacts,
  ): FactInventory {
    let addresses = this.#addressIndex;
    const facts: WorkloadFact[] = [];
    const reindex = (fact: WorkloadFact, operation: "with" | "without"): void => {
      const id = idOf(fact);
      addresses &&= listReported(fact).reduce((index, address) => index[operation](address, id), addresses);
    };
    for (const table of REPORT_TABLES) {
      const { added, changed, removed }: Changes<WorkloadFact> = delta[table];
      for (const { value } of removed) reindex(value, "without");
      for (const { value } of added) reindex(value, "with");
      for (const { value } of [...removed, ...added]) facts.push(value);
      for (const { before, after } of changed) {
        facts.push(before, after);
        if (idOf(before) === idOf(after) && sameItems(listReported(before), listReported(after))) continue;
        reindex(before, "without");
        reindex(after, "with");
      }
    }
    const site = { ...this.#site, overlays: this.#readOverlays(tables), nodes: tables.nodes };
    const next = new FactInventory(tables, site, tasks);
    next.#addressIndex = addresses;
    const moved = facts.length <= MAX_STEP_FACTS ? listOnRenamedNodes(delta.nodes, listNodeFacts) : undefined;
    if (moved !== undefined) next.#step = { from: this.#site, facts, moved };
    return next;
  }

  get(id: string): Workload | undefined {
    const own = this.#readReports(id);
    if (own === undefined || this.#findAbsorbers(id, own).length > 0) return undefined;
    const absorbed = this.#listNeighbors(id, own).filter(({ reports }) => rankOf(reports) < rankOf(own));
    if (absorbed.length === 0) return translate(id, own, this.#site, this.#findHostPorts);
    const all = [own, ...absorbed.map(({ reports }) => reports)];
    const containers = all.flatMap((each) => each.containers);
    const attachments = all.flatMap((each) => each.attachments);
    return translate(id, { tasks: own.tasks, containers, attachments }, this.#site, this.#findHostPorts);
  }

  values(): Generator<Workload> {
    return this.#build(this.#listIds());
  }

  *names(): Generator<WorkloadNames> {
    for (const task of this.registrations.values()) {
      if (findContainerId(task.body) !== undefined) continue;
      const container = this.#mayAbsorb && this.#sharesAddress(task.key) ? this.get(task.key)?.container : undefined;
      const { runtime, group, service, instance, runtimeId, legacy } = nameTask(task, undefined);
      yield { id: task.key, runtime, group, service, instance, runtimeId, legacy, tasks: [task], container };
    }
    yield* this.#build(this.#listContainerIds());
  }

  *containers(): Generator<Workload> {
    const workloads = this.#build(this.#addAbsorbers(this.#listContainerIds()));
    yield* workloads.filter(({ container, tasks }) => container !== undefined || tasks.length === 0);
  }

  at(address: string): Workload | undefined {
    return chooseHolder(this.claimants(address), address, this.#site.self);
  }

  claimants(address: string): Workload[] {
    const ids = this.#addAbsorbers(this.#addresses.get(address));
    return [...this.#build(ids)].filter(({ addresses }) => addresses.some((each) => each.address === address));
  }

  ofTask(task: RegisteredTask): Workload {
    const id = idOfTask(task);
    const known = this.#tables.tasks.has(task.key) ? this.get(id) : undefined;
    return known ?? translate(id, { tasks: [task], containers: [], attachments: [] }, this.#site, () => undefined);
  }

  since(before: Inventory): ReadonlySet<string> {
    if (!(before instanceof FactInventory)) throw new Error("the inventories come from different views");
    if (before.#site.overlays !== this.#site.overlays) return new Set([...before.#listIds(), ...this.#listIds()]);
    if (this.#step?.from === before.#site) {
      this.#step.ids ??= this.#listAffected(before, this.#step.facts, this.#step.moved);
      return this.#step.ids;
    }
    const [old, current] = [before.#tables, this.#tables];
    const facts = REPORT_TABLES.flatMap((table) => listChanged<WorkloadFact>(old[table], current[table]));
    return this.#listAffected(before, facts, this.#listMoved(before));
  }

  containersSince(before: Inventory): string[] {
    if (before instanceof FactInventory && !before.#hasContainers && !this.#hasContainers) return [];
    // A task without a container ID can only get a container by absorbing one.
    const mayHaveContainer = (id: string): boolean =>
      !isTaskKey(id) || [before, this].some((each) => each instanceof FactInventory && each.#sharesAddress(id));
    return [...this.since(before)].filter(mayHaveContainer);
  }

  overlayOf(address: string): string | undefined {
    return findOverlay(this.#site, address);
  }

  *atHostPorts(numbers: ReadonlySet<number>): Generator<{ readonly workload: Workload; readonly port: TaskPort }> {
    for (const { owner, body } of this.#tables.hostPorts.values()) {
      const ports = body.ranges.flatMap((range) => selectHostPorts(range, numbers));
      const workload = ports.length === 0 ? undefined : chooseHolder(this.claimants(body.address), body.address, owner);
      if (workload?.node === owner) for (const port of ports) yield { workload, port };
    }
  }

  withHostPorts(declared: readonly TaskPort[], node: string, addresses: readonly string[]): readonly TaskPort[] {
    const ranges = addresses.flatMap((address) => this.#findHostPorts(node, address) ?? []);
    return addHostPorts(declared, ranges);
  }

  get #addresses(): TrieIndex {
    if (this.#addressIndex !== undefined) return this.#addressIndex;
    let index = TrieIndex.EMPTY;
    for (const table of REPORT_TABLES)
      for (const fact of this.#tables[table].values())
        for (const address of listReported(fact)) index = index.with(address, idOf(fact));
    this.#addressIndex = index;
    return index;
  }

  #listAffected(before: FactInventory, facts: readonly WorkloadFact[], moved: Iterable<string>): Set<string> {
    const published = listChanged(before.#tables.hostPorts, this.#tables.hostPorts);
    return new Set([
      ...facts.map(idOf),
      ...before.#listSharingIds(facts),
      ...this.#listSharingIds(facts),
      ...published.flatMap(({ body }) => this.claimants(body.address).map(({ id }) => id)),
      ...moved,
    ]);
  }

  readonly #findHostPorts: FindHostPorts = (node, address) => {
    const { hostPorts } = this.#tables;
    if (hostPorts.size === 0) return undefined;
    return hostPorts.get(`${node}/${KIND_BY_NAME["host-ports"].keyOf({ address, ranges: [] }, node)}`)?.body.ranges;
  };

  /** A node has no assignment for a moment while the leader changes. A view without a node uses any assignment. */
  #readOverlays({ assignments }: InventoryTables): Site["overlays"] {
    const { self, overlays } = this.#site;
    if (assignments === this.#tables.assignments) return overlays;
    const own = self === undefined ? assignments.values().find(({ body }) => body.vtep) : assignments.get(self);
    const listed = own?.body.vtep === undefined ? overlays : listOverlayPrefixes(own.body);
    return Bun.deepEquals(listed, overlays) ? overlays : listed;
  }

  *#build(ids: Iterable<string>): Generator<Workload> {
    for (const id of ids) {
      const workload = this.get(id);
      if (workload !== undefined) yield workload;
    }
  }

  *#listIds(): Generator<string> {
    for (const task of this.#tables.tasks.values()) if (findContainerId(task.body) === undefined) yield task.key;
    yield* this.#listContainerIds();
  }

  *#listContainerIds(): Generator<string> {
    const { endpoints, localEndpoints, attachments } = this.#tables;
    yield* new Set([...this.#tasks.listContainerIds(), ...endpoints.keys(), ...localEndpoints.keys()]);
    yield* attachments.values().map(idOf);
  }

  /** Lists the workloads that may absorb the facts, or be absorbed by them. */
  #listSharingIds(facts: readonly WorkloadFact[]): string[] {
    const addresses = this.#mayAbsorb ? facts.flatMap(listReported) : [];
    return addresses.flatMap((address) => (this.overlayOf(address) ? this.#addresses.get(address) : []));
  }

  /** Yields the workloads whose node has another ID or name now. This method scans all facts. */
  *#listMoved(before: FactInventory): Generator<string> {
    if (this.#site.nodes === before.#site.nodes) return;
    const changes = this.#site.nodes.since(before.#site.nodes);
    const moved = new Set(changes.filter(isRenamed).map(({ key }) => key));
    if (moved.size === 0) return;
    for (const table of REPORT_TABLES)
      for (const fact of this.#tables[table].values()) {
        const nodes = fact.kind === "task" ? [findNode(fact, before.#site), findNode(fact, this.#site)] : [fact.owner];
        if (nodes.some((node) => moved.has(node))) yield idOf(fact);
      }
  }

  #readReports(id: string): Reports | undefined {
    const { endpoints, localEndpoints, attachments } = this.#tables;
    if (isTaskKey(id)) {
      const task = this.registrations.get(id);
      return task && idOfTask(task) === id ? { tasks: [task], containers: [], attachments: [] } : undefined;
    }
    const attachment = id.includes("~~") ? attachments.get(id.replace("~~", "/")) : undefined;
    if (attachment !== undefined) return { tasks: [], containers: [], attachments: [attachment] };
    const tasks = this.#tasks.ofContainer(id);
    const containers = [endpoints.get(id), localEndpoints.get(id)].filter((fact) => fact !== undefined);
    return tasks.length + containers.length === 0 ? undefined : { tasks, containers, attachments: [] };
  }

  get #hasContainers(): boolean {
    return this.#mayAbsorb || this.#tables.localEndpoints.size > 0;
  }

  #sharesAddress(key: string): boolean {
    const task = this.#tables.tasks.get(key);
    return task !== undefined && listReported(task).some((address) => this.#addresses.get(address).length > 1);
  }

  get #mayAbsorb(): boolean {
    return this.#tables.attachments.size + this.#tables.endpoints.size > 0;
  }

  /**
   * An attachment, and Docker's report of a Mesos task's container, share no ID with the container's other reports.
   * They become part of each better report from the same node that has one of their addresses.
   */
  #findAbsorbers(id: string, own: Reports | undefined): string[] {
    if (own === undefined || rankOf(own) === RANK.identified) return [];
    return this.#listNeighbors(id, own).flatMap((each) => (rankOf(each.reports) > rankOf(own) ? each.id : []));
  }

  #addAbsorbers(reported: Iterable<string>): Set<string> {
    const ids = new Set(reported);
    // A set's iterator also visits the entries that the loop adds.
    for (const id of ids) for (const absorber of this.#findAbsorbers(id, this.#readReports(id))) ids.add(absorber);
    return ids;
  }

  /** Lists the other reports from the same node that have one of the same overlay addresses. */
  #listNeighbors(id: string, own: Reports): { readonly id: string; readonly reports: Reports }[] {
    if (!this.#mayAbsorb || hasEnded(own)) return [];
    const addresses = [...own.tasks, ...own.containers, ...own.attachments].flatMap(listReported);
    const shared = addresses.filter((address) => this.#addresses.get(address).some((other) => other !== id));
    const ids = shared.flatMap((address) => (this.overlayOf(address) ? this.#addresses.get(address) : []));
    return [...new Set(ids)].sort().flatMap((other) => {
      const reports = other === id ? undefined : this.#readReports(other);
      return reports && !hasEnded(reports) && this.#nodeOf(reports) === this.#nodeOf(own) ? { id: other, reports } : [];
    });
  }

  #nodeOf({ tasks, containers, attachments }: Reports): string | undefined {
    return tasks[0] === undefined ? (containers[0] ?? attachments[0])?.owner : findNode(tasks[0], this.#site);
  }
}

/** Lists the old and new values of the entries that differ. */
function listChanged<T>(old: TrieMap<T>, current: TrieMap<T>): T[] {
  if (old === current) return [];
  return [...current.since(old)].flatMap(({ before, after }) => [before, after].filter((each) => each !== undefined));
}

function isTaskKey(id: string): boolean {
  return id.includes("/");
}

function isRenamed({ before, after }: Pick<Difference<NodeEntry>, "before" | "after">): boolean {
  const describe = (entry: NodeEntry | undefined) => entry && `${entry.fact.body.name} ${listHostKeys(entry.fact)}`;
  return describe(before) !== describe(after);
}

/** Returns undefined if the list would be too long for a step. */
function listOnRenamedNodes(nodes: Changes<NodeEntry>, listNodeFacts: ListNodeFacts): string[] | undefined {
  const renamed = [...nodes.added, ...nodes.removed].map(({ value }) => value);
  for (const { before, after } of nodes.changed.filter(isRenamed)) renamed.push(before, after);
  const ids: string[] = [];
  for (const { fact: node } of renamed) {
    for (const fact of listNodeFacts(node.key, listHostKeys(node))) if (isWorkloadFact(fact)) ids.push(idOf(fact));
    if (ids.length > MAX_STEP_FACTS) return undefined;
  }
  return ids;
}

function isWorkloadFact(fact: Fact): fact is WorkloadFact {
  return (REPORT_TABLES as readonly string[]).includes(KIND_BY_NAME[fact.kind].table);
}

function idOf(fact: WorkloadFact): string {
  if (fact.kind === "task") return idOfTask(fact);
  return fact.kind === "attachment" ? `${fact.owner}~~${fact.key}` : fact.key;
}

function listReported(fact: WorkloadFact | TaskReport): readonly string[] {
  const { body } = fact;
  if ("networks" in body) return body.networks.flatMap(({ addresses }) => addresses);
  return "agent" in body ? listTaskAddresses(body).map(({ address }) => address) : body.addresses;
}

function rankOf({ tasks, containers, attachments }: Reports): number {
  if (attachments.length > 0) return RANK.attachment;
  return tasks.length === 0 && containers[0]?.body.runtime === "mesos" ? RANK.unclaimedMesosContainer : RANK.identified;
}

function hasEnded({ tasks }: Reports): boolean {
  return tasks[0]?.body.state === "terminal";
}
