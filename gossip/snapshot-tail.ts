import { tryOr } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { hasValue, type LogEntry, writeValue } from "./log-entry.ts";
import type { Delta } from "./owner-log.ts";
import type { Replica } from "./replica.ts";
import { WIRE } from "./settings.ts";
import type { NodeState, SavedLog } from "./state.ts";
import { Reader, Writer } from "./wire.ts";

// File layout: records that consist of a CRC-32 and a length-prefixed delta.

/** Holds about 2,000 tasks. Further writes wait for the next snapshot. */
const MAX_BYTES = 1 << 20;
/** A delta includes its first entry even if that exceeds the limit. */
const MAX_FILE = 2 * MAX_BYTES + WIRE.value;

type TailRecord = Omit<Delta, "latest" | "floor">;

export function tailPath(snapshotPath: string): string {
  return `${snapshotPath}.tail`;
}

/**
 * Saves a node's own writes since its last snapshot, before peers receive them. The facts that a restarted node loads
 * replace the copies of its peers. After a crash, an outdated snapshot would therefore withdraw running tasks, and
 * policies would reset their connections. The file is not flushed, because a power failure also ends the tasks.
 */
export class SnapshotTail {
  readonly #files: Files;
  readonly #path: string;
  readonly #self: string;
  readonly #replica: Pick<Replica, "delta" | "shown">;
  /** The end of the saved log, and the size of the file. Undefined while the file cannot be extended. */
  #end: { readonly generation: number; readonly version: number; readonly bytes: number } | undefined;

  constructor(files: Files, snapshotPath: string, self: string, replica: Pick<Replica, "delta" | "shown">) {
    this.#files = files;
    this.#path = tailPath(snapshotPath);
    this.#self = self;
    this.#replica = replica;
  }

  /** Call this after `saved` has become the snapshot. */
  restart(saved: NodeState): void {
    const log = saved.logs.find(({ owner }) => owner === this.#self);
    this.#end = log && { generation: log.generation, version: log.version, bytes: 0 };
    this.extend();
    if (!this.#end?.bytes) this.#files.remove(this.#path);
  }

  /**
   * Appends the writes since the last call, and returns true if the file has all of them. Does not throw, because the
   * next snapshot reports a failing disk.
   */
  extend(): boolean {
    const [end, owner] = [this.#end, this.#self];
    if (end?.generation !== this.#replica.shown(owner).generation || end.bytes >= MAX_BYTES) return false;
    const delta = this.#replica.delta({ ...end, owner, base: 0 }, MAX_BYTES - end.bytes);
    if (delta === undefined) return true;
    const record = encodeRecord(delta);
    this.#end = tryOr(() => {
      if (end.bytes === 0) this.#files.replace(this.#path, record);
      else this.#files.append(this.#path, record);
      return { ...end, version: delta.to, bytes: end.bytes + record.length };
    }, undefined);
    return this.#end?.version === delta.latest;
  }
}

/** Adds the writes that continue the snapshot. Ignores a damaged record and all later ones. */
export function replayTail(files: Files, snapshotPath: string, state: NodeState): NodeState {
  const records = decodeRecords(tryOr(() => files.read(tailPath(snapshotPath), MAX_FILE), undefined));
  return { ...state, logs: state.logs.map((log) => (log.owner === records[0]?.owner ? replay(log, records) : log)) };
}

function replay(log: SavedLog, records: readonly TailRecord[]): SavedLog {
  const entries = new Map(log.entries.map((entry) => [entry.key, entry]));
  let { version } = log;
  for (const record of records) {
    if (record.generation !== log.generation || record.from > version) break;
    for (const entry of record.entries.filter((each) => each.version > version)) {
      // The deletion keeps the entries in version order.
      entries.delete(entry.key);
      if (hasValue(entry)) entries.set(entry.key, entry);
    }
    version = Math.max(version, record.to);
  }
  return { ...log, version, entries: [...entries.values()] };
}

function encodeRecord({ owner, generation, from, to, entries }: TailRecord): Uint8Array {
  const [content, record] = [new Writer(), new Writer()];
  content.text(owner);
  for (const number of [generation, from, to, entries.length]) content.varint(number);
  for (const entry of entries) {
    content.text(entry.key);
    content.varint(entry.version);
    content.byte(Number(hasValue(entry)));
    if (hasValue(entry)) writeValue(content, entry);
  }
  record.word(Bun.hash.crc32(content.finish()));
  record.bytes(content.finish());
  return record.finish();
}

function decodeRecords(bytes: Uint8Array = new Uint8Array()): TailRecord[] {
  const input = new Reader(bytes, "snapshot tail");
  const records: TailRecord[] = [];
  while (!input.atEnd) {
    const record = tryOr(() => decodeRecord(input), undefined);
    if (record === undefined) break;
    records.push(record);
  }
  return records;
}

function decodeRecord(file: Reader): TailRecord | undefined {
  const [checksum, content] = [file.word(), file.bytes(MAX_FILE)];
  if (checksum !== Bun.hash.crc32(content)) return undefined;
  const input = new Reader(content, "snapshot tail");
  const head = { owner: input.text(WIRE.name), generation: input.varint(), from: input.varint(), to: input.varint() };
  return { ...head, entries: input.list(MAX_FILE, decodeEntry) };
}

function decodeEntry(input: Reader): LogEntry {
  const [key, version] = [input.text(WIRE.key), input.varint()];
  return { key, version, value: input.byte() === 0 ? undefined : input.bytes(WIRE.value) };
}
