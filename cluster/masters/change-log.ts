import { gunzipSync, gzipSync } from "node:zlib";
import * as v from "valibot";
import { upgradeRecords } from "../../history/migrations/records.ts";
import { messageOf } from "../../lib/error.ts";
import { validate } from "../../lib/formats/schema.ts";
import type { EntryWrite, TermLog } from "../allocation/store.ts";
import { parseStored, STORED_FORMAT, unreadableDataError } from "../allocation/stored.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { identityKind } from "../definition/kinds/identity.ts";
import { type DefinitionRecord, encodeRecord, isCovered, recordSchema, supersedes } from "../definition/record.ts";

const MAX_DECODED_BYTES = 16 << 20;

/** Encodes the records of one change as gzipped JSON. */
export function encodeLogEntry(records: readonly DefinitionRecord[]): Uint8Array {
  return gzipSync(JSON.stringify({ format: STORED_FORMAT, records }));
}

/** Throws a NetError `invalid`, or `unsupported` for a newer format. */
export function decodeLogEntry(data: Uint8Array, source: string): DefinitionRecord[] {
  let json: Uint8Array;
  try {
    json = gunzipSync(data, { maxOutputLength: MAX_DECODED_BYTES });
  } catch (error) {
    throw unreadableDataError(source, messageOf(error));
  }
  const { records } = parseStored(json, source);
  return validate(v.array(recordSchema), records, (reason) => unreadableDataError(source, reason));
}

/**
 * The operators' changes in the engine, for one leadership term. Each change is one numbered entry, so it is atomic. A
 * record leaves its entry when a later one supersedes it, so the log is never larger than the cluster definition. The
 * first call reads the log.
 */
export class ChangeLog {
  readonly #log: TermLog;
  readonly #definition: ClusterDefinition;
  /** The current records of each entry, by record ID. */
  readonly #entries = new Map<number, Map<string, DefinitionRecord>>();
  readonly #entryOfRecord = new Map<string, number>();
  /** The entries whose stored copies still have superseded records. */
  readonly #outdated = new Set<number>();
  #last = 0;
  #isLoaded = false;
  /** After a failed write, the index no longer matches the engine. The term has ended too. */
  #failure: unknown;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(log: TermLog, definition: ClusterDefinition) {
    this.#log = log;
    this.#definition = definition;
  }

  /** Resolves once the engine has confirmed that this node still leads, and so has every stored change. */
  verify(): Promise<void> {
    return this.#enqueue(() => this.#log.write([]));
  }

  /** Stores and merges a change, or resolves to false if it is outdated. A repeated call is harmless. */
  append(records: readonly DefinitionRecord[]): Promise<boolean> {
    return this.#enqueue(async () => {
      const isRepeated = records.map(encodeRecord).every(({ id, record }) => Bun.deepEquals(this.#find(id), record));
      if (isRepeated) return true;
      if (!records.every((record) => this.#replacesAllChanges(record))) return false;
      const number = this.#last + 1;
      this.#index(number, records);
      this.#outdated.delete(number);
      const cleanups = [...this.#outdated].map((each) => this.#compact(each));
      this.#outdated.clear();
      await this.#log
        .write([{ name: String(number), data: this.#encode(records) }, ...cleanups])
        .catch((error: unknown) => {
          this.#failure = error;
          throw error;
        });
      this.#definition.merge(records);
      return true;
    });
  }

  #replacesAllChanges({ kind, key, changes }: DefinitionRecord): boolean {
    const known = this.#definition.record({ name: kind }, key)?.changes ?? [];
    if (changes === undefined || Bun.deepEquals(changes, known)) return true;
    return known.every((change) => isCovered(change, changes)) && !changes.some((change) => isCovered(change, known));
  }

  #encode(records: readonly DefinitionRecord[]): Uint8Array {
    return encodeLogEntry(this.#definition.converter?.toLogEntry(records) ?? records);
  }

  #find(id: string): DefinitionRecord | undefined {
    return this.#entries.get(this.#entryOfRecord.get(id) ?? 0)?.get(id);
  }

  #index(number: number, records: readonly DefinitionRecord[]): void {
    const entry = this.#entries.getOrInsert(number, new Map());
    this.#last = Math.max(this.#last, number);
    for (const encoded of records.map(encodeRecord)) {
      const [previous, holder] = [this.#find(encoded.id), this.#entryOfRecord.get(encoded.id) ?? 0];
      if (previous !== undefined) {
        const isNewer = supersedes(encoded, encodeRecord(previous));
        this.#outdated.add(isNewer ? holder : number);
        if (!isNewer) continue;
        this.#entries.get(holder)?.delete(encoded.id);
      }
      entry.set(encoded.id, encoded.record);
      this.#entryOfRecord.set(encoded.id, number);
    }
  }

  #compact(number: number): EntryWrite {
    const records = [...(this.#entries.get(number)?.values() ?? [])];
    if (records.length === 0) this.#entries.delete(number);
    return { name: String(number), data: records.length === 0 ? undefined : this.#encode(records) };
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(async () => {
      if (this.#failure !== undefined) throw this.#failure;
      if (!this.#isLoaded) await this.#load();
      return work();
    });
    this.#queue = result.catch(() => undefined);
    return result;
  }

  /** Merges the log into the definition, which may lack changes that only failed nodes had received. */
  async #load(): Promise<void> {
    const entries = [...(await this.#log.read())].map(([name, data]) => {
      const source = `the stored change ${JSON.stringify(name.slice(0, 40))}`;
      if (!/^[1-9]\d{0,14}$/.test(name)) throw unreadableDataError(source, "the name is not a number");
      return { number: Number(name), records: decodeLogEntry(data, source) };
    });
    // Write access to the engine must not suffice to admit a node.
    const admitted = entries.flatMap(({ records }) => records).filter(({ kind }) => kind !== identityKind.name);
    this.#definition.merge(upgradeRecords(admitted, this.#definition));
    for (const { number, records } of entries) this.#index(number, upgradeRecords(records));
    this.#isLoaded = true;
  }
}
