import { TaskReports } from "../inventory/local/task-reports.ts";
import { LocalWorkloads } from "../inventory/local/workloads.ts";
import { qualifyId } from "../inventory/record.ts";
import { equalData } from "../lib/collections/equal-data.ts";
import { KeyedValues } from "../lib/collections/keyed-values.ts";
import { type NetError, wrapError } from "../lib/error.ts";
import { canonicalizeFact, type EncodedFact } from "./codec.ts";
import { type Fact, type FactKind, type FactOf, factName, KIND_BY_NAME } from "./fact.ts";
import type { GossipedValue } from "./gossiped.ts";

/** Maximum writes per batch. */
const MAX_BATCH_SIZE = 4096;

/** A fact before it receives its owner, version and timestamp. */
export type Statement = { [K in FactKind]: Pick<FactOf<K>, "kind" | "key" | "body"> }[FactKind];

export interface PublisherOptions {
  /** This node's ID. */
  readonly owner: string;
  /** Returns Unix time in milliseconds. */
  readonly now: () => number;
  /** Writes a batch to gossip. If the batch does not fit, writes nothing and throws a NetError. */
  readonly write: (values: readonly GossipedValue[]) => void;
}

/** Publishes this node's facts. Repeating an unchanged statement causes no write and keeps its timestamp. */
export class Publisher {
  /** Joins the local reports into one record for each workload. */
  readonly workloads: LocalWorkloads;
  /** Merges task reports from multiple sources. */
  readonly tasks: TaskReports;
  readonly #options: PublisherOptions;
  readonly #statements = new KeyedValues<Fact>(factName);
  readonly #pending = new Map<string, EncodedFact | undefined>();
  /** The facts that are being written, by their bytes. */
  #inFlight: ReadonlyMap<Uint8Array, Fact> = new Map();
  #version = 0;
  #problem: NetError | undefined;

  constructor(options: PublisherOptions) {
    this.#options = options;
    const keyOf = (id: string): string => qualifyId(id, options.owner);
    this.workloads = new LocalWorkloads({
      put: (id, body) => this.put({ kind: "workload", key: keyOf(id), body }),
      check: (body) => void this.check("workload", body),
      // An inherited record has no statement.
      remove: (id) => this.#erase(factName({ kind: "workload", key: keyOf(id) })),
    });
    this.tasks = new TaskReports(this.workloads);
  }

  /** This node's ID. */
  get owner(): string {
    return this.#options.owner;
  }

  /**
   * Queues a statement for the next `flush`, replacing any statement with the same kind and key. If the new statement
   * is invalid, withdraws the previous statement and throws a NetError `invalid`.
   */
  put(statement: Statement): void {
    const name = factName(statement);
    const before = this.#statements.get(name);
    if (before !== undefined && equalData(before.body, statement.body)) return;
    const { owner, now } = this.#options;
    try {
      const { fact, bytes } = canonicalizeFact({
        owner,
        version: ++this.#version,
        observedAt: now(),
        ...statement,
      } as Fact);
      if (before !== undefined && equalData(before.body, fact.body)) return;
      // Share the caller's body object to save memory.
      const isCanonical = equalData(fact.body, statement.body);
      const shared = isCanonical ? ({ ...fact, body: statement.body } as Fact) : fact;
      this.#statements.set(name, shared);
      this.#pending.set(name, { fact: shared, bytes });
    } catch (error) {
      this.remove(statement);
      throw error;
    }
  }

  /**
   * Publishes a fact immediately. The kind's `keyOf` function computes the key. If the body is invalid, throws a
   * NetError `invalid` and, unlike `put`, keeps the previous fact. For many facts, use `put` and `flush`.
   */
  publish<K extends FactKind>(kind: K, body: FactOf<K>["body"]): void {
    this.put(this.check(kind, body));
    this.flush();
  }

  /** Returns the statement that {@link publish} would make, or throws its error. */
  check<K extends FactKind>(kind: K, body: FactOf<K>["body"]): Statement {
    const { owner, now } = this.#options;
    const statement = { kind, key: KIND_BY_NAME[kind].keyOf(body, owner), body } as Statement;
    canonicalizeFact({ owner, version: this.#version + 1, observedAt: now(), ...statement });
    return statement;
  }

  /** Withdraws a fact immediately. For facts left by a previous run, see `NodeFacts.withdrawStale`. */
  withdraw(kind: FactKind, key: string): void {
    this.remove({ kind, key });
    this.flush();
  }

  /** Number of statements. */
  get size(): number {
    return this.#statements.size;
  }

  /** Returns true if a statement exists under this `factName`. */
  hasStatement(name: string): boolean {
    return this.#statements.has(name);
  }

  /** During `flush`, returns the fact encoded in this exact buffer, so the local view need not decode a second copy. */
  factForBytes(bytes: Uint8Array): Fact | undefined {
    return this.#inFlight.get(bytes);
  }

  /** Queues the withdrawal of a statement. */
  remove(statement: Pick<Statement, "kind" | "key">): void {
    const name = factName(statement);
    if (this.#statements.has(name)) this.#erase(name);
  }

  #erase(name: string): void {
    this.#statements.delete(name);
    this.#pending.set(name, undefined);
  }

  /** Number of queued writes, including any that gossip rejected. */
  get waiting(): number {
    return this.#pending.size;
  }

  /** The error that prevented the last `flush` from completing, if any. */
  get problem(): NetError | undefined {
    return this.#problem;
  }

  /** Publishes queued writes in batches, starting with withdrawals to free space. Rejected writes stay queued. */
  flush(): void {
    this.#problem = undefined;
    if (this.#pending.size === 0) return;
    const withdrawals = [...this.#pending].filter(([, encoded]) => encoded === undefined);
    const updates =
      withdrawals.length === this.#pending.size
        ? []
        : [...this.#pending].filter(([, encoded]) => encoded !== undefined);
    const all = withdrawals.length === 0 ? updates : [...withdrawals, ...updates];
    let size = MAX_BATCH_SIZE;
    for (let at = 0; at < all.length;) {
      const batch = all.slice(at, at + size);
      const refusal = this.#write(batch);
      if (refusal === undefined) {
        at += batch.length;
        size = Math.min(MAX_BATCH_SIZE, size * 2);
      } else {
        this.#problem = refusal;
        // Halve the batch to publish as much as fits. If a single write is rejected, skip that write. If this node has
        // reached its gossip size limit, stop instead.
        if (batch.length === 1 && refusal.code === "exhausted") return;
        if (batch.length === 1) at += 1;
        size = Math.max(1, Math.floor(batch.length / 2));
      }
    }
  }

  #write(batch: readonly (readonly [string, EncodedFact | undefined])[]): NetError | undefined {
    this.#inFlight = new Map(
      batch.flatMap(([, encoded]) => (encoded === undefined ? [] : [[encoded.bytes, encoded.fact]])),
    );
    try {
      this.#options.write(batch.map(([key, encoded]) => ({ key, value: encoded?.bytes })));
      for (const [key, encoded] of batch) if (this.#pending.get(key) === encoded) this.#pending.delete(key);
      return undefined;
    } catch (error) {
      return wrapError(error, "internal", "publish facts");
    } finally {
      this.#inFlight = new Map();
    }
  }
}
