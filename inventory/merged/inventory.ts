import type { Changes } from "../../lib/collections/delta.ts";
import { sameItems } from "../../lib/collections/memo.ts";
import { type Difference, TrieMap } from "../../lib/collections/trie.ts";
import { TrieIndex } from "../../lib/collections/trie-index.ts";
import { chooseHolder } from "../holder.ts";
import { nameTask } from "../local/names.ts";
import { listRecordAddresses, type WorkloadReport } from "../record.ts";
import type { RegisteredTask, TaskPort } from "../task.ts";
import type { Inventory, Workload, WorkloadNames, WorkloadSummary } from "../workload.ts";
import { Registrations } from "./registrations.ts";
import {
  createHostIndexer,
  createOverlayChangeTest,
  findOverlay,
  listHostKeys,
  type NodeTable,
  type Site,
} from "./site.ts";
import { addHostPorts, findNode, readNames, selectHostPorts, summarize, translate } from "./translate.ts";

type Reports = TrieMap<WorkloadReport>;
type NodeEntry = NonNullable<ReturnType<NodeTable["get"]>>;

/** The next snapshot, and the changes that led to it. */
export interface InventoryUpdate extends Pick<Site, "nodes" | "overlays"> {
  readonly reports: Reports;
  readonly tasks: Registrations;
  readonly delta: { readonly workloads: Changes<WorkloadReport>; readonly nodes: Changes<NodeEntry> };
  /** Lists the IDs of the workloads that a node reports, and of those that masters report under one of `hostKeys`. */
  listOnNode(node: string, hostKeys: readonly string[]): readonly string[];
}

/** The changes that led to an inventory. Nearly every reader asks for exactly those. */
interface Step {
  /** Identifies the previous inventory without keeping its records alive. */
  readonly from: Site;
  readonly ids: ReadonlySet<string>;
}

/** A larger step is not kept, because it would take memory until the next update. */
const MAX_STEP_SIZE = 1000;
/** A task file can give one container a task for each of a thousand hostnames. */
const MANY_CLAIMANTS = 8;

/**
 * Presents the records of one snapshot as workloads. It builds them on demand, so that a large cluster does not hold
 * each workload twice.
 */
export class MergedInventory implements Inventory {
  readonly #reports: Reports;
  /** The few records that have more than a task, for the readers that want only those. */
  readonly #containers: Reports;
  readonly #site: Site;
  readonly #tasks: Registrations;
  /** For each address, the workloads that report it. Exists from the first lookup on. */
  #addressIndex: TrieIndex | undefined;
  /** For the addresses with many claimants, each of which may ask for the holder. */
  #claimants: Map<string, readonly Workload[]> | undefined;
  #holders: Map<string, Workload | undefined> | undefined;
  #step: Step | undefined;

  private constructor(reports: Reports, containers: Reports, site: Site, tasks: Registrations) {
    this.#reports = reports;
    this.#containers = containers;
    this.#site = site;
    this.#tasks = tasks;
  }

  static create(self: string | undefined): MergedInventory {
    const site: Site = { self, overlays: [], nodes: TrieMap.empty(), indexHosts: createHostIndexer() };
    return new MergedInventory(TrieMap.empty(), TrieMap.empty(), site, Registrations.EMPTY);
  }

  get registrations(): TrieMap<RegisteredTask> {
    return this.#tasks.byKey;
  }

