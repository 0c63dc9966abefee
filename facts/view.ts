import { IndexedKeys } from "../lib/indexed-keys.ts";
import { type ChoiceContext, chooseAssignment, chooseLostTask, chooseTask, type Liveness } from "./choose.ts";
import { type Changes, isQuiet } from "./delta.ts";
import type {
  AssignmentFact,
  CertificateFact,
  DrainFact,
  Fact,
  FactKind,
  NodeFact,
  PoolFact,
  StatusFact,
  TaskFact,
  VipFact,
} from "./fact.ts";
import { Table } from "./table.ts";
import type { TaskAgent } from "./task.ts";
import type { TrieMap } from "./trie.ts";
import { Voices } from "./voices.ts";

/** A node as the cluster sees it. An unreachable one stays, with its assignment, until it is forgotten. */
export interface NodeView {
  readonly fact: NodeFact;
  readonly liveness: Liveness;
}

/** All facts of the cluster, merged; never changes. */
export interface Snapshot {
  /** Grows by one with each delta. */
  readonly generation: number;
  /** By node id. */
  readonly nodes: TrieMap<NodeView>;
  /** By id of the node that it is for. */
  readonly assignments: TrieMap<AssignmentFact>;
  /** By `<node id>/<overlay>`. */
  readonly statuses: TrieMap<StatusFact>;
  /** By `keyOfTask`; each task once, whoever saw it. */
  readonly tasks: TrieMap<TaskFact>;
  /** By `keyOfTask`; tasks that aren't shown because their node can't be reached, as it reported them last. */
  readonly lostTasks: TrieMap<TaskFact>;
  /** By `<node id>/<family>/<name>`: the claims of all nodes. */
  readonly vips: TrieMap<VipFact>;
  /** By `<node id>/<key>`. */
  readonly drains: TrieMap<DrainFact>;
  /** By `<node id>/<host name>`. */
  readonly certificates: TrieMap<CertificateFact>;
  /** By `<node id>/<pool>`: what every node says of each. */
  readonly pools: TrieMap<PoolFact>;
}

/** Kinds of which several owners may speak under one key; the others are shown by `<owner>/<key>`. */
const SHARED_KEYS: ReadonlySet<string> = new Set<FactKind>(["node", "assignment", "task"]);

/** A table, to whoever hands it facts of its own kind alone. */
type AnyTable = Pick<Table<Fact, unknown>, "put" | "drop" | "candidates">;

/** What leads from the snapshot before to the snapshot with this generation. */
export interface ViewDelta {
  readonly generation: number;
  readonly nodes: Changes<NodeView>;
  readonly assignments: Changes<AssignmentFact>;
  readonly statuses: Changes<StatusFact>;
  readonly tasks: Changes<TaskFact>;
  readonly lostTasks: Changes<TaskFact>;
  readonly vips: Changes<VipFact>;
  readonly drains: Changes<DrainFact>;
  readonly certificates: Changes<CertificateFact>;
  readonly pools: Changes<PoolFact>;
}

/** What can happen to the facts of the cluster. Of one fact they come in the order of its owner. */
export type FactChange =
  /** Takes the place of the fact of that name (`factName`), whatever the version: an owner that lost its memory may
   *  count from 1 again. */
  | { readonly type: "put"; readonly fact: Fact }
  | { readonly type: "remove"; readonly owner: string; readonly name: string }
  /** What the failure detector says; owners that it said nothing of are alive. `forgotten`: all that they said is
   *  gone. */
  | { readonly type: "owner"; readonly owner: string; readonly liveness: Liveness | "forgotten" };

/** Called with each delta, after the snapshot has changed. Notes what it needs and returns: it doesn't throw, nor call
 *  `apply`. */
export type ViewReader = (delta: ViewDelta, snapshot: Snapshot) => void;

/** Merges the facts of all owners. One change costs what it changes, however many facts there are; only two claims in
 *  node facts (another master's word, another overlay epoch) cost as much as there are tasks from masters, or
 *  assignments. What is shown depends on which facts and verdicts have come, not on the order in which they came. */
export class FactView {
  readonly #owned = new IndexedKeys<Fact>();
  readonly #liveness = new Map<string, Liveness>();
  readonly #voices = new Voices();
  /** Keys of the tasks that masters reported, by their agent's id and its addresses. */
  readonly #fromMasters = new IndexedKeys();
  /** Keys of lost tasks, denied ones included, by their agent's id, and the reverse. */
  readonly #agentOfLost = new Map<string, string>();
  readonly #lost = new IndexedKeys();
  readonly #readers = new Set<ViewReader>();
  readonly #nodes: Table<NodeFact, NodeView>;
  readonly #assignments: Table<AssignmentFact, AssignmentFact>;
  readonly #statuses = tableOf<StatusFact>();
  readonly #tasks: Table<TaskFact, TaskFact>;
  readonly #lostTasks = tableOf<TaskFact>();
  readonly #vips = tableOf<VipFact>();
  readonly #drains = tableOf<DrainFact>();
  readonly #certificates = tableOf<CertificateFact>();
  readonly #pools = tableOf<PoolFact>();
  readonly #byKind: ReadonlyMap<string, AnyTable>;
  readonly #context: ChoiceContext;
  #snapshot: Snapshot;
  #isNotifying = false;

