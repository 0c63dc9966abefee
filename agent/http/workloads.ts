import { indexDrains } from "../../facts/drained.ts";
import type { Snapshot } from "../../facts/view.ts";
import { findService, matchWorkloads } from "../../inventory/find.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { listNamespaces } from "../../inventory/task-names.ts";
import {
  type Exclusion,
  findExclusion,
  type Inventory,
  type Workload,
  type WorkloadSummary,
} from "../../inventory/workload.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { NetError } from "../../lib/error.ts";
import { compareText } from "../../lib/text/compare.ts";
import { type PageRequest, paginate, readPage } from "./page.ts";
import { readChoice, readQuery } from "./query.ts";
import type { ApiState } from "./state.ts";

/** An entry of `GET /v1/workloads`. */
export type WorkloadEntry = Pick<
  Workload,
  | "id"
  | "runtime"
  | "group"
  | "service"
  | "instance"
  | "runtimeId"
  | "node"
  | "nodeName"
  | "addresses"
  | "ports"
  | "labels"
  | "state"
  | "health"
  | "reachable"
> & {
  /** Set if the workload has no task, so that no load balancer sends it traffic. */
  readonly unregistered?: true;
  /** Set if the container is not a replica of its service. */
  readonly excluded?: Exclusion;
  /** Set if an operator has drained the workload or its node. */
  readonly drained?: true;
  /** Set if the agent of the workload's node is absent, so that the state may be outdated. */
  readonly stale?: true;
};

/** An entry of `GET /v1/workloads/find`. */
export interface FoundWorkload extends WorkloadEntry {
  /** True if the workload runs on the responding node. */
  readonly isLocal: boolean;
  readonly usesHostNetwork: boolean;
  /** The keys of the workload's tasks, as `POST /v1/drains` takes them. */
  readonly tasks: readonly string[];
  /** `NAME.FRAMEWORK`, from the values of the selector keys `name` and `framework`. */
  readonly selectorName?: string;
  /** The namespaces of the workload's named virtual IPs. */
  readonly namespaces?: readonly string[];
}

export interface WorkloadPage<Entry = WorkloadEntry> {
  readonly total: number;
  readonly workloads: readonly Entry[];
  readonly next?: string;
  /** The names of the nodes whose matching workloads are omitted, because they are unreachable. Absent if none is. */
  readonly omittedNodes?: readonly string[];
}

const LIST_KEYS = ["name", "node", "group", "runtime", "network", "all", "limit", "after"] as const;

/** The pages of one listing share this work. */
const sortSummaries = memoWeak((inventory: Inventory): readonly WorkloadSummary[] => sortById(inventory.summaries()));

/** Returns a page of workloads, sorted by ID. Unreachable and ended workloads are listed only with `all=true`. */
export function buildWorkloadPage(state: ApiState, query: URLSearchParams): WorkloadPage {
  const { name, node, group, runtime, network, all, limit, after } = readQuery(query, LIST_KEYS);
  const listsAll = readChoice("all", all, ["true", "false"]) === "true";
  const page = readPage(limit, after);
  const snapshot = state.facts();
  const { inventory, nodes } = snapshot;
  const build = ({ id }: WorkloadSummary): Workload[] => [inventory.get(id) ?? []].flat();
  const isPlaced = (workload: Workload): boolean =>
    (node === undefined || isOnNode(workload, node, nodes)) &&
    (network === undefined || isOnNetwork(workload, network));
  const matches = (each: WorkloadSummary): boolean =>
    (listsAll || each.state !== "terminal") &&
    (group === undefined || group === each.group) &&
    (runtime === undefined || runtime === each.runtime) &&
    ((node ?? network) === undefined || build(each).some(isPlaced));
  const named: readonly WorkloadSummary[] =
    name === undefined ? sortSummaries(inventory) : sortById(matchWorkloads(inventory, name));
  const { listed = [], omitted = [] } = Object.groupBy(named.filter(matches), (each) =>
    listsAll || isReachable(each) ? "listed" : "omitted",
  );
  const omittedNodes = [...new Set(omitted.flatMap(build).map(({ nodeName }) => nodeName))].sort();
  const toEntry = createEntryBuilder(snapshot);
  const describe = ({ id }: WorkloadSummary): WorkloadEntry | undefined => {
    const workload = inventory.get(id);
    return workload && toEntry(workload);
  };
  return { ...toPage(listed, page, describe), ...(omitted.length > 0 && { omittedNodes }) };
}

