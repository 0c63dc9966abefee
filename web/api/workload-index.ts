import type { ApiState } from "../../agent/http/state.ts";
import { listNames } from "../../inventory/find.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import {
  type Exclusion,
  findExclusion,
  findSubjectId,
  type Inventory,
  type Workload,
} from "../../inventory/workload.ts";
import { compareText } from "../../lib/text/compare.ts";
import { workloadKey } from "./link.ts";
import type { Condition } from "./shape.ts";

/** The fields that sort, filter and assess a workload. Whole workloads would take several megabytes. */
export interface IndexedWorkload
  extends Pick<Workload, "id" | "runtime" | "service" | "group" | "node" | "state" | "health"> {
  /** The result of {@link workloadKey}. */
  readonly key: string;
  /** The ID by which findings name the workload. */
  readonly subject: string;
  readonly condition: Condition;
  readonly isReachable: boolean;
  readonly excluded: Exclusion | undefined;
  /** If false, clients reach the workload at its node's address. */
  readonly usesTunnel: boolean;
  readonly address: string | undefined;
  readonly networks: readonly string[];
}

export const SORT_RANK: Readonly<Record<Condition, number>> = { failing: 0, unknown: 1, degraded: 2, ok: 3 };

/** Beyond this number of changes, sorting once is faster than inserting each workload. */
const MAX_INSERTIONS = 1000;

/** A sorted list of the inventory with counts by node and network. An update handles only the changed workloads. */
export class WorkloadIndex {
  /** Sorted by urgency, then by name. */
  sorted: IndexedWorkload[] = [];
  /** By ID and by key. */
  readonly #entries = new Map<string, IndexedWorkload>();
  /** By ID. Filled by the first search. */
  readonly #searchTexts = new Map<string, string>();
  readonly #countByNode = new Map<string, number>();
  readonly #countByNetwork = new Map<string, number>();
  /** Workloads in the same networks share one list. */
  readonly #networkLists = new Map<string, readonly string[]>();
  #inventory: Inventory;

  constructor(inventory: Inventory) {
    this.#inventory = inventory;
    this.#rebuild();
  }

