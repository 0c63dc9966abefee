import { NetError } from "../../lib/error.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { FileLock, Files } from "../../lib/storage/files.ts";
import { fileSignature } from "../../lib/storage/files.ts";
import type { Change } from "./registry.ts";
import type { LeaderStore, Term } from "./store.ts";
import {
  parseStored,
  readNetwork,
  readRecord,
  STORED_FORMAT,
  type StoredState,
  serializeNetwork,
  serializeRecord,
  unreadableDataError,
  withChanges,
} from "./stored.ts";

/** 65,536 nodes with a few overlays take about 30 MB. */
const MAX_FILE = 64 << 20;
const EMPTY: StoredState = { network: undefined, records: [] };

/**
 * Creates a single-master store. The process that holds the lock file is the leader. Each commit replaces the file
 * atomically and syncs it to disk, so published allocations survive a crash or power loss.
 * The first line is `{"format": 1, "checksum": …}`. The checksum covers the second line, which holds the state and an
 * epoch that increases with each term.
 */
export function createFileStore(files: Files, path: string): LeaderStore {
  return {
    async lead(signal, _onWaiting, above = () => 0) {
      signal.throwIfAborted();
      const slash = path.lastIndexOf("/");
      // The lock file needs the directory.
      if (slash > 0) files.makeDirectory(path.slice(0, slash), 0o700);
      const lock = takeLock(files, path);
      try {
        const term = new FileTerm(files, path, lock, above());
        await term.begin();
        return term;
      } catch (error) {
        lock.release();
        throw error;
      }
    },
  };
}

/** Returns the epoch of the last term that used the file, or 0 for a new store. Throws if the file is unreadable. */
export function readStoredEpoch(files: Files, path: string): number {
  return readContent(files, path).epoch;
}

interface Content {
  readonly epoch: number;
  readonly state: StoredState;
}

class FileTerm implements Term {
  readonly epoch: number;
  readonly stored: StoredState;
  readonly #ending = Promise.withResolvers<NetError>();
  readonly lost = this.#ending.promise;
  readonly #files: Files;
  readonly #path: string;
  readonly #lock: FileLock;
  #state: StoredState;
  /** The pending write. Hold the lock until it finishes, or it could overwrite the next leader's data. */
  #writing: Promise<void> = Promise.resolve();
  /** File metadata after the last write, used to detect replacement. */
  #signature = "";
  #hasEnded = false;

  constructor(files: Files, path: string, lock: FileLock, above: number) {
    this.#files = files;
    this.#path = path;
    this.#lock = lock;
    const before = readContent(files, path);
    this.stored = before.state;
    this.epoch = Math.max(before.epoch, above) + 1;
    this.#state = before.state;
  }

  /** Persists this term's epoch. */
  begin(): Promise<void> {
    return this.#write(this.#state);
  }

  async commit(changes: readonly Change[]): Promise<void> {
    try {
      if (this.#hasEnded) throw termEndedError(this.#path, "this leadership term has ended");
      if (fileSignature(this.#files.stat(this.#path)) !== this.#signature) {
        throw termEndedError(this.#path, "another process has replaced the file");
      }
      const next = withChanges(this.#state, changes);
      await this.#write(next);
      this.#state = next;
    } catch (error) {
      void this.#end(error instanceof NetError ? error : termEndedError(this.#path, String(error)));
      throw error;
    }
  }

  async resign(): Promise<void> {
    await this.#end(termEndedError(this.#path, "the leader resigned"));
  }

  async #write(state: StoredState): Promise<void> {
    const written = replaceDurably(this.#files, this.#path, serializeContent({ epoch: this.epoch, state }));
    this.#writing = written.catch(() => undefined);
    await written;
    this.#signature = fileSignature(this.#files.stat(this.#path));
  }

  async #end(reason: NetError): Promise<void> {
    this.#hasEnded = true;
    this.#ending.resolve(reason);
    await this.#writing;
    this.#lock.release();
  }
}

function takeLock(files: Files, path: string): FileLock {
  try {
    return files.lock(`${path}.lock`, 0);
  } catch (error) {
    if (!(error instanceof NetError) || error.code !== "busy") throw error;
    throw new NetError("busy", {
      tried: `lock the allocation store ${path}`,
      reason: "another process holds the lock",
      remedy: "run only one process per store; this process takes over when the other exits",
      cause: error,
    });
  }
}

function serializeContent({ epoch, state }: Content): string {
  const body = JSON.stringify({
    epoch,
    ...(state.network && { network: serializeNetwork(state.network) }),
    nodes: state.records.map(serializeRecord),
  });
  return `${JSON.stringify({ format: STORED_FORMAT, checksum: checksum(body) })}\n${body}\n`;
}

/**
 * Reads the store file. A missing file counts as an empty store. An empty or damaged file is an error, because the file
 * may have held allocations.
 */
function readContent(files: Files, path: string): Content {
  const bytes = files.read(path, MAX_FILE);
  if (bytes === undefined) return { epoch: 0, state: EMPTY };
  const newline = bytes.indexOf(10);
  if (newline < 0) throw unreadableDataError(path, "the file is truncated within its first line");
  const header = parseStored(bytes.subarray(0, newline), path);
  const body = new TextDecoder().decode(bytes.subarray(newline + 1)).trimEnd();
  if (header["checksum"] !== checksum(body)) throw unreadableDataError(path, "the checksum does not match the content");
  const { epoch, network, nodes } = JSON.parse(body);
  if (!Number.isSafeInteger(epoch) || epoch < 1 || !Array.isArray(nodes))
    throw unreadableDataError(path, "the epoch or the node list is missing or invalid");
  const state = { network: network === undefined ? undefined : readNetwork(network), records: nodes.map(readRecord) };
  return { epoch, state };
}

function termEndedError(path: string, reason: string): NetError {
  const remedy = "wait for the next leadership term, which reloads the store";
  return new NetError("conflict", { tried: `store allocations in ${path}`, reason, remedy });
}

/** Returns the CRC-32 (ISO 3309) of UTF-8 text as eight hex digits. Detects corruption, but not tampering. */
function checksum(text: string): string {
  return Bun.hash.crc32(text).toString(16).padStart(8, "0");
}
