import { createHash } from "node:crypto";
import { NetError } from "../lib/error.ts";
import { equalBytes } from "../lib/formats/bytes.ts";
import { replaceDurably } from "../lib/storage/durable.ts";
import type { Files } from "../lib/storage/files.ts";
import { type LogEntry, writeValue } from "./log-entry.ts";
import { type MemberRecord, memberRecord } from "./member.ts";
import { WIRE } from "./settings.ts";
import type { NodeState, SavedLog } from "./state.ts";
import { Reader, Writer } from "./wire.ts";

// File layout: "dcos-net facts ", format number, SHA-256 of the content, content.

// Part of the file format: changing this text makes existing snapshots unreadable.
const MAGIC = new TextEncoder().encode("dcos-net facts ");
const HASH_BYTES = 32;
const HEAD_BYTES = MAGIC.length + 1 + HASH_BYTES;
const MAX_FILE = 512 * 1024 * 1024;
const MAX_COUNT = 1_000_000;
const CHUNK_BYTES = 128 * 1024;
const FORMAT = 2;

type ReadContent = (input: Reader) => NodeState;

/** Parsers by format number. Format 1 has no member list; nodes relied on their configured seeds. */
const FORMATS: ReadonlyMap<number, ReadContent> = new Map([
  [1, (input) => getState(input, false)],
  [FORMAT, (input) => getState(input, true)],
]);

export function encodeSnapshot(state: NodeState): Uint8Array {
  const content = Buffer.concat(Array.from(encodeChunks(state), (chunk) => chunk.slice()));
  return Buffer.concat([encodeHeader(createHash("sha256").update(content).digest()), content]);
}

/** Parses a snapshot. Throws a NetError: `unsupported` for a newer format, or `invalid` for a corrupt file. */
export function decodeSnapshot(bytes: Uint8Array, path: string): NodeState {
  if (bytes.length < HEAD_BYTES || !equalBytes(bytes.subarray(0, MAGIC.length), MAGIC)) {
    throw corruptSnapshotError(path, "the file is not a fact snapshot");
  }
  const format = bytes[MAGIC.length] ?? 0;
  const read = FORMATS.get(format);
  if (read === undefined) throw unsupportedFormatError(path, format);
  const content = bytes.subarray(HEAD_BYTES);
  if (!equalBytes(createHash("sha256").update(content).digest(), bytes.subarray(MAGIC.length + 1, HEAD_BYTES))) {
    throw corruptSnapshotError(path, "checksum mismatch");
  }
  const input = new Reader(content, "fact snapshot");
  const state = read(input);
  if (!input.atEnd) throw corruptSnapshotError(path, "the file has trailing data");
  return state;
}

/** Writes the snapshot atomically. A crash or power failure leaves either the old or the new file. */
export function saveSnapshot(files: Files, path: string, state: NodeState): Promise<void> {
  return replaceDurably(files, path, encodeSnapshot(state));
}

/**
 * Writes the snapshot atomically in steps of 1 to 2 ms, so that other work can run in between. The header is written
 * last, because it has the hash and the content may be too large to buffer. Await each yielded promise before
 * continuing. To abort, call `return`, which removes the temporary file.
 */
export function* saveSnapshotInSteps(
  files: Files,
  path: string,
  state: NodeState,
): Generator<Promise<void> | undefined, void> {
  const hash = createHash("sha256");
  const part = `${path}.part`;
  try {
    files.remove(part);
    files.create(part, new Uint8Array(HEAD_BYTES));
    for (const chunk of encodeChunks(state)) {
      hash.update(chunk);
      files.append(part, chunk);
      yield;
    }
    files.overwriteStart(part, encodeHeader(hash.digest()));
    // Flush first, or a power failure could persist the rename without the data.
    yield files.flush(part);
    files.rename(part, path);
  } finally {
    files.remove(part);
  }
}

/** Reads the snapshot, or returns undefined if it does not exist. See {@link decodeSnapshot} for errors. */
export function loadSnapshot(files: Files, path: string): NodeState | undefined {
  const bytes = files.read(path, MAX_FILE);
  return bytes === undefined ? undefined : decodeSnapshot(bytes, path);
}

function encodeHeader(hash: Uint8Array): Uint8Array {
  return Buffer.concat([MAGIC, Uint8Array.of(FORMAT), hash]);
}

/** Yields the content in chunks. Each chunk is valid only until the next iteration. */
function* encodeChunks({ savedAt, generation, members, logs }: NodeState): Generator<Uint8Array> {
  const out = new Writer(2 * CHUNK_BYTES);
  out.varint(savedAt);
  out.varint(generation);
  out.varint(members.length);
  for (const member of members) {
    out.text(member.name);
    out.text(member.address);
    out.varint(member.generation);
    out.varint(member.incarnation);
  }
  out.varint(logs.length);
  for (const { owner, generation: logGeneration, version, entries } of logs) {
    out.text(owner);
    out.varint(logGeneration);
    out.varint(version);
    out.varint(entries.length);
    for (const entry of entries) {
      out.text(entry.key);
      out.varint(entry.version);
      writeValue(out, entry);
      if (out.length < CHUNK_BYTES) continue;
      yield out.finish();
      out.clear();
    }
  }
  yield out.finish();
}

function getState(input: Reader, hasMembers: boolean): NodeState {
  const savedAt = input.varint();
  const generation = input.varint();
  const members = hasMembers ? input.list(MAX_COUNT, getMember) : [];
  return { savedAt, generation, members, logs: input.list(MAX_COUNT, getLog) };
}

function getMember(input: Reader): MemberRecord {
  const name = input.text(WIRE.name);
  const address = input.text(WIRE.address);
  return memberRecord(name, address, input.varint(), input.varint(), "alive");
}

function getLog(input: Reader): SavedLog {
  const owner = input.text(WIRE.name);
  const generation = input.varint();
  const version = input.varint();
  let last = 0;
  const entries = input.list(MAX_COUNT, (): LogEntry => {
    const key = input.text(WIRE.key);
    const at = input.varint();
    if (key === "" || at <= last || at > version) throw input.refusal("a fact is malformed");
    last = at;
    return { key, version: at, value: input.bytes(WIRE.value) };
  });
  return { owner, generation, version, entries };
}

function corruptSnapshotError(path: string, reason: string): NetError {
  const remedy = "move the file aside; the node will resync from its peers";
  return new NetError("invalid", { tried: `read the snapshot ${path}`, reason, remedy });
}

function unsupportedFormatError(path: string, format: number): NetError {
  return new NetError("unsupported", {
    tried: `read the snapshot ${path}`,
    reason: `the file has format ${format}; this release supports ${[...FORMATS.keys()].join(" and ")}`,
    remedy: "run the release that wrote the file, or move the file aside to resync from the other nodes",
  });
}