  update(inventory: Inventory): void {
    if (inventory === this.#inventory) return;
    const changed = inventory.since(this.#inventory);
    this.#inventory = inventory;
    if (changed.size > MAX_INSERTIONS) {
      this.#rebuild();
      return;
    }
    for (const id of changed) this.#remove(id);
    for (const workload of changed.values().map((id) => inventory.get(id))) {
      const entry = workload && this.#add(workload);
      if (entry !== undefined) this.sorted.splice(this.#indexOf(entry), 0, entry);
    }
  }

  /** Accepts a workload's ID or key. */
  get(id: string): IndexedWorkload | undefined {
    return this.#entries.get(id);
  }

  /** Returns the node of a backend's task, usually without building its workload. */
  findNode(task: RegisteredTask): string {
    return (this.#entries.get(task.key) ?? this.#inventory.ofTask(task)).node;
  }

  /** Returns the workload's search terms in lowercase, one on each line. */
  readSearchText({ id }: IndexedWorkload): string {
    return this.#searchTexts.getOrInsertComputed(id, () => {
      const workload = this.#inventory.get(id);
      return [...new Set(workload && listSearchTerms(workload))].join("\n").toLowerCase();
    });
  }

  countOnNode(node: string): number {
    return this.#countByNode.get(node) ?? 0;
  }

  get networks(): ReadonlyMap<string, number> {
    return this.#countByNetwork;
  }

  #rebuild(): void {
    const maps = [this.#entries, this.#searchTexts, this.#countByNode, this.#countByNetwork, this.#networkLists];
    for (const map of maps) map.clear();
    this.sorted = Array.from(this.#inventory.values(), (workload) => this.#add(workload)).sort(compare);
  }

  #add(workload: Workload): IndexedWorkload {
    const entry = summarizeWorkload(workload, this.#shareList(listNetworkNames(workload)));
    this.#entries.set(entry.id, entry).set(entry.key, entry);
    this.#count(entry, 1);
    return entry;
  }

  #remove(id: string): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    this.sorted.splice(this.#indexOf(entry), 1);
    this.#entries.delete(entry.id);
    this.#entries.delete(entry.key);
    this.#searchTexts.delete(entry.id);
    this.#count(entry, -1);
  }

  /** Only single networks are shared, because their names need no combined key and nearly all workloads have one. */
  #shareList(networks: readonly string[]): readonly string[] {
    const name = networks[0];
    if (name === undefined || networks.length > 1) return networks;
    return this.#networkLists.getOrInsert(name, networks);
  }

  #count({ node, networks }: IndexedWorkload, delta: number): void {
    add(this.#countByNode, node, delta);
    for (const network of networks) add(this.#countByNetwork, network, delta);
  }

  /** Returns the entry's position or insertion point, using binary search. */
  #indexOf(entry: IndexedWorkload): number {
    let [low, high] = [0, this.sorted.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      const candidate = this.sorted[middle];
      if (candidate !== undefined && compare(candidate, entry) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

export function summarizeWorkload(
  workload: Workload,
  networks: readonly string[] = listNetworkNames(workload),
): IndexedWorkload {
  const { id, runtime, service, group, node, state, health, addresses, tasks } = workload;
  return {
    id,
    key: workloadKey(workload),
    subject: findSubjectId(workload),
    runtime,
    service,
    group,
    node,
    state,
    health,
    condition: isReachable(workload) ? assessState(workload) : "unknown",
    isReachable: isReachable(workload),
    excluded: findExclusion(workload),
    usesTunnel: tasks[0]?.body.mode === "container" || addresses.some(({ scope }) => scope === "overlay"),
    address: addresses[0]?.address,
    networks,
  };
}

function listNetworkNames({ addresses }: Workload): string[] {
  return [...new Set(addresses.flatMap(({ network }) => network ?? []))];
}

/** The terms include the workload's hostnames, which a node without a load balancer also finds. */
function listSearchTerms(workload: Workload): string[] {
  const { group, addresses, ports, usesHostNetwork, tasks } = workload;
  const l7Labels = tasks.flatMap(({ body }) => Object.entries(body.l7?.values ?? {}));
  return [
    ...listNames(workload),
    group,
    ...addresses.map(({ address }) => address),
    ...ports.flatMap(({ vips }) => vips),
    ...ports.flatMap(({ host, container }) => (usesHostNetwork ? container : host) ?? []).map(String),
    ...l7Labels.flatMap(([label, value]) => (/^HAPROXY_\d+_VHOST$/.test(label) ? value : [])),
  ];
}

function add(counts: Map<string, number>, key: string, delta: number): void {
  const count = (counts.get(key) ?? 0) + delta;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

function compare(a: IndexedWorkload, b: IndexedWorkload): number {
  return (
    SORT_RANK[a.condition] - SORT_RANK[b.condition] ||
    compareText(a.service, b.service) ||
    compareText(a.group, b.group) ||
    compareText(a.id, b.id)
  );
}

function assessState({ health, state }: Workload): Condition {
  if (health === "unhealthy") return "failing";
  return state === "running" ? "ok" : "degraded";
}

/** One index per agent, kept only while a view uses it. */
const indexes = new WeakMap<ApiState["facts"], { readonly index: WorkloadIndex; readonly usedAt: number }>();

/** Longer than the refresh interval of a view, so that an open view keeps the index. */
const MAX_UNUSED_MS = 10_000;

export function getWorkloadIndex({ facts, now }: Pick<ApiState, "facts" | "now">): WorkloadIndex {
  const { inventory } = facts();
  const index = indexes.get(facts)?.index ?? new WorkloadIndex(inventory);
  indexes.set(facts, { index, usedAt: now() });
  index.update(inventory);
  return index;
}

/** An index that is no longer updated retains every workload that has since changed or ended. */
export function releaseUnusedWorkloadIndex({ facts, now }: Pick<ApiState, "facts" | "now">): void {
  const entry = indexes.get(facts);
  if (entry !== undefined && now() - entry.usedAt > MAX_UNUSED_MS) indexes.delete(facts);
}

export function releaseWorkloadIndex({ facts }: Pick<ApiState, "facts">): void {
  indexes.delete(facts);
}
