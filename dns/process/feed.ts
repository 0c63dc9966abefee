import { type Entries, TABLE_NAMES, type Table, type TableName, UPDATES_PER_BATCH, type Update } from "./tables.ts";

/**
 * Sends the agent's tables to the DNS process, one batch at a time. The feed remembers only the keys that have changed,
 * so a slow receiver cannot make it grow beyond the size of the tables.
 */
export class Feed {
  readonly #tables = new Map<TableName, Table<Entries[TableName]>>();
  #session: Session | undefined;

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
  #state: "idle" | "sending" | "ended" = "idle";

  constructor(
    tables: ReadonlyMap<TableName, Table<Entries[TableName]>>,
    send: (updates: readonly Update[]) => Promise<unknown>,
  ) {
    this.#tables = tables;
    this.#send = send;
  }

  mark(table: TableName, key: string): void {
    if (this.#state === "ended") return;
    this.#changed.get(table)?.add(key);
    if (this.#state === "sending") return;
    this.#state = "sending";
    // The caller's other changes join the same batch.
    queueMicrotask(() => this.#sendChanges().catch(() => this.end()));
  }

  flush(tables: readonly TableName[]): Promise<void> {
    return new Promise((resolve) => (this.#state === "sending" ? this.#flushes.set(resolve, tables) : resolve()));
  }

  end(): void {
    this.#state = "ended";
    this.#changed.clear();
    this.#resolveFlushes();
  }

  async #sendChanges(): Promise<void> {
    for (let batch = this.#takeBatch(); batch.length > 0; batch = this.#takeBatch()) {
      await this.#send(batch);
      this.#resolveFlushes();
    }
    if (this.#state === "sending") this.#state = "idle";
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

  #resolveFlushes(): void {
    for (const [resolve, tables] of this.#flushes) {
      if (tables.some((table) => this.#changed.get(table)?.size)) continue;
      this.#flushes.delete(resolve);
      resolve();
    }
  }
}