  constructor() {
    const context = this.#contextOfChoice();
    this.#context = context;
    this.#nodes = new Table({
      choose: ([fact]) => (fact === undefined ? undefined : { fact, liveness: context.livenessOf(fact.owner) }),
      same: (a, b) => a.fact === b.fact && a.liveness === b.liveness,
      factOf: ({ fact }) => fact,
    });
    this.#assignments = tableOf((facts) => chooseAssignment(facts, context.epoch));
    this.#tasks = tableOf((facts) => chooseTask(facts, context));
    const byKind: Record<FactKind, AnyTable> = {
      node: this.#nodes,
      assignment: this.#assignments,
      status: this.#statuses,
      task: this.#tasks,
      vip: this.#vips,
      drain: this.#drains,
      certificate: this.#certificates,
      pool: this.#pools,
    };
    this.#byKind = new Map(Object.entries(byKind));
    this.#snapshot = this.#shown(0);
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  /** Calls `reader` with each delta from now on, until the function that it returns is called. A reader that starts
   *  from `snapshot()` in the same turn misses nothing. */
  subscribe(reader: ViewReader): () => void {
    this.#readers.add(reader);
    return () => this.#readers.delete(reader);
  }

  /** True while a node that is alive has the word of a Mesos master. */
  hearsMaster(): boolean {
    const { master, livenessOf } = this.#context;
    return master !== undefined && livenessOf(master.owner) === "alive";
  }

  /** What an owner says under a name (`factName`), shown or not. */
  said(owner: string, name: string): Fact | undefined {
    const slash = name.indexOf("/");
    return slash < 0 ? undefined : this.#find({ owner, kind: name.slice(0, slash), key: name.slice(slash + 1) });
  }

  /** What each owner says of a task, ends of it included. */
  wordsOf(task: string): Iterable<TaskFact> {
    return this.#tasks.candidates(task);
  }

  /** Keys of the tasks that masters report on an agent. */
  reportedByMasters(agent: string): Iterable<string> {
    return this.#fromMasters.at(agent);
  }

  /** Takes changes that are shown with the next `apply`. */
  stage(batch: Iterable<FactChange>): void {
    if (this.#isNotifying) throw new Error("a reader of the view must not change it");
    for (const change of batch) this.#take(change);
  }

  /** Takes a batch of changes as one: one snapshot, and one delta if anything that is shown became different. */
  apply(batch: Iterable<FactChange>): void {
    this.stage(batch);
    const delta: ViewDelta = {
      generation: this.#snapshot.generation + 1,
      nodes: this.#nodes.settle(),
      assignments: this.#assignments.settle(),
      statuses: this.#statuses.settle(),
      tasks: this.#tasks.settle((key, shown) => this.#noteLost(key, shown)),
      lostTasks: this.#lostTasks.settle(),
      vips: this.#vips.settle(),
      drains: this.#drains.settle(),
      certificates: this.#certificates.settle(),
      pools: this.#pools.settle(),
    };
    const { generation: _, ...changes } = delta;
    if (Object.values(changes).every(isQuiet)) return;
    this.#snapshot = this.#shown(delta.generation);
    this.#notify(delta);
  }

  #notify(delta: ViewDelta): void {
    this.#isNotifying = true;
    try {
      for (const reader of this.#readers) reader(delta, this.#snapshot);
    } finally {
      this.#isNotifying = false;
    }
  }

  #contextOfChoice(): ChoiceContext {
    const voices = this.#voices;
    const livenessOf = (owner: string): Liveness => this.#liveness.get(owner) ?? "alive";
    const isAlive = (owner: string): boolean => livenessOf(owner) === "alive";
    return {
      livenessOf,
      isLost({ id, addresses }) {
        const nodes = [...voices.speakersOf(id), ...addresses.flatMap((address) => [...voices.hostsAt(address)])];
        return nodes.length > 0 && !nodes.some(isAlive);
      },
      isSpokenFor: (agent) => voices.speakersOf(agent).some(isAlive),
      get master() {
        return voices.master;
      },
      get epoch() {
        return voices.epoch;
      },
    };
  }

  #shown(generation: number): Snapshot {
    return {
      generation,
      nodes: this.#nodes.shown,
      assignments: this.#assignments.shown,
      statuses: this.#statuses.shown,
      tasks: this.#tasks.shown,
      lostTasks: this.#lostTasks.shown,
      vips: this.#vips.shown,
      drains: this.#drains.shown,
      certificates: this.#certificates.shown,
      pools: this.#pools.shown,
    };
  }

  #take(change: FactChange): void {
    switch (change.type) {
      case "put":
        this.#replace(this.#find(change.fact), change.fact);
        break;
      case "remove":
        this.#replace(this.said(change.owner, change.name), undefined);
        break;
      case "owner":
        this.#judge(change.owner, change.liveness);
        break;
    }
  }

  #judge(owner: string, liveness: Liveness | "forgotten"): void {
    if (liveness === "forgotten") {
      for (const fact of [...this.#owned.at(owner)]) this.#replace(fact, undefined);
      this.#liveness.delete(owner);
      return;
    }
    if (this.#liveness.get(owner) === liveness) return;
    this.#liveness.set(owner, liveness);
    for (const fact of this.#owned.at(owner)) {
      if (fact.kind === "node") this.#touchNode(fact);
      else if (fact.kind === "task") this.#tasks.touch(fact.key);
    }
  }

  #touchNode({ key, body }: NodeFact): void {
    this.#nodes.touch(key);
    for (const place of [...body.speaks.agents, ...body.addresses]) this.#touchPlace(place);
  }

  /** An agent's id, or an address of a node. */
  #touchPlace(place: string): void {
    for (const key of this.#fromMasters.at(place)) this.#tasks.touch(key);
    for (const key of this.#lost.at(place)) this.#tasks.touch(key);
  }

  /** Looks whether a task that was looked at is a lost one now. */
  #noteLost(key: string, shown: TaskFact | undefined): void {
    const lost = shown === undefined ? chooseLostTask(this.#tasks.candidates(key), this.#context) : undefined;
    const before = this.#agentOfLost.get(key);
    const agent = lost?.body.agent.id;
    if (before !== undefined && before !== agent) {
      this.#lost.delete(before, key);
      this.#agentOfLost.delete(key);
    }
    if (agent !== undefined && before !== agent) {
      this.#lost.add(agent, key);
      this.#agentOfLost.set(key, agent);
    }
    this.#lostTasks.replace(key, lost === undefined || this.#context.isSpokenFor(lost.body.agent.id) ? [] : [lost]);
  }

  #replace(before: Fact | undefined, after: Fact | undefined): void {
    if (before !== undefined) this.#leave(before);
    if (after !== undefined) this.#enter(after);
    const nodeBefore = before?.kind === "node" ? before : undefined;
    const nodeAfter = after?.kind === "node" ? after : undefined;
    if (nodeBefore !== undefined || nodeAfter !== undefined) this.#listen(nodeBefore, nodeAfter);
  }

  #listen(before: NodeFact | undefined, after: NodeFact | undefined): void {
    const owner = after?.owner ?? before?.owner ?? "";
    const { places, master, epoch } = this.#voices.update(owner, before, after);
    for (const place of places) this.#touchPlace(place);
    if (master) for (const place of this.#fromMasters.places()) this.#touchPlace(place);
    if (epoch) this.#assignments.touchAll();
  }

  #enter(fact: Fact): void {
    this.#byKind.get(fact.kind)?.put(tableKey(fact), fact);
    this.#owned.add(fact.owner, fact);
    if (fact.kind === "task") this.#indexFromMaster(fact);
  }

  #leave(fact: Fact): void {
    this.#byKind.get(fact.kind)?.drop(tableKey(fact), fact.owner);
    this.#owned.delete(fact.owner, fact);
    if (fact.kind === "task") this.#unindexFromMaster(fact);
  }

  #find(named: NamedFact): Fact | undefined {
    const candidates = this.#byKind.get(named.kind)?.candidates(tableKey(named));
    return candidates?.find(({ owner }) => owner === named.owner);
  }

  #indexFromMaster({ key, body }: TaskFact): void {
    if (body.observer === "master") for (const place of placesOf(body.agent)) this.#fromMasters.add(place, key);
  }

  /** Another master may have reported the same task there: then it stays. */
  #unindexFromMaster({ key, body }: TaskFact): void {
    if (body.observer !== "master") return;
    const others = this.#tasks.candidates(key).filter((fact) => fact.body.observer === "master");
    const kept = new Set(others.flatMap((fact) => placesOf(fact.body.agent)));
    for (const place of placesOf(body.agent)) if (!kept.has(place)) this.#fromMasters.delete(place, key);
  }
}

/** A table that shows facts as they are: the only one of each key, unless `choose` says which. */
function tableOf<F extends Fact>(choose = ([fact]: Iterable<F>): F | undefined => fact): Table<F, F> {
  return new Table<F, F>({ choose, same: Object.is, factOf: (fact) => fact });
}

/** What tells a fact from all others. The kind may be one that only newer releases know. */
type NamedFact = Readonly<Record<"owner" | "kind" | "key", string>>;

function tableKey({ owner, kind, key }: NamedFact): string {
  return SHARED_KEYS.has(kind) ? key : `${owner}/${key}`;
}

function placesOf({ id, addresses }: TaskAgent): readonly string[] {
  return [id, ...addresses];
}
