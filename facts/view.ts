import { IndexedKeys } from "../lib/indexed-keys.ts";
import { chooseLostTask, chooseTask } from "./choose.ts";
import { type Changes, isQuiet, NO_CHANGES } from "./delta.ts";
import {
  type Fact,
  type FactKind,
  type FactOf,
  type FactsByTable,
  KINDS,
  type NodeFact,
  type RegisteredKind,
  type TaskFact,
} from "./fact.ts";
import type { ChoiceContext, Liveness } from "./kind.ts";
import { Table } from "./table.ts";
import type { TaskAgent } from "./task.ts";
import type { TrieMap } from "./trie.ts";
import { Voices } from "./voices.ts";

/** A node as the cluster sees it. An unreachable one stays, with its assignment, until it is forgotten. */
export interface NodeView {
  readonly fact: NodeFact;
  readonly liveness: Liveness;
}

/** The entry type of each table: one table per kind, and one for lost tasks. */
interface Entries extends Omit<FactsByTable, "nodes"> {
  readonly nodes: NodeView;
  /** The last reported state of tasks that are hidden because their node is unreachable. */
  readonly lostTasks: TaskFact;
}

/** The merged facts of the cluster; immutable. Kinds with a merge rule are indexed by the fact's key, all others by
 *  `<owner>/<key>`. The generation grows by one with each delta. */
export type Snapshot = { readonly generation: number } & { readonly [T in keyof Entries]: TrieMap<Entries[T]> };

/** The changes from the previous snapshot to the snapshot with this generation. */
export type ViewDelta = { readonly generation: number } & { readonly [T in keyof Entries]: Changes<Entries[T]> };

/** Kinds with a merge rule. */
const SHARED_KEYS: ReadonlySet<string> = new Set(KINDS.filter(({ choose }) => choose).map(({ kind }) => kind));

/** A table of any kind. It must only be given facts of that kind. */
type AnyTable = Pick<Table<Fact, unknown>, "put" | "drop" | "candidates" | "touch" | "touchAll" | "settle" | "shown">;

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
  readonly #tasks: Table<TaskFact, TaskFact>;
  readonly #lostTasks = tableOf<TaskFact>();
  readonly #byKind = new Map<string, AnyTable>();
  readonly #tables: { readonly name: keyof Entries; readonly table: AnyTable }[] = [];
  readonly #context: ChoiceContext;
  readonly #noChanges: object;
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
    this.#tasks = tableOf((facts) => chooseTask(facts, context));
    for (const definition of KINDS) {
      const table = this.#tableFor(definition);
      this.#byKind.set(definition.kind, table);
      this.#tables.push({ name: definition.table, table });
    }
    // This comes last because settling the tasks fills it.
    this.#tables.push({ name: "lostTasks", table: this.#lostTasks });
    const empty = this.#tables.map(({ name, table }) => [name, table.shown]);
    this.#snapshot = { generation: 0, ...Object.fromEntries(empty) };
    this.#noChanges = { generation: 0, ...Object.fromEntries(this.#tables.map(({ name }) => [name, NO_CHANGES])) };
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

  /** Returns one owner's facts of a kind, including any that lost a merge. Scans all facts of that owner. */
  ownedBy<K extends FactKind>(owner: string, kind: K): FactOf<K>[] {
    return [...this.#owned.at(owner)].filter((fact): fact is FactOf<K> => fact.kind === kind);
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
    let delta: Record<string, unknown> | undefined;
    let snapshot: Record<string, unknown> | undefined;
    for (const { name, table } of this.#tables) {
      const changes =
        name === "tasks" ? this.#tasks.settle((key, shown) => this.#noteLost(key, shown)) : table.settle();
      if (isQuiet(changes)) continue;
      const generation = this.#snapshot.generation + 1;
      delta ??= { ...this.#noChanges, generation };
      snapshot ??= { ...this.#snapshot, generation };
      delta[name] = changes;
      snapshot[name] = table.shown;
    }
    if (delta === undefined) return;
    this.#snapshot = snapshot as Snapshot;
    this.#notify(delta as ViewDelta);
  }

  /** Nodes and tasks have typed tables, because the view derives liveness and lost tasks from them. */
  #tableFor({ kind, choose }: RegisteredKind): AnyTable {
    if (kind === "node") return this.#nodes;
    if (kind === "task") return this.#tasks;
    return tableOf<Fact>(choose && ((facts) => choose(facts, this.#context)));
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
      else if (SHARED_KEYS.has(fact.kind)) this.#byKind.get(fact.kind)?.touch(fact.key);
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
    if (epoch) this.#byKind.get("assignment")?.touchAll();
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
