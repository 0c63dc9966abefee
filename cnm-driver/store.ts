import { hasErrno, messageOf, NetError } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { replaceDurably } from "../lib/storage/durable.ts";
import { writeIfPossible } from "../lib/storage/errors.ts";
import type { Files } from "../lib/storage/files.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

const VERSION = 1;
/** Maximum record size in bytes. */
const RECORD_LIMIT = 1 << 20;
const ID = /^[0-9a-f]{64}$/;
const TEMPORARY_FILE = /^(?:(?:network|endpoint)-[0-9a-f]{64}|addresses-[\w.-]+)\.json\.(?:\d+\.tmp|part)$/;
const decoder = new TextDecoder();

/**
 * Stores networks and endpoints by Docker ID, in memory and on disk. Each record is an atomically replaced file with a
 * version and checksum. Only network records must survive power loss, because a power loss ends all containers and
 * their endpoints. Corrupt files are logged and moved to `<file>.damaged`. Only one process may use the directory at a
 * time.
 */
export class DockerStore {
  readonly #files: Files;
  readonly #directory: string;
  readonly #log: Log;
  readonly #networks: Map<string, NetworkRecord>;
  readonly #endpoints: Map<string, EndpointRecord>;
  /** Serializes network writes, because Docker retries slow calls. */
  #writing: Promise<void> = Promise.resolve();

  /** Loads all records from `directory`, creating it if necessary. */
  constructor(files: Files, directory: string, log: Log) {
    this.#files = files;
    this.#directory = directory;
    this.#log = log;
    const names = files.list(directory);
    writeIfPossible(() => {
      files.makeDirectory(directory, 0o700);
      // Remove temporary files left by an interrupted write.
      for (const name of names) if (TEMPORARY_FILE.test(name)) files.remove(`${directory}/${name}`);
    });
    this.#networks = this.#load<NetworkRecord>("network", names);
    this.#endpoints = this.#load<EndpointRecord>("endpoint", names);
  }

  network(id: string): NetworkRecord | undefined {
    return this.#networks.get(id);
  }

  networks(): readonly NetworkRecord[] {
    return [...this.#networks.values()];
  }

  /** The record is visible to concurrent calls immediately and is durable when the promise resolves. */
  async putNetwork(record: NetworkRecord): Promise<void> {
    this.#networks.set(record.id, record);
    const path = this.#path("network", record.id);
    const written = this.#writing.then(() => {
      this.#files.makeDirectory(this.#directory, 0o700);
      return replaceDurably(this.#files, path, encodeRecord(record));
    });
    this.#writing = written.catch(() => undefined);
    await written;
  }

  removeNetwork(id: string): void {
    this.#networks.delete(id);
    this.#files.remove(this.#path("network", id));
  }

  endpoint(id: string): EndpointRecord | undefined {
    return this.#endpoints.get(id);
  }

  endpoints(network?: string): readonly EndpointRecord[] {
    const all = [...this.#endpoints.values()];
    return network === undefined ? all : all.filter((endpoint) => endpoint.network === network);
  }

  /** Returns the endpoints of all networks on an overlay. */
  overlayEndpoints(overlay: string): readonly EndpointRecord[] {
    return this.endpoints().filter(({ network }) => this.#networks.get(network)?.overlay === overlay);
  }

  putEndpoint(record: EndpointRecord): void {
    const write = (): void => this.#files.replace(this.#path("endpoint", record.id), encodeRecord(record));
    try {
      write();
    } catch (error) {
      if (!hasErrno(error, "ENOENT")) throw error;
      this.#files.makeDirectory(this.#directory, 0o700);
      write();
    }
    this.#endpoints.set(record.id, record);
  }

  removeEndpoint(id: string): void {
    this.#endpoints.delete(id);
    this.#files.remove(this.#path("endpoint", id));
  }

  #path(kind: string, id: string): string {
    return `${this.#directory}/${kind}-${id}.json`;
  }

  #load<T extends { readonly id: string }>(kind: string, names: readonly string[]): Map<string, T> {
    const records = new Map<string, T>();
    for (const name of names) {
      const id = name.slice(kind.length + 1, -".json".length);
      if (name !== `${kind}-${id}.json` || !ID.test(id)) continue;
      const record = this.#read<T>(name, id);
      if (record !== undefined) records.set(id, record);
    }
    return records;
  }

  #read<T extends { readonly id: string }>(name: string, id: string): T | undefined {
    const path = `${this.#directory}/${name}`;
    const bytes = this.#files.read(path, RECORD_LIMIT);
    if (bytes === undefined) return undefined;
    if (bytes.length === 0) {
      // Power was lost before the endpoint record reached the disk.
      writeIfPossible(() => this.#files.remove(path));
      return undefined;
    }
    try {
      return decode<T>(decoder.decode(bytes), path, id);
    } catch (error) {
      this.#log.error("Docker record put aside", { path, problem: messageOf(error) });
      writeIfPossible(() => {
        this.#files.replace(`${path}.damaged`, bytes);
        this.#files.remove(path);
      });
      return undefined;
    }
  }
}

/** Reads the network records without changing the directory, which a running agent may be using. */
export function readNetworkRecords(files: Files, directory: string): NetworkRecord[] {
  return files.list(directory).flatMap((name) => {
    const [, id] = /^network-(\w+)\.json$/.exec(name) ?? [];
    const bytes = id === undefined ? undefined : files.read(`${directory}/${name}`, RECORD_LIMIT);
    if (id === undefined || bytes === undefined) return [];
    return decode<NetworkRecord>(decoder.decode(bytes), `${directory}/${name}`, id);
  });
}

function encodeRecord(content: object): string {
  return `${JSON.stringify({ version: VERSION, sha256: checksum(content), content })}\n`;
}

/** A valid checksum shows that this driver wrote the record, so its schema is not validated. */
function decode<T extends { readonly id: string }>(json: string, path: string, id: string): T {
  const readError = (reason: string) => new NetError("io", { tried: `read ${path}`, reason });
  const envelope = JSON.parse(json) as { version?: unknown; sha256?: unknown; content?: T } | null;
  const content = envelope?.content;
  if (envelope?.version !== VERSION)
    throw readError(`the record has format version ${JSON.stringify(envelope?.version)}, expected ${VERSION}`);
  if (content === undefined || envelope.sha256 !== checksum(content)) throw readError("the checksum does not match");
  if (content.id !== id) throw readError(`the record's ID (${content.id}) does not match the file name`);
  return content;
}

function checksum(content: object): string {
  return Bun.CryptoHasher.hash("sha256", JSON.stringify(content), "hex");
}
