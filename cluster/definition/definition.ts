import type { RecordConverter } from "../../history/previous-release/peers.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { validate, validateJson } from "../../lib/formats/schema.ts";
import type { Log } from "../../lib/log.ts";
import { Subscribers } from "../../lib/scheduling/subscribers.ts";
import { outdatedError } from "../membership/protocol.ts";
import { OperatorChanges } from "./changes/changes.ts";
import { policyKind } from "./kinds/policy.ts";
import type { Peers } from "./peers.ts";
import {
  compareRanks,
  type DefinitionRecord,
  type EncodedRecord,
  encodeRecord,
  listChanges,
  type RecordKind,
  recordSchema,
  withChanges,
} from "./record.ts";
import type { DefinitionReader, RecordSet } from "./record-set.ts";
import { DefinitionStorage, type StorageOptions } from "./storage.ts";

const MAX_RECORDS = 100_000;
const MAX_BYTES = 32 * 1024 * 1024;
/**
 * A merge may exceed the size limits by this factor. Both sides of a partition can fill the definition, and the two
 * copies must still be able to merge.
 */
const MERGE_HEADROOM = 2;

/**
 * - `pending`: a missing record may still be in transit.
 * - `alone`: no peer could be consulted, because this node is the first node or is partitioned.
 * - `synced`: this node has merged with the cluster since the agent started.
 */
export type SyncState = "pending" | "alone" | "synced";

/** Lists node IDs by the outcome of {@link ClusterDefinition.replicate}. */
export interface ReplicationResult {
  readonly stored: readonly string[];
  readonly failed: readonly { readonly node: string; readonly problem: string }[];
  /** These nodes receive the records when they return. */
  readonly unreachable: readonly string[];
}

/** Connects the definition to the other nodes. */
export interface Replication {
  /** Called with new records. `sender` is the peer that supplied them, or undefined for a local write. */
  spread(entries: readonly EncodedRecord[], sender: string | undefined): void;
  syncAll(): Promise<ReplicationResult>;
  /** Exchanges records with peers until enough nodes are reached. Returns their IDs, which include this node's. */
  consult(isEnough: (reached: ReadonlySet<string>) => boolean): Promise<ReadonlySet<string>>;
  /** A separated peer is behind another NAT router, and receives records only through other nodes. */
  listLivePeers(): { readonly direct: readonly string[]; readonly separated: readonly string[] };
  listOutdatedPeers(): Peers["outdated"];
  /** Returns true if this node has seeds or has known other members. */
  expectsOthers(): boolean;
  /** Returns the live peers with which exchanges keep failing. */
  failingPeers(): ReplicationResult["failed"];
  readonly exchanges: { readonly succeeded: number; readonly failed: number };
}

/** The input of findings and metrics. */
export interface DefinitionReport {
  readonly records: number;
  readonly bytes: number;
  /** The first 48 bits of the digest, which a metric can represent exactly. */
  readonly digest: number;
  readonly exchanges: Replication["exchanges"];
  readonly failingPeers: ReplicationResult["failed"];
  readonly outdatedPeers: Peers["outdated"];
  readonly saveProblem: string | undefined;
  readonly unrecoveredFile: string | undefined;
  readonly unreadableRecords: readonly string[];
}

export interface DefinitionOptions extends StorageOptions {
  /** This node's ID. */
  readonly self: string;
}

/**
 * This node's copy of the cluster definition: a replicated map whose records have no owner and never expire. A write
 * takes effect immediately, and is saved and replicated in the background.
 */
export class ClusterDefinition implements DefinitionReader {
  readonly self: string;
  readonly storage: DefinitionStorage;
  readonly changes: OperatorChanges;
  converter: RecordConverter | undefined;
  readonly #records: RecordSet;
  readonly #log: Log;
  /** A record reaches every node, so an uncaught exception could degrade every agent in the cluster. */
  readonly #logFailure = (error: unknown): void =>
    this.#log.error("cluster definition change not applied", { problem: messageOf(error) });
  readonly #subscribers = new Subscribers<[keysByKind: ReadonlyMap<string, ReadonlySet<string>>]>(this.#logFailure);
  readonly #syncListeners = new Subscribers(this.#logFailure);
  #changedKeys = new Map<string, Set<string>>();
  #replication: Replication | undefined;
  #syncState: SyncState = "alone";

