import type { FactView } from "../facts/view.ts";
import type { Inventory, Workload } from "../inventory/workload.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import { IndexedKeys } from "../lib/collections/indexed-keys.ts";
import { Subscribers } from "../lib/scheduling/subscribers.ts";
import { listExposures } from "./escapes.ts";
import type { Subject } from "./model.ts";
import { describeWorkload, type IndexedSubject, listSubjects } from "./subjects.ts";

export interface SubjectChange {
  readonly before: IndexedSubject | undefined;
  readonly after: IndexedSubject | undefined;
}

export interface SubjectDelta {
  /** The addresses whose holder was added, replaced, modified or removed. */
  readonly addresses: readonly (SubjectChange & { readonly address: string })[];
}

export interface SubjectIndexOptions {
  readonly view: Pick<FactView, "snapshot" | "subscribe">;
  readonly clock: Pick<Clock, "schedule" | "scope">;
  /** The node whose exposures concern the subscribers. */
  readonly self?: string;
}

/** Workloads per turn of the event loop. One batch takes a few milliseconds. */
const BATCH_SIZE = 500;

/**
 * Keeps the subjects of all workloads, because the compiler detects changes by object identity. An update costs time
 * proportional to the workloads that changed. An unreachable workload keeps its subjects.
 */
export class SubjectIndex {
  readonly #options: SubjectIndexOptions;
  readonly #byWorkload = new Map<string, readonly IndexedSubject[]>();
  /** Lags behind the inventory during an update, and so still has the previous holder. */
  readonly #byAddress = new Map<string, IndexedSubject>();
  readonly #byNode = new IndexedKeys<IndexedSubject>();
  readonly #exposures = new Map<string, readonly Subject[]>();
  readonly #localExposures = new Map<string, readonly Subject[]>();
  #haveExposuresChanged = false;
  readonly #readers = new Subscribers<[SubjectDelta]>();
  #loading: PromiseWithResolvers<void> | undefined;
  readonly #unsubscribe: () => void;
  /** An update leads from `before` to `#inventory`. Later changes wait, so that the batches agree on the holders. */
  #update: { readonly before: Inventory | undefined; readonly ids: Iterator<string> } | undefined;
  #inventory: Inventory;
  #cancelBatch: Cancel | undefined;
  #isViewComplete = false;
  #isComplete = false;

  constructor(options: SubjectIndexOptions) {
    this.#options = options;
    this.#inventory = options.view.snapshot().inventory;
    this.#update = { before: undefined, ids: this.#inventory.names().map(({ id }) => id) };
    this.#unsubscribe = options.view.subscribe(() => this.#settle(), options.clock);
    this.#settle();
  }

  /** True once a missing subject can be assumed not to exist. Never reverts. Subscribers are notified. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** False while changes of the view are waiting for the next batch. */
  get isCurrent(): boolean {
    return this.#update === undefined;
  }

  /** Resolves once the index reflects the current view, or is stopped. */
  get loaded(): Promise<void> {
    return this.#loading?.promise ?? Promise.resolve();
  }

  /** Returns the holder of a canonical address. */
  at(address: string): IndexedSubject | undefined {
    return this.#byAddress.get(address);
  }

  onNode(node: string): IteratorObject<IndexedSubject> {
    return this.#byNode.at(node);
  }