  /** Returns the inventory of the next snapshot. `overlays` must stay the same object while its content is equal. */
  advance({ reports, tasks, nodes, overlays, delta, listOnNode }: InventoryUpdate): MergedInventory {
    let [addresses, containers] = [this.#addressIndex, this.#containers];
    const ids = new Set<string>();
    const replace = (id: string, before: WorkloadReport | undefined, after: WorkloadReport | undefined): void => {
      if (ids.size <= MAX_STEP_SIZE) ids.add(id);
      if (hasLocalParts(after)) containers = containers.with(id, after);
      else if (hasLocalParts(before)) containers = containers.without(id);
      addresses &&= reindex(addresses, id, before, after);
    };
    for (const { key, value } of delta.workloads.removed) replace(key, value, undefined);
    for (const { key, value } of delta.workloads.added) replace(key, undefined, value);
    for (const { key, before, after } of delta.workloads.changed) replace(key, before, after);
    for (const { fact } of listRenamed(delta.nodes))
      if (ids.size <= MAX_STEP_SIZE) for (const id of listOnNode(fact.key, listHostKeys(fact))) ids.add(id);
    const next = new MergedInventory(reports, containers, { ...this.#site, overlays, nodes }, tasks);
    next.#addressIndex = addresses;
    for (const id of next.#listRelocated(this)) if (ids.size <= MAX_STEP_SIZE) ids.add(id);
    if (ids.size <= MAX_STEP_SIZE) next.#step = { from: this.#site, ids };
    return next;
  }

  get(id: string): Workload | undefined {
    const report = this.#reports.get(id);
    return report && this.#translate(report);
  }

  *values(): Generator<Workload> {
    for (const report of this.#reports.values()) yield this.#translate(report);
  }

  *names(): Generator<WorkloadNames> {
    for (const report of this.#reports.values()) yield readNames(report, this.#tasks.of(report));
  }

  *summaries(): Generator<WorkloadSummary> {
    for (const report of this.#reports.values()) yield summarize(report);
  }

  *containers(): Generator<Workload> {
    for (const report of this.#containers.values())
      if (report.body.container !== undefined || report.body.tasks.length === 0) yield this.#translate(report);
  }

  at(address: string): Workload | undefined {
    const choose = () => chooseHolder(this.claimants(address), address, this.#site.self);
    if (this.#addresses.get(address).length < MANY_CLAIMANTS) return choose();
    this.#holders ??= new Map();
    return this.#holders.getOrInsertComputed(address, choose);
  }

  claimants(address: string): readonly Workload[] {
    const ids = this.#addresses.get(address);
    const build = () => ids.flatMap((id) => this.get(id) ?? []);
    if (ids.length < MANY_CLAIMANTS) return build();
    this.#claimants ??= new Map();
    return this.#claimants.getOrInsertComputed(address, build);
  }

  ofTask(task: RegisteredTask): Workload {
    const known = this.registrations.has(task.key) ? this.get(task.workload) : undefined;
    if (known !== undefined) return known;
    const { workload: key, runtime, group, service, body } = task;
    const names = { ...nameTask(body, undefined), runtime, group, service };
    return translate({ ...task, kind: "workload", key, body: { names, tasks: [body] } }, [task], this.#site);
  }

  since(before: Inventory): ReadonlySet<string> {
    if (!(before instanceof MergedInventory)) throw new Error("the inventories come from different views");
    if (this.#step?.from === before.#site) return this.#step.ids;
    const changed = this.#reports.since(before.#reports).map(({ key }) => key);
    return new Set([...changed, ...this.#listMoved(before), ...this.#listRelocated(before)]);
  }

  containersSince(before: Inventory): string[] {
    const earlier = before instanceof MergedInventory ? before.#containers : this.#containers;
    if (earlier.size + this.#containers.size === 0) return [];
    return [...this.since(before)].filter((id) => earlier.has(id) || this.#containers.has(id));
  }

  overlayOf(address: string): string | undefined {
    return findOverlay(this.#site, address);
  }

  *atHostPorts(numbers: ReadonlySet<number>): Generator<{ readonly workload: Workload; readonly port: TaskPort }> {
    const holders = new Map<string, Workload | undefined>();
    const holderAt = (address: string, node: string) =>
      holders.getOrInsertComputed(`${node} ${address}`, () => chooseHolder(this.claimants(address), address, node));
    for (const report of this.#containers.values()) {
      for (const { addresses, ranges } of report.body.hostPorts ?? []) {
        const ports = ranges.flatMap((range) => selectHostPorts(range, numbers));
        const [address = ""] = addresses;
        const workload = ports.length > 0 && holderAt(address, findNode(report, this.#site));
        if (workload && workload.id === report.key) for (const port of ports) yield { workload, port };
      }
    }
  }

  withHostPorts(declared: readonly TaskPort[], id: string, addresses: readonly string[]): readonly TaskPort[] {
    const { hostPorts = [] } = this.#containers.get(id)?.body ?? {};
    const selected = hostPorts.filter((each) => each.addresses.some((address) => addresses.includes(address)));
    return addHostPorts(
      declared,
      selected.flatMap(({ ranges }) => ranges),
    );
  }

  #translate(report: WorkloadReport): Workload {
    return translate(report, this.#tasks.of(report), this.#site);
  }

  get #addresses(): TrieIndex {
    this.#addressIndex ??= this.#reports
      .values()
      .reduce((index, report) => reindex(index, report.key, undefined, report), TrieIndex.EMPTY);
    return this.#addressIndex;
  }

  /** Yields the workloads with an address that belongs to another overlay now. This method scans all records. */
  *#listRelocated(before: MergedInventory): Generator<string> {
    if (this.#site.overlays === before.#site.overlays) return;
    const hasChanged = createOverlayChangeTest(before.#site.overlays, this.#site.overlays);
    for (const { key, body } of this.#reports.values()) if (listRecordAddresses(body).some(hasChanged)) yield key;
  }

  /** Yields the workloads whose node has another ID or name now. This method scans all records. */
  *#listMoved(before: MergedInventory): Generator<string> {
    if (this.#site.nodes === before.#site.nodes) return;
    const changes = this.#site.nodes.since(before.#site.nodes);
    const moved = new Set(changes.filter(isRenamed).map(({ key }) => key));
    if (moved.size === 0) return;
    for (const report of this.#reports.values())
      if (moved.has(findNode(report, before.#site)) || moved.has(findNode(report, this.#site))) yield report.key;
  }
}

function hasLocalParts(report: WorkloadReport | undefined): report is WorkloadReport {
  return (report?.body.container ?? report?.body.leased ?? report?.body.hostPorts) !== undefined;
}

function reindex(index: TrieIndex, id: string, ...reports: (WorkloadReport | undefined)[]): TrieIndex {
  const [before = [], after = []] = reports.map((report) => report && listRecordAddresses(report.body));
  if (sameItems(before, after)) return index;
  let next = index;
  for (const address of new Set(before)) next = next.without(address, id);
  for (const address of new Set(after)) next = next.with(address, id);
  return next;
}

function isRenamed({ before, after }: Pick<Difference<NodeEntry>, "before" | "after">): boolean {
  const describe = (entry: NodeEntry | undefined) => entry && `${entry.fact.body.name} ${listHostKeys(entry.fact)}`;
  return describe(before) !== describe(after);
}

/** Lists the nodes that have appeared, disappeared or changed their names. */
function listRenamed({ added, changed, removed }: Changes<NodeEntry>): NodeEntry[] {
  const renamed = changed.filter(isRenamed).flatMap(({ before, after }) => [before, after]);
  return [...[...added, ...removed].map(({ value }) => value), ...renamed];
}
