import { type Entries, TABLE_NAMES, type Table, type TableName, UPDATES_PER_BATCH, type Update } from "./tables.ts";

/**
 * With a single batch in flight, the agent, the broker and the DNS process would wait for each other in turn, and the
 * records would fall behind a large load. A starting container waits for this many batches at most.
 */
export const MAX_BATCHES_IN_FLIGHT = 4;

/**
 * Sends the agent's tables to the DNS process in batches. The feed remembers only the keys that have changed, so a slow
 * receiver cannot make it grow beyond the size of the tables.
 */
export class Feed {
  readonly #tables = new Map<TableName, Table<Entries[TableName]>>();
  #session: Session | undefined;

  /** True while more changes are unconfirmed than fit in one batch. */
  get hasBacklog(): boolean {
    return this.#session?.hasBacklog === true;
  }

  /** Replaces the source of a table, or empties the table if `table` is undefined. */
  provide<T extends TableName>(name: T, table: Table<Entries[T]> | undefined): void {
    this.#markAll(name);
    if (table === undefined) this.#tables.delete(name);
    else this.#tables.set(name, table);
    this.#markAll(name);
  }

  /** Schedules the entry's current value for transmission, unless its table has no source yet. */
  mark(table: TableName, key: string): void {
    if (this.#tables.has(table)) this.#session?.mark(table, key);
  }

  /** Sends all entries, and then each change, until `send` rejects or this method is called again. */
  start(send: (updates: readonly Update[]) => Promise<unknown>): void {
    this.stop();
    this.#session = new Session(this.#tables, send);
    for (const name of TABLE_NAMES) this.#markAll(name);
  }

  stop(): void {
    this.#session?.end();
  }

  /** Resolves once the receiver has applied all changes of these tables, or once the feed has stopped. */
  flush(tables: readonly TableName[] = TABLE_NAMES): Promise<void> {
    return this.#session?.flush(tables) ?? Promise.resolve();
  }

  #markAll(name: TableName): void {
    for (const key of this.#tables.get(name)?.keys() ?? []) this.mark(name, key);
  }
}

/** The transmission to one receiver. */
class Session {
  readonly #tables: ReadonlyMap<TableName, Table<Entries[TableName]>>;
  readonly #send: (updates: readonly Update[]) => Promise<unknown>;
  readonly #changed = new Map(TABLE_NAMES.map((name) => [name, new Set<string>()]));
  readonly #flushes = new Map<() => void, readonly TableName[]>();
  readonly #inFlight = new Set<readonly Update[]>();
  #isScheduled = false;
  #hasEnded = false;

  constructor(
    tables: ReadonlyMap<TableName, Table<Entries[TableName]>>,
    send: (updates: readonly Update[]) => Promise<unknown>,
  ) {
    this.#tables = tables;
    this.#send = send;
  }

  get hasBacklog(): boolean {
    return this.#inFlight.values().reduce((sum, { length }) => sum + length, this.#waiting) > UPDATES_PER_BATCH;
  }

  mark(table: TableName, key: string): void {
    if (this.#hasEnded) return;
    this.#changed.get(table)?.add(key);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    // The caller's other changes join the same batch.
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#sendChanges();
    });
  }

  flush(tables: readonly TableName[]): Promise<void> {
    return new Promise((resolve) => (this.#isApplied(tables) ? resolve() : this.#flushes.set(resolve, tables)));
  }

  end(): void {
    this.#hasEnded = true;
    this.#changed.clear();
    this.#inFlight.clear();
    this.#resolveFlushes();
  }

  get #waiting(): number {
    return this.#changed.values().reduce((sum, { size }) => sum + size, 0);
  }

  /** Only full batches follow an unconfirmed one, so that repeated changes of a key are sent once. */
  #sendChanges(): void {
    const inFlight = this.#inFlight;
    while (inFlight.size < MAX_BATCHES_IN_FLIGHT && this.#waiting >= (inFlight.size === 0 ? 1 : UPDATES_PER_BATCH))
      void this.#sendBatch();
  }

  async #sendBatch(): Promise<void> {
    try {
      const batch = this.#takeBatch();
      this.#inFlight.add(batch);
      await this.#send(batch);
      this.#inFlight.delete(batch);
    } catch {
      this.end();
    }
    this.#resolveFlushes();
    this.#sendChanges();
  }

  #takeBatch(): Update[] {
    const batch: Update[] = [];
    for (const [table, keys] of this.#changed) {
      for (const key of keys) {
        if (batch.length === UPDATES_PER_BATCH) return batch;
        keys.delete(key);
        batch.push({ table, key, entry: this.#tables.get(table)?.get(key) });
      }
    }
    return batch;
  }

  #isApplied(tables: readonly TableName[]): boolean {
    if (tables.some((table) => this.#changed.get(table)?.size)) return false;
    return !this.#inFlight.values().some((batch) => batch.some(({ table }) => tables.includes(table)));
  }

  #resolveFlushes(): void {
    for (const [resolve, tables] of this.#flushes) {
      if (!this.#isApplied(tables)) continue;
      this.#flushes.delete(resolve);
      resolve();
    }
  }
}