/** Returns a page of the replicas that the parameter `name` selects. Throws like `findService`. */
export function buildServicePage<Entry>(
  state: ApiState,
  query: URLSearchParams,
  describe: (found: FoundWorkload, workload: Workload) => Entry,
): WorkloadPage<Entry> {
  const { name, limit, after } = readQuery(query, ["name", "limit", "after"]);
  const page = readPage(limit, after);
  if (!name) throw new NetError("invalid", { tried: "find a workload", reason: "the name is missing or empty" });
  const self = state.self.id;
  const replicas = findService(state.facts().inventory, name);
  const toEntry = createEntryBuilder(state.facts());
  return toPage(sortById(replicas), page, (workload) =>
    describe(toFoundWorkload(workload, toEntry(workload), self), workload),
  );
}

function sortById<Item extends Pick<Workload, "id">>(items: Iterable<Item>): Item[] {
  return [...items].sort((a, b) => compareText(a.id, b.id));
}

/** The items must be sorted by ID. */
function toPage<Item extends Pick<Workload, "id">, Entry>(
  items: readonly Item[],
  page: PageRequest,
  describe: (item: Item) => Entry | undefined,
): WorkloadPage<Entry> {
  // A description can be expensive, so it is built only for this page and for the entry that shows whether more follow.
  const following = items.filter(({ id }) => id > page.after);
  const byId = new Map(following.slice(0, page.limit + 1).map((item) => [item.id, item]));
  const find = (id: string): Entry | undefined => {
    const item = byId.get(id);
    return item && describe(item);
  };
  const { entries, next } = paginate([...byId.keys()], find, page);
  return { total: items.length, workloads: entries, ...(next !== undefined && { next }) };
}

function isOnNode({ node, nodeName, tasks }: Workload, word: string, nodes: Snapshot["nodes"]): boolean {
  const addresses = nodes.get(node)?.fact.body.addresses ?? tasks[0]?.body.agent.addresses ?? [];
  return word === node || word === nodeName || addresses.includes(word);
}

/** A runtime can have its own name for an overlay. */
function isOnNetwork({ addresses, container }: Workload, name: string): boolean {
  return [...addresses, ...(container?.networks ?? [])].some(({ network }) => network === name);
}

function createEntryBuilder(snapshot: Snapshot): (workload: Workload) => WorkloadEntry {
  const drains = indexDrains(snapshot.drains, snapshot.nodes);
  return (workload) => {
    const isReportedByMaster = workload.tasks[0]?.body.observer === "master";
    const excluded = findExclusion(workload);
    return {
      ...toWorkloadEntry(workload),
      ...(workload.tasks.length === 0 && { unregistered: true }),
      ...(excluded && { excluded }),
      ...(workload.tasks.some((task) => drains.since(task.key, task) !== undefined) && { drained: true }),
      ...(!isReportedByMaster && snapshot.nodes.get(workload.node)?.liveness === "unreachable" && { stale: true }),
    };
  };
}

function toWorkloadEntry(workload: Workload): WorkloadEntry {
  const { id, runtime, group, service, instance, runtimeId, node, nodeName } = workload;
  const { addresses, ports, labels, state, health } = workload;
  const identity = { id, runtime, group, service, instance, runtimeId, node, nodeName };
  return { ...identity, addresses, ports, labels, state, health, ...(!isReachable(workload) && { reachable: false }) };
}

function toFoundWorkload(workload: Workload, entry: WorkloadEntry, self: string): FoundWorkload {
  const { node, usesHostNetwork, tasks, selector } = workload;
  return {
    ...entry,
    isLocal: node === self,
    usesHostNetwork,
    tasks: tasks.map(({ key }) => key),
    ...(selector && { selectorName: `${selector.name}.${selector.framework}` }),
    ...(tasks[0] && { namespaces: listNamespaces(tasks[0]) }),
  };
}