  /** Loads the stored records. Throws a NetError if the file system fails. */
  constructor(options: DefinitionOptions) {
    this.self = options.self;
    this.storage = new DefinitionStorage(options);
    this.#records = this.storage.records;
    this.#log = options.log;
    this.changes = new OperatorChanges(this, options.clock);
  }

  get syncState(): SyncState {
    return this.#syncState;
  }

  get isStranded(): boolean {
    return !this.storage.hasSynced && this.#replication?.expectsOthers() === true;
  }

  get maxVersion(): number {
    return this.#records.maxVersion;
  }

  get<T>(kind: RecordKind<T>, key: string): T | undefined {
    return this.#records.get(kind, key);
  }

  list<T>(kind: RecordKind<T>): ReadonlyMap<string, T> {
    return this.#records.list(kind);
  }

  record(kind: { readonly name: string }, key: string): DefinitionRecord | undefined {
    return this.#records.record(kind, key);
  }

  records(): DefinitionRecord[] {
    return this.#records.records();
  }

  recordsOf(kind: { readonly name: string }): readonly DefinitionRecord[] {
    return this.#records.recordsOf(kind);
  }

  /**
   * Call before an operator's change, which must not take effect if a restart could undo it, or if a running node could
   * never receive it. `excluded` is a node that the change removes. The agent's own writes and the records from peers
   * wait for neither.
   */
  requireWritable(tried: string, excluded?: string): void {
    const outdated = this.#replication?.listOutdatedPeers() ?? [];
    const names = outdated.flatMap(({ id, name }) => (id === excluded ? [] : name));
    if (names.length > 0) throw outdatedError(tried, names);
    this.storage.requireWritable(tried, this.self);
  }

  /** Writes a value. Throws a NetError `invalid`, `exhausted`, or `conflict` if the stored record has a higher rank. */
  put<T>(kind: RecordKind<T>, key: string, value: T): void {
    const stored = this.record(kind, key);
    // Skip an unchanged value, unless the stored record is a default (version 0). Writing the same value gives the
    // record a real version, so that it takes precedence over other defaults.
    if (stored !== undefined && stored.version > 0 && Bun.deepEquals(stored.value, value)) return;
    validate(kind.schema, value, (reason) => new NetError("invalid", { tried: describeWrite(kind.name, key), reason }));
    this.#write({ kind: kind.name, key, rank: kind.rank?.(value) ?? [], version: this.#records.maxVersion + 1, value });
  }

  /** Replaces a value with a tombstone, which by default keeps the value's rank. Throws like {@link put}. */
  delete(kind: { readonly name: string }, key: string, rank?: readonly number[]): void {
    const stored = this.record(kind, key);
    if (stored?.value === undefined) return;
    this.#write({ kind: kind.name, key, rank: rank ?? stored.rank, version: this.#records.maxVersion + 1 });
  }

  /** Merges validated records from another copy. Throws a NetError `exhausted` if some of them do not fit. */
  merge(records: readonly DefinitionRecord[], sender?: string): void {
    const added: EncodedRecord[] = [];
    let isFull = false;
    for (const entry of records.map(encodeRecord)) {
      // The policies have their own limit, and must not arrive in part.
      if (entry.record.kind !== policyKind.name && !this.#fits(entry, MERGE_HEADROOM)) isFull = true;
      else if (this.#records.add(entry)) added.push(entry);
    }
    if (added.length > 0) this.#announce(added, sender);
    if (isFull) throw fullError("merge the cluster definition");
  }

  /** Returns the records that `write` would add. They have no effect until they are merged. */
  stage(write: () => void): DefinitionRecord[] {
    return this.#records.stage(write);
  }

  /** Calls `notify` in a microtask after local or remote changes to records of the kind. */
  subscribe(kind: { readonly name: string }, notify: (keys: readonly string[]) => void): Cancel {
    return this.#subscribers.add((keysByKind) => {
      const keys = keysByKind.get(kind.name);
      if (keys !== undefined) notify([...keys]);
    });
  }

  onSyncState(listener: () => void): Cancel {
    return this.#syncListeners.add(listener);
  }

  /** Resolves once earlier writes are durable on this node. After a failure, the writes stay in effect. */
  flush(): Promise<void> {
    return this.storage.flush();
  }