  *all(): Generator<IndexedSubject> {
    for (const subjects of this.#byWorkload.values()) yield* subjects;
  }

  /** Lists where the workloads are outside the overlays. */
  exposures(): Subject[] {
    return [...this.#exposures.values()].flat();
  }

  /** Like {@link exposures}, for the local workloads. Subscribers are notified of changes. */
  localExposures(): Subject[] {
    return [...this.#localExposures.values()].flat();
  }

  /** Yields the tasks that share their node's addresses, which policies cannot control. Scans all tasks. */
  *hostModeTasks(): Generator<IndexedSubject> {
    const { inventory } = this.#options.view.snapshot();
    for (const task of inventory.registrations.values())
      if (task.body.mode === "host" && task.body.state === "running") yield describeWorkload(inventory.ofTask(task));
  }

  /** Calls `reader` after each change, possibly during an update of the view. It must return promptly. */
  subscribe(reader: (delta: SubjectDelta) => void): () => void {
    return this.#readers.add(reader, this.#options.clock);
  }

  /** Declares that the view has the workloads of all nodes. */
  markViewComplete(): void {
    this.#isViewComplete = true;
    this.#settle();
  }

  stop(): void {
    this.#unsubscribe();
    this.#cancelBatch?.();
    this.#loading?.resolve();
  }

  /** Evaluates one batch of workloads, and schedules the next batch if more remain. */
  #settle(): void {
    if (this.#cancelBatch !== undefined) return;
    if (this.#update === undefined) this.#startUpdate();
    const delta = { addresses: this.#commit(this.#evaluateBatch()) };
    if (this.#update === undefined) this.#startUpdate();
    const wasComplete = this.#isComplete;
    if (this.#update === undefined) {
      this.#isComplete = this.#isViewComplete;
      this.#loading?.resolve();
      this.#loading = undefined;
    } else {
      this.#loading ??= Promise.withResolvers();
      this.#cancelBatch = this.#options.clock.schedule(0, () => {
        this.#cancelBatch = undefined;
        this.#settle();
      });
    }
    const hasChanged = delta.addresses.length > 0 || this.#haveExposuresChanged || wasComplete !== this.#isComplete;
    this.#haveExposuresChanged = false;
    if (hasChanged) this.#readers.notify(delta);
  }

  #startUpdate(): void {
    const [before, { inventory }] = [this.#inventory, this.#options.view.snapshot()];
    if (inventory === before) return;
    this.#inventory = inventory;
    const ids = inventory.since(before);
    if (ids.size > 0) this.#update = { before, ids: ids.values() };
  }

  /** Returns the new subjects by workload ID. An address leaves one holder and reaches the next in the same batch. */
  #evaluateBatch(): Map<string, readonly IndexedSubject[]> {
    const results = new Map<string, readonly IndexedSubject[]>();
    if (this.#update === undefined) return results;
    const [inventory, { before, ids }] = [this.#inventory, this.#update];
    const batch = new Set<string>();
    while (this.#update !== undefined && batch.size < BATCH_SIZE) {
      const next = ids.next();
      if (next.done) this.#update = undefined;
      else batch.add(next.value);
    }
    const holders = new Map<string, string | undefined>();
    const holderAt = (address: string) => holders.getOrInsertComputed(address, () => inventory.at(address)?.id);
    // A set's iterator also visits the entries that the loop adds.
    for (const id of batch) {
      const workload = inventory.get(id);
      for (const { address } of [before?.get(id), workload].flatMap((each) => each?.addresses ?? []))
        for (const holder of [holderAt(address), this.at(address)?.workloadId]) if (holder) batch.add(holder);
      results.set(id, workload === undefined ? [] : listSubjects(inventory, workload, holderAt));
      this.#setExposures(id, workload);
    }
    return results;
  }

  #setExposures(id: string, workload: Workload | undefined): void {
    const exposures = workload === undefined ? [] : listExposures(workload);
    const local = workload?.node === this.#options.self ? exposures : [];
    this.#haveExposuresChanged ||= !Bun.deepEquals(local, this.#localExposures.get(id) ?? []);
    setUnlessEmpty(this.#exposures, id, exposures);
    setUnlessEmpty(this.#localExposures, id, local);
  }

  /** A subject that ends up equal, as after a health check, keeps its object and is not reported. */
  #commit(results: ReadonlyMap<string, readonly IndexedSubject[]>): SubjectDelta["addresses"] {
    const [removed, added]: [IndexedSubject[], IndexedSubject[]] = [[], []];
    for (const [id, subjects] of results) {
      const old = this.#byWorkload.get(id) ?? [];
      const current = subjects.map((subject) => old.find((each) => Bun.deepEquals(each, subject)) ?? subject);
      removed.push(...old.filter((subject) => !current.includes(subject)));
      added.push(...current.filter((subject) => !old.includes(subject)));
      setUnlessEmpty(this.#byWorkload, id, current);
    }
    const changes = new Map<string, SubjectDelta["addresses"][number]>();
    for (const before of removed) {
      this.#byNode.delete(before.node, before);
      for (const address of before.addresses) {
        changes.set(address, { address, before, after: undefined });
        this.#byAddress.delete(address);
      }
    }
    for (const after of added) {
      this.#byNode.add(after.node, after);
      for (const address of after.addresses) {
        changes.set(address, { address, before: changes.get(address)?.before, after });
        this.#byAddress.set(address, after);
      }
    }
    return [...changes.values()];
  }
}

function setUnlessEmpty<T>(lists: Map<string, readonly T[]>, key: string, list: readonly T[]): void {
  if (list.length === 0) lists.delete(key);
  else lists.set(key, list);
}
