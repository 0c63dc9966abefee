import { type ClaimOptions, Ownership, type OwnershipReader } from "../inventory/claims/ownership.ts";
import { MergedInventory } from "../inventory/merged/inventory.ts";
import { Registrations } from "../inventory/merged/registrations.ts";
import type { OverlayPrefix } from "../inventory/merged/site.ts";
import type { HostState } from "../inventory/reachable.ts";
import type { Report } from "../inventory/report-order.ts";
import type { RegisteredTask, Task } from "../inventory/task.ts";
import type { Inventory } from "../inventory/workload.ts";
import { type Changes, hasNoChanges, NO_CHANGES } from "../lib/collections/delta.ts";
import { IndexedKeys } from "../lib/collections/indexed-keys.ts";
import type { TrieMap } from "../lib/collections/trie.ts";
import type { Bindings } from "../lib/net/bindings.ts";
import { type SubscriberOwner, Subscribers } from "../lib/scheduling/subscribers.ts";
import { AuthorityIndex, findMasterTask, listAgentKeys, listMasterKeys } from "./authority.ts";
import { chooseWorkload } from "./choose.ts";
import type { Drain } from "./drain.ts";
import {
  type Fact,
  type FactKind,
  type FactOf,
  type FactsByTable,
  KINDS,
  type NodeFact,
  parseFactName,
  type RegisteredKind,
  type WorkloadFact,
} from "./fact.ts";
import type { ChoiceContext, Liveness } from "./kind.ts";
import type { AssignmentBody } from "./kinds/assignment.ts";
import type { NodeBody } from "./kinds/node.ts";
import { Table } from "./table.ts";
import {
  addPaths,
  addUnprotected,
  buildViewpoint,
  createPathChangeTest,
  isInLocalSubnet,
  listOverlayPrefixes,
  needsTunnel,
  type ReachSettings,
  type TaskNode,
  type Viewpoint,
} from "./task-paths.ts";

/** A node and its liveness. An unreachable node and its assignment remain until the node is forgotten. */
export interface NodeView {
  readonly fact: NodeFact;
  readonly liveness: Liveness;
  /** Follows from the liveness if the host is not probed. */
  readonly host: HostState;
}

/** The entry type of each table. */
interface Entries extends Omit<FactsByTable, "nodes"> {
  readonly nodes: NodeView;
  readonly drains: Drain;
}

/**
 * An immutable snapshot of the cluster's merged facts. Kinds with a merge rule are indexed by the fact's key, and all
 * other kinds by `<owner>/<key>`. The generation increases by one with each delta.
 */
export type Snapshot = Tables & {
  readonly generation: number;
  /** The workloads, as this node reaches them. */
  readonly inventory: Inventory;
};

type Tables = { readonly [T in keyof Entries]: TrieMap<Entries[T]> };

/** The changes from the previous snapshot to the snapshot with this generation. */
export type ViewDelta = { readonly [T in keyof Entries]: Changes<Entries[T]> } & {
  readonly generation: number;
  /** The changes to `inventory.registrations`. A task also changes if it gains or loses a claim. */
  readonly registrations: Changes<RegisteredTask>;
};

/** Kinds with a merge rule. */
const MERGED_KINDS: ReadonlySet<string> = new Set(KINDS.filter(({ choose }) => choose).map(({ kind }) => kind));

/** A table of any kind. It must only be given facts of that kind. */
type AnyTable = Pick<Table<Fact, unknown>, "put" | "drop" | "candidates" | "touch" | "touchAll" | "settle" | "shown">;