  /** Exchanges records with every reachable node. Rejects only if no node, including this one, has stored them. */
  async replicate(): Promise<ReplicationResult> {
    const problem = await this.flush().then(() => undefined, messageOf);
    const peers = (await this.#replication?.syncAll()) ?? { stored: [], failed: [], unreachable: [] };
    if (problem === undefined) return { ...peers, stored: [this.self, ...peers.stored] };
    if (peers.stored.length > 0) return { ...peers, failed: [{ node: this.self, problem }, ...peers.failed] };
    const remedy = "the change is in effect, but will be lost if the agent restarts before the file can be written";
    throw new NetError("io", { tried: "store the cluster definition", reason: problem, remedy });
  }

  async consult(isEnough: (reached: ReadonlySet<string>) => boolean): Promise<ReadonlySet<string>> {
    return (await this.#replication?.consult(isEnough)) ?? new Set([this.self]);
  }

  listLivePeers(): ReturnType<Replication["listLivePeers"]> {
    return this.#replication?.listLivePeers() ?? { direct: [], separated: [] };
  }

  report(): DefinitionReport {
    const { size, bytes, digest, unreadable } = this.#records;
    return {
      records: size,
      bytes,
      digest: Number.parseInt(digest.slice(0, 12), 16),
      exchanges: this.#replication?.exchanges ?? { succeeded: 0, failed: 0 },
      failingPeers: this.#replication?.failingPeers() ?? [],
      outdatedPeers: this.#replication?.listOutdatedPeers() ?? [],
      saveProblem: this.storage.saveProblem,
      unrecoveredFile: this.storage.unrecoveredFile(),
      unreadableRecords: [...unreadable].map(({ kind, key }) => `${kind}/${key}`),
    };
  }

  /** Starts replication, which then reports its progress through {@link setSyncState}. */
  attach(replication: Replication): void {
    this.#replication = replication;
    this.setSyncState("pending");
  }

  setSyncState(state: SyncState): void {
    if (state === this.#syncState) return;
    this.#syncState = state;
    if (state === "synced") this.storage.markSynced();
    this.#syncListeners.notify();
  }

  stop(): Promise<void> {
    this.#subscribers.clear();
    this.#syncListeners.clear();
    return this.storage.stop();
  }

  #write(fields: Omit<DefinitionRecord, "author">): void {
    const tried = describeWrite(fields.kind, fields.key);
    const stored = this.record({ name: fields.kind }, fields.key);
    // The round trip through JSON gives this node exactly the value that its peers receive.
    const json = JSON.stringify(withChanges({ ...fields, author: this.self }, listChanges(stored)));
    const entry = encodeRecord(
      validateJson(recordSchema, json, (reason) => new NetError("invalid", { tried, reason })),
    );
    if (stored !== undefined && compareRanks(fields.rank, stored.rank) < 0) {
      throw new NetError("conflict", { tried, reason: `a record from node ${stored.author} takes precedence` });
    }
    if (!this.#fits(entry, 1) && fields.value !== undefined) throw fullError(tried);
    this.#records.add(entry);
    this.#announce([entry], undefined);
  }

  #fits({ record, bytes }: EncodedRecord, headroom: number): boolean {
    const stored = this.#records.find(record.kind, record.key);
    if (stored === undefined && this.#records.size >= MAX_RECORDS * headroom) return false;
    const growth = bytes - (stored?.bytes ?? 0);
    return growth <= 0 || this.#records.bytes + growth <= MAX_BYTES * headroom;
  }

  #announce(entries: readonly EncodedRecord[], sender: string | undefined): void {
    if (this.#records.isStaging) return;
    if (this.#changedKeys.size === 0) queueMicrotask(() => this.#notifySubscribers());
    for (const { record } of entries) {
      this.#changedKeys.set(record.kind, (this.#changedKeys.get(record.kind) ?? new Set<string>()).add(record.key));
    }
    this.storage.markChanged();
    this.#replication?.spread(entries, sender);
  }

  #notifySubscribers(): void {
    const changedKeys = this.#changedKeys;
    this.#changedKeys = new Map();
    this.#subscribers.notify(changedKeys);
  }
}

function describeWrite(kind: string, key: string): string {
  return `store the ${kind} record ${JSON.stringify(key.slice(0, 80))}`;
}

function fullError(tried: string): NetError {
  const reason = `the cluster definition has reached its limit of ${MAX_RECORDS} records or ${MAX_BYTES / 2 ** 20} MiB`;
  return new NetError("exhausted", { tried, reason, remedy: "delete unused pools and networks" });
}