/** An update to the view. Updates to one fact arrive in the order in which its owner wrote them. */
export type FactChange =
  /** Replaces the fact regardless of version, because an owner that lost its state may restart at version 1. */
  | { readonly type: "put"; readonly fact: Fact }
  | { readonly type: "remove"; readonly owner: string; readonly name: string }
  /**
   * A failure detector update. Owners are alive by default. `forgotten` removes all of the owner's facts. A `returning`
   * owner is alive, but its facts are from its previous run. An owner that has `left` is unreachable, and its
   * workloads are hidden.
   */
  | { readonly type: "owner"; readonly owner: string; readonly liveness: OwnerState | "left" | "forgotten" }
  | { readonly type: "drain"; readonly drain: Drain; readonly isRemoved?: boolean }
  /** The result of the probes of a node's host. Without a result, a host serves as long as its agent is current. */
  | { readonly type: "host"; readonly owner: string; readonly state: HostState | undefined }
  /** The result of the probes of one container. Without a result, the state of its host applies. */
  | { readonly type: "probe"; readonly workload: string; readonly isReachable: boolean | undefined };

type OwnerState = Liveness | "returning";

/** Called with each delta after the snapshot is updated. Must return promptly, and must not throw or call `apply`. */
export type ViewReader = (delta: ViewDelta, snapshot: Snapshot) => void;

/**
 * Merges the facts of all owners. The result is independent of arrival order. An update costs time proportional to the
 * entries it affects. A new master snapshot reevaluates all master-reported tasks, and a new overlay epoch reevaluates
 * all assignments.
 */
export class FactView {
  readonly #owned = new IndexedKeys<Fact>();
  readonly #liveness = new Map<string, OwnerState>();
  /** Owners that have left the cluster and have published nothing since. */
  readonly #departed = new Set<string>();
  readonly #authorities = new AuthorityIndex();
  /** Keys of the tasks that Mesos masters reported, indexed by Mesos agent ID and by agent address. */
  readonly #fromMasters = new IndexedKeys();
  /** The tasks that nodes reported before their agents became absent, indexed by Mesos agent ID. */
  readonly #fromAbsentNodes = new IndexedKeys<WorkloadFact>();
  readonly #hosts = new Map<string, HostState>();
  readonly #probeResults = new Map<string, boolean>();
  readonly #readers = new Subscribers<Parameters<ViewReader>>();
  readonly #nodes: Table<NodeFact, NodeView>;
  readonly #workloads: Table<WorkloadFact, WorkloadFact>;
  readonly #drains = createTable<Drain>();
  readonly #byKind = new Map<string, AnyTable>();
  readonly #tables: { readonly name: keyof Entries; readonly table: Pick<AnyTable, "settle" | "shown"> }[] = [
    { name: "drains", table: this.#drains },
  ];
  readonly #context = this.#createChoiceContext();
  readonly #noChanges: object;
  #snapshot: Snapshot;
  #inventory: MergedInventory;
  #overlays: readonly OverlayPrefix[] = [];
  #registrations = Registrations.EMPTY;
  readonly #ownership: Ownership;
  /** True if owners or the need for encryption may have changed without a change of facts. */
  #hasNewRules = false;
  #isNotifying = false;
  #isCutOff: (task: Task) => boolean = () => false;
  readonly #self: string | undefined;
  #viewpoint: Viewpoint | undefined;
  /** True if an input of `#viewpoint` may have changed. */
  #hasMoved = false;
  #reach: ReachSettings = { assumesRouted: false, prefersOverlays: false, requiresEncryption: false };

  /** With the ID of the view's own node, the addresses of tasks have their paths from that node. */
  constructor(self?: string) {
    this.#self = self;
    this.#ownership = new Ownership(self);
    this.#nodes = new Table({
      choose: ([fact]) => fact && { fact, liveness: this.#livenessOf(fact.owner), host: this.#hostStateOf(fact.owner) },
      same: (a, b) => a.fact === b.fact && a.liveness === b.liveness && a.host === b.host,
      factOf: ({ fact }) => fact,
    });
    this.#workloads = createTable((facts) => chooseWorkload(facts, this.#context));
    for (const definition of KINDS) {
      const table = this.#tableFor(definition);
      this.#byKind.set(definition.kind, table);
      this.#tables.push({ name: definition.table, table });
    }
    const empty: Tables = Object.fromEntries(this.#tables.map(({ name, table }) => [name, table.shown])) as Tables;
    this.#inventory = MergedInventory.create(self);
    this.#snapshot = { generation: 0, ...empty, inventory: this.#inventory };
    this.#noChanges = { generation: 0, ...Object.fromEntries(this.#tables.map(({ name }) => [name, NO_CHANGES])) };
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  get ownership(): OwnershipReader {
    return this.#ownership;
  }

  /** Starts to decide who owns the claims of the tasks. Until then, no task has refusals. */
  followClaims(options: ClaimOptions): void {
    this.#ownership.follow(options, [...this.#registrations.byKey.values()]);
    this.#hasNewRules = true;
    this.apply([]);
  }

  setBindings(bindings: Bindings): void {
    this.#ownership.setBindings(bindings);
    this.#hasNewRules = true;
    this.apply([]);
  }

  /** Returns true if the owner has announced its departure. Its node fact remains until the owner is forgotten. */
  hasLeft(owner: string): boolean {
    return this.#departed.has(owner);
  }

  /**
   * Calls `reader` with each future delta and returns an unsubscribe function. To miss no update, read `snapshot()` in
   * the same event loop turn. An optional feature passes its clock as `owner`, and then restarts if `reader` throws.
   */
  subscribe(reader: ViewReader, owner?: SubscriberOwner): () => void {
    return this.#readers.add(reader, owner);
  }

  /** Returns true if the node with the latest Mesos master snapshot is alive. */
  hasLiveMaster(): boolean {
    const { master } = this.#context;
    return master !== undefined && this.#livenessOf(master.owner) === "alive";
  }

  /** Returns false if the owner is unreachable, or has returned after a restart and its new facts have not arrived. */
  readonly isCurrent = (owner: string): boolean => (this.#liveness.get(owner) ?? "alive") === "alive";

  /** Returns true if a node's host or one of its containers answers, whether or not its agent does. */
  isServing(node: string): boolean {
    return (
      this.#hostStateOf(node) === "serving" || this.listHosted(node).some(({ key }) => this.#probeResults.get(key))
    );
  }

  /** Lists the visible workloads that run on a node. This method scans all facts of that node. */
  listHosted(node: string): WorkloadFact[] {
    const { nodes, workloads } = this.#snapshot;
    const body = nodes.get(node)?.fact.body;
    const keys = new Set([
      ...this.ownedBy(node, "workload").flatMap((fact) => (findMasterTask(fact) ? [] : fact.key)),
      ...(body === undefined ? [] : listAgentKeys(body)).flatMap((agentKey) => this.#fromMasters.list(agentKey)),
    ]);
    return [...keys]
      .flatMap((key) => workloads.get(key) ?? [])
      .filter((fact) => fact.owner === node || findMasterTask(fact));
  }

  /** Returns true if a live node, or the given one, has a working event stream from the leading Mesos master. */
  hasMasterStream(owner?: string): boolean {
    return this.#authorities.streams.values().some((each) => each === (owner ?? each) && this.isCurrent(each));
  }

  /** Lists the live nodes that poll a Mesos agent. */
  listPollers(agent: string): string[] {
    return [...this.#authorities.authoritiesFor(agent)].filter(this.isCurrent);
  }

  /** Returns an owner's fact by `factName`, even if it is not visible. */
  getFact(owner: string, name: string): Fact | undefined {
    const named = parseFactName(name);
    return named && this.#find({ owner, kind: named.kind, key: named.key });
  }

  /** Returns one owner's facts of a kind, including those that the merge rule hides. Scans all of its facts. */
  ownedBy<K extends FactKind>(owner: string, kind: K): FactOf<K>[] {
    return [...this.#owned.at(owner)].filter((fact): fact is FactOf<K> => fact.kind === kind);
  }

  /** Returns every owner's report of a task, including end markers. */
  taskReports(key: string): Report[] {
    const facts = this.#workloads.candidates(key);
    const ofContainer = facts.length === 0 ? this.#registrations.byKey.get(key) : undefined;
    if (ofContainer !== undefined && ofContainer.workload !== key) return [ofContainer];
    return facts.flatMap(({ owner, observedAt, body }) =>
      body.tasks.map((task) => ({ owner, observedAt, body: task })),
    );
  }

  /** Keys of the tasks that masters report on an agent. */
  reportedByMasters(agent: string): Iterable<string> {
    return this.#fromMasters.at(agent);
  }

  /** IDs and addresses of the agents on which masters report tasks. */
  agentsReportedByMasters(): Iterable<string> {
    return this.#fromMasters.buckets();
  }

  /** Flags the matching tasks on hosts that are not nodes as unreachable. */
  setCutOff(matches: (task: Task) => boolean): void {
    this.#isCutOff = matches;
    for (const agentKey of this.#fromMasters.buckets()) this.#touchAgent(agentKey);
    this.apply([]);
  }

  get requiresEncryption(): boolean {
    return this.#reach.requiresEncryption;
  }

  setReach(settings: Partial<ReachSettings>): void {
    const wasRequired = this.requiresEncryption;
    this.#reach = { ...this.#reach, ...settings };
    this.#hasMoved = true;
    this.#hasNewRules ||= wasRequired !== this.requiresEncryption;
    this.apply([]);
  }

  /** Stages changes that become visible with the next `apply`. */
  stage(batch: Iterable<FactChange>): void {
    if (this.#isNotifying) throw new Error("a view subscriber must not modify the view");
    for (const change of batch) this.#applyChange(change);
  }

  /** Applies a batch atomically. Produces one snapshot and one delta if any visible entry changed. */
  apply(batch: Iterable<FactChange>): void {
    this.stage(batch);
    let changed: { readonly delta: Record<string, unknown>; readonly snapshot: Record<string, unknown> } | undefined;
    const begin = () => {
      const generation = this.#snapshot.generation + 1;
      return { delta: { ...this.#noChanges, generation }, snapshot: { ...this.#snapshot, generation } };
    };
    for (const { name, table } of this.#tables) {
      if (name === "workloads" && this.#hasMoved) this.#updateViewpoint();
      const changes = table.settle();
      if (hasNoChanges(changes)) continue;
      this.#hasMoved ||= name === "nodes" || name === "assignments";
      if (name === "assignments" && this.requiresEncryption) this.#touchAssigned(changes);
      changed ??= begin();
      changed.delta[name] = changes;
      changed.snapshot[name] = table.shown;
    }
    if (this.#hasNewRules) changed ??= begin();
    this.#hasNewRules = false;
    if (changed !== undefined) this.#publish(changed.delta as ViewDelta, changed.snapshot as Snapshot);
  }

  /** Completes the delta and the snapshot with the inventory. */
  #publish(delta: ViewDelta, snapshot: Snapshot): void {
    const { next, changes } = this.#registrations.advance(snapshot.workloads, delta, this.#ownership);
    this.#registrations = next;
    const { workloads: reports, nodes, assignments } = snapshot;
    if (!hasNoChanges(delta.assignments)) this.#updateOverlays(assignments);
    const [overlays, listOnNode] = [this.#overlays, this.#listOnNode];
    this.#inventory = this.#inventory.advance({ reports, tasks: next, nodes, overlays, delta, listOnNode });
    this.#snapshot = Object.assign(snapshot, { inventory: this.#inventory });
    this.#notify(Object.assign(delta, { registrations: changes }));
  }

  readonly #listOnNode = (node: string, hostKeys: readonly string[]): string[] => [
    ...this.ownedBy(node, "workload").map(({ key }) => key),
    ...hostKeys.flatMap((hostKey) => this.#fromMasters.list(hostKey)),
  ];

  /** A node has no assignment for a moment while the leader changes. A view without a node uses any assignment. */
  #updateOverlays(assignments: Snapshot["assignments"]): void {
    const own =
      this.#self === undefined ? assignments.values().find(({ body }) => body.vtep) : assignments.get(this.#self);
    const listed = own?.body.vtep === undefined ? this.#overlays : listOverlayPrefixes(own.body);
    if (!Bun.deepEquals(listed, this.#overlays)) this.#overlays = listed;
  }

  #updateViewpoint(): void {
    this.#hasMoved = false;
    if (this.#self === undefined) return;
    const node = this.#nodes.shown.get(this.#self)?.fact.body;
    const viewpoint = node && buildViewpoint(node, this.#assignmentOf(this.#self), this.#reach);
    if (Bun.deepEquals(viewpoint, this.#viewpoint)) return;
    const isAffected = createPathChangeTest(this.#viewpoint, viewpoint);
    this.#viewpoint = viewpoint;
    for (const owner of this.#owned.buckets())
      for (const { key, body } of this.ownedBy(owner, "workload"))
        if (body.tasks.some(isAffected)) this.#workloads.touch(key);
  }

  /** The tunnel carries a node's addresses only while the node has an assignment. */
  #touchAssigned({ added, changed, removed }: Changes<unknown>): void {
    for (const { key } of [...added, ...changed, ...removed]) this.#touchOwner(key);
  }

  #addPaths(task: Task): Task {
    const from = this.#viewpoint;
    return from === undefined ? task : addUnprotected(addPaths(task, from, this.#findHost), from, this.#findNode);
  }

  /** Unlike `#findHost`, also finds a node whose Mesos agent has another address. */
  readonly #findNode = (task: Task): TaskNode | undefined => {
    const owner = this.#listReportedHosts(task).find((each) => !this.hasLeft(each));
    const node = owner === undefined ? undefined : this.#nodes.shown.get(owner)?.fact.body;
    return owner === undefined || node === undefined ? undefined : { node, assignment: this.#assignmentOf(owner) };
  };

  #assignmentOf(node: string): AssignmentBody | undefined {
    return (this.#byKind.get("assignment")?.shown.get(node) as FactOf<"assignment"> | undefined)?.body;
  }

  /** Returns true if only the host with `hostAddresses` can reach `address`. */
  isHostLocal(address: string, hostAddresses: readonly string[]): boolean {
    return !this.#reach.assumesRouted && isInLocalSubnet(address, this.#findNodeAt(hostAddresses));
  }

  readonly #findHost = ({ agent }: Task): NodeBody | undefined => this.#findNodeAt(agent.addresses);

  #findNodeAt(addresses: readonly string[]): NodeBody | undefined {
    const [owner] = addresses.flatMap((address) => [...this.#authorities.hostsAt(address)]).sort();
    return owner === undefined ? undefined : this.#nodes.shown.get(owner)?.fact.body;
  }

  /** Nodes and workloads have typed tables, because the view derives their state. */
  #tableFor({ kind, choose }: RegisteredKind): AnyTable {
    if (kind === "node") return this.#nodes;
    if (kind === "workload") return this.#workloads;
    return createTable<Fact>(choose && ((facts) => choose(facts, this.#context)));
  }

  #notify(delta: ViewDelta): void {
    this.#isNotifying = true;
    this.#readers.notify(delta, this.#snapshot);
    this.#isNotifying = false;
  }

  #livenessOf(owner: string): Liveness {
    return this.#liveness.get(owner) === "unreachable" ? "unreachable" : "alive";
  }

  #hostStateOf(node: string): HostState {
    if (this.#departed.has(node)) return "silent";
    return this.#hosts.get(node) ?? (this.isCurrent(node) ? "serving" : "silent");
  }

  /** A host that has lost both its agent and its tunnel may have rebooted, which has ended its tasks. */
  readonly #hostStateForTasks = (node: string): HostState => {
    const state = this.#hostStateOf(node);
    return state === "host-only" && !this.isCurrent(node) ? "silent" : state;
  };

  #listReportedHosts({ agent: { id, addresses } }: Task): string[] {
    return [
      ...addresses.flatMap((address) => [...this.#authorities.hostsAt(address)]),
      ...this.#authorities.authoritiesFor(id),
    ];
  }

  #findReportedHostState(task: Task): HostState {
    const states = this.#listReportedHosts(task).map(this.#hostStateForTasks);
    if (states.length === 0) return this.#isCutOff(task) ? "silent" : "serving";
    return states.includes("serving") ? "serving" : states.includes("host-only") ? "host-only" : "silent";
  }

  #createChoiceContext(): ChoiceContext {
    const authorities = this.#authorities;
    return {
      addPaths: (task) => this.#addPaths(task),
      isCurrent: (owner) => this.isCurrent(owner),
      hasLeft: (owner) => this.hasLeft(owner),
      hostOf: (owner, task) =>
        task?.observer === "master" ? this.#findReportedHostState(task) : this.#hostStateForTasks(owner),
      needsTunnel: (task) => this.#viewpoint !== undefined && needsTunnel(task, this.#viewpoint),
      runsTask: (node, task) => !this.hasLeft(node) && this.#listReportedHosts(task).includes(node),
      probeResultOf: (workload) => this.#probeResults.get(workload),
      hasAuthority: (agent) => authorities.authoritiesFor(agent).some(this.isCurrent),
      get master() {
        return authorities.master;
      },
      get epoch() {
        return authorities.epoch;
      },
    };
  }

  #applyChange(change: FactChange): void {
    switch (change.type) {
      case "put":
        this.#replace(this.#find(change.fact), change.fact);
        break;
      case "remove":
        this.#replace(this.getFact(change.owner, change.name), undefined);
        break;
      case "owner":
        this.#setLiveness(change.owner, change.liveness);
        break;
      case "drain": {
        const { owner, key } = change.drain;
        if (change.isRemoved) this.#drains.drop(`${owner}/${key}`, owner);
        else this.#drains.put(`${owner}/${key}`, change.drain);
        break;
      }
      case "host":
        this.#setHostState(change.owner, change.state);
        break;
      case "probe":
        setOrDelete(this.#probeResults, change.workload, change.isReachable);
        this.#workloads.touch(change.workload);
        break;
    }
  }

  #setLiveness(owner: string, liveness: OwnerState | "left" | "forgotten"): void {
    if (liveness === "left") this.#departed.add(owner);
    else if (liveness === "alive" || liveness === "forgotten") this.#departed.delete(owner);
    if (liveness === "forgotten") {
      for (const fact of [...this.#owned.at(owner)]) this.#replace(fact, undefined);
      this.#liveness.delete(owner);
      this.#hosts.delete(owner);
      return;
    }
    if (this.#liveness.get(owner) === liveness) return;
    this.#liveness.set(owner, liveness === "left" ? "unreachable" : liveness);
    for (const fact of this.ownedBy(owner, "workload")) this.#indexIfAbsent(fact);
    this.#touchOwner(owner);
  }

  #setHostState(node: string, state: HostState | undefined): void {
    const before = this.#hostStateOf(node);
    setOrDelete(this.#hosts, node, state);
    if (this.#hostStateOf(node) !== before) this.#touchOwner(node);
  }

  #touchOwner(owner: string): void {
    for (const fact of this.#owned.at(owner)) {
      if (fact.kind === "node") this.#touchNode(fact);
      else if (MERGED_KINDS.has(fact.kind)) this.#byKind.get(fact.kind)?.touch(fact.key);
    }
  }

  #touchNode({ key, body }: NodeFact): void {
    this.#nodes.touch(key);
    for (const agentKey of listAgentKeys(body)) this.#touchAgent(agentKey);
  }

  /** Marks the tasks indexed under an agent ID or node address as dirty. */
  #touchAgent(agentKey: string): void {
    for (const key of this.#fromMasters.at(agentKey)) this.#workloads.touch(key);
    for (const { key } of this.#fromAbsentNodes.at(agentKey)) this.#workloads.touch(key);
  }

  #replace(before: Fact | undefined, after: Fact | undefined): void {
    if (before !== undefined) this.#removeFact(before);
    if (after !== undefined) this.#addFact(after);
    const nodeBefore = before?.kind === "node" ? before : undefined;
    const nodeAfter = after?.kind === "node" ? after : undefined;
    if (nodeBefore !== undefined || nodeAfter !== undefined) this.#updateAuthority(nodeBefore, nodeAfter);
  }

  #updateAuthority(before: NodeFact | undefined, after: NodeFact | undefined): void {
    const owner = after?.owner ?? before?.owner ?? "";
    const { agentKeys, master, epoch } = this.#authorities.update(owner, before, after);
    for (const agentKey of agentKeys) this.#touchAgent(agentKey);
    if (master) for (const agentKey of this.#fromMasters.buckets()) this.#touchAgent(agentKey);
    if (epoch) this.#byKind.get("assignment")?.touchAll();
    const listNetworks = (fact: NodeFact | undefined) => [
      fact?.body.reserved?.interfaces,
      fact?.body.reserved?.localSubnets,
      fact?.body.encryption?.otherAddresses,
    ];
    if (agentKeys.length === 0 && Bun.deepEquals(listNetworks(before), listNetworks(after))) return;
    // The paths to a node's tasks depend on its interfaces.
    for (const { key } of this.ownedBy(owner, "workload")) this.#workloads.touch(key);
    if (after !== undefined) this.#touchNode(after);
  }

  #addFact(fact: Fact): void {
    this.#byKind.get(fact.kind)?.put(tableKey(fact), fact);
    this.#owned.add(fact.owner, fact);
    if (fact.kind !== "workload") return;
    this.#indexFromMaster(fact);
    this.#indexIfAbsent(fact);
  }

  #removeFact(fact: Fact): void {
    this.#byKind.get(fact.kind)?.drop(tableKey(fact), fact.owner);
    this.#owned.delete(fact.owner, fact);
    if (fact.kind !== "workload") return;
    this.#unindexFromMaster(fact);
    this.#indexIfAbsent(fact, false);
  }

  #find(named: NamedFact): Fact | undefined {
    const candidates = this.#byKind.get(named.kind)?.candidates(tableKey(named));
    return candidates?.find(({ owner }) => owner === named.owner);
  }

  #indexIfAbsent(fact: WorkloadFact, isAbsent = !this.isCurrent(fact.owner)): void {
    const [task] = fact.body.tasks;
    if (task?.observer === "node") this.#fromAbsentNodes[isAbsent ? "add" : "delete"](task.agent.id, fact);
  }

  #indexFromMaster(fact: WorkloadFact): void {
    for (const agentKey of listMasterKeys(fact)) this.#fromMasters.add(agentKey, fact.key);
  }

  /** Keeps index entries that another master's report of the same task still needs. */
  #unindexFromMaster(fact: WorkloadFact): void {
    if (findMasterTask(fact) === undefined) return;
    const retained = new Set(this.#workloads.candidates(fact.key).flatMap(listMasterKeys));
    for (const agentKey of listMasterKeys(fact))
      if (!retained.has(agentKey)) this.#fromMasters.delete(agentKey, fact.key);
  }
}

/** Creates a table that exposes facts unchanged. By default, it selects each key's only fact. */
function createTable<F extends Fact | Drain>(choose = ([fact]: readonly F[]): F | undefined => fact): Table<F, F> {
  return new Table<F, F>({ choose, same: Object.is, factOf: (fact) => fact });
}

/** Uniquely identifies a fact. The kind may come from a newer release. */
type NamedFact = Readonly<Record<"owner" | "kind" | "key", string>>;

function tableKey({ owner, kind, key }: NamedFact): string {
  return MERGED_KINDS.has(kind) ? key : `${owner}/${key}`;
}

function setOrDelete<T>(map: Map<string, T>, key: string, value: T | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}
