import { NetError } from "../lib/error.ts";
import { equalBytes } from "../lib/formats/bytes.ts";
import { hashNumber } from "./hash.ts";
import { hasValue, type LogEntry, withVersion } from "./log-entry.ts";
import type { Position } from "./message.ts";
import type { Names } from "./names.ts";
import { type Delta, OwnerLog } from "./owner-log.ts";
import { type GossipSettings, WIRE } from "./settings.ts";
import type { Summary } from "./summary.ts";
import { utf8Length } from "./wire.ts";

const MIN_KEPT_REMOVALS = 10_000;

/** An added or updated fact, or a deletion if `value` is undefined. */
export interface ValueChange {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/**
 * The result of applying a delta. `staged` means that the delta was added to an incomplete replacement log. `old` means
 * that the delta is outdated. `gap` means that earlier entries are missing. `refused` means that the owner exceeds a
 * limit.
 */
export type ApplyResult = "applied" | "staged" | "old" | "gap" | "refused";

export interface ReplicaOptions {
  /** This node's name. Only its own log can be written locally. */
  readonly self: string;
  readonly names: Names;
  readonly summary: Summary;
  readonly settings: GossipSettings;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** Called whenever any owner's facts change, including this node's. */
  readonly onChange: (owner: string, changes: readonly ValueChange[]) => void;
  /** Returns the consumer's decoded copy of a fact, so that the replica can avoid storing the same data twice. */
  readonly decoded?: ((owner: string, key: string) => object | undefined) | undefined;
  /** Called once when an owner exceeds a limit. Its further updates are rejected. */
  readonly onRefused: (owner: string, reason: string) => void;
}

/**
 * A partially received replacement log, for a new generation or a resync after missed tombstones. Readers see the old
 * log until the new log is complete, so facts never disappear temporarily.
 */
interface Stage {
  readonly log: OwnerLog;
  readonly target: number;
}

/** This node's copy of every owner's facts. */
export class Replica {
  readonly #options: ReplicaOptions;
  readonly #logs = new Map<string, OwnerLog>();
  readonly #stages = new Map<string, Stage>();
  /**
   * Owners loaded from the snapshot that no live member has mentioned yet. Their facts are visible locally but are not
   * sent to peers.
   */
  readonly #unconfirmed = new Set<string>();
  /** The generation in which each rejected owner exceeded a limit. */
  readonly #refused = new Map<string, number>();

  constructor(options: ReplicaOptions) {
    this.#options = options;
  }

  /** Starts a new, higher generation of the local log and copies the existing facts into it. */
  begin(generation: number): void {
    const { self, now } = this.#options;
    const log = new OwnerLog(self, generation);
    for (const entry of this.facts(self)) log.put(withVersion(entry, log.version + 1), now());
    this.#install(self, log);
  }

  /**
   * Writes local facts, skipping unchanged values. Returns the previous position, or undefined if nothing changed.
   * Throws a NetError and writes nothing if a key or value is malformed or a limit would be exceeded.
   */
  write(changes: readonly ValueChange[]): Position | undefined {
    const { self, now } = this.#options;
    const log = this.#localLog();
    const last = new Map(changes.map((change) => [change.key, change]));
    const effectiveChanges = [...last.values()].filter((change) => changesValue(log, change));
    this.#checkWrite(log, effectiveChanges);
    if (effectiveChanges.length === 0) return undefined;
    const before = logPosition(self, log);
    this.#change(log, () => {
      for (const { key, value } of effectiveChanges) log.put({ key, version: log.version + 1, value }, now());
    });
    this.#notify(self, effectiveChanges);
    return before;
  }

  /** Applies a delta from a peer. The delta's owner must not be this node. */
  apply(delta: Delta): ApplyResult {
    const { owner, generation, from, to } = delta;
    if (this.#refused.get(owner) === generation) return "refused";
    const log = this.#logs.get(owner);
    const stage = this.#stages.get(owner);
    if (stage !== undefined && this.#continues(stage, delta)) {
      return this.#applyStage(stage, delta);
    }
    if (log !== undefined && generation < log.generation) return "old";
    if (log !== undefined && generation === log.generation && !startsResync(log, delta)) {
      if (to <= log.version) return "old";
      return this.#follows(log, delta) ? this.#applyLog(log, delta) : "gap";
    }
    if (from > 0) return "gap";
    if (log === undefined) return this.#applyLog(this.#replace(owner, new OwnerLog(owner, generation)), delta);
    return this.#applyStage({ log: new OwnerLog(owner, generation), target: delta.latest }, delta);
  }

  /** Returns the position from which to request an owner's facts. */
  position(owner: string): Position {
    return logPosition(owner, this.#stages.get(owner)?.log ?? this.#logs.get(owner));
  }

  /** Returns the position up to which this node can serve an owner's facts. Generation 0 means none. */
  held(owner: string): Position {
    return logPosition(owner, this.#unconfirmed.has(owner) ? undefined : this.#logs.get(owner));
  }

  /** Returns the position that is visible to local readers. */
  shown(owner: string): Position {
    return logPosition(owner, this.#logs.get(owner));
  }

  /** Returns the entries after a position, if any. Only the first entry may exceed `limit` bytes. */
  delta({ owner, generation, version, base }: Position, limit: number): Delta | undefined {
    const log = this.#unconfirmed.has(owner) ? undefined : this.#logs.get(owner);
    if (log === undefined || generation > log.generation) return undefined;
    if (generation === log.generation) return log.delta(version, base, limit);
    // Send a new generation even if it is empty, because it removes the previous generation's facts.
    const emptyDelta = { owner, generation: log.generation, from: 0, to: 0, latest: 0, floor: 0, entries: [] };
    return log.delta(0, 0, limit) ?? emptyDelta;
  }

  /** Counts an owner's facts, excluding tombstones. */
  count(owner: string): number {
    return this.#logs.get(owner)?.sizeWith([]).count ?? 0;
  }

  /** Returns an owner's facts, excluding tombstones. */
  facts(owner: string): readonly LogEntry[] {
    return this.#logs.get(owner)?.facts() ?? [];
  }

  get(owner: string, key: string): Uint8Array | undefined {
    return this.#logs.get(owner)?.get(key)?.value;
  }

  owners(): IterableIterator<string> {
    return this.#logs.keys();
  }

  /** Returns the total size of all keys and values. */
  bytes(): number {
    let bytes = 0;
    for (const log of this.#logs.values()) bytes += log.bytes;
    for (const { log } of this.#stages.values()) bytes += log.bytes;
    return bytes;
  }

  /** Removes an owner and all its facts. */
  drop(owner: string): void {
    const log = this.#logs.get(owner);
    this.#stages.delete(owner);
    this.#refused.delete(owner);
    if (log === undefined) return;
    this.#updateSummary(owner, log, undefined);
    this.#unconfirmed.delete(owner);
    this.#logs.delete(owner);
    this.#report(owner, log, undefined);
  }

  /** Loads an owner's facts from the snapshot. Call before any other operation. */
  restore(owner: string, generation: number, version: number, entries: readonly LogEntry[]): void {
    const log = new OwnerLog(owner, generation);
    for (const entry of entries) log.put(entry, this.#options.now());
    log.advanceTo(version);
    log.raiseFloor(version);
    this.#logs.set(owner, log);
    this.#unconfirmed.add(owner);
    this.#report(owner, undefined, log);
  }

  /** Starts serving an owner's restored facts, after a live member has mentioned the owner. */
  confirm(owner: string): void {
    const log = this.#logs.get(owner);
    if (log === undefined || !this.#unconfirmed.delete(owner)) return;
    this.#updateSummary(owner, undefined, log);
  }

  /** Discards expired and excess tombstones. */
  housekeeping(): void {
    const { tombstoneLifetimeMs, maxRemovalsPerOwner } = this.#options.settings;
    const cutoff = this.#options.now() - tombstoneLifetimeMs;
    for (const log of this.#logs.values()) {
      // Beyond this number, the whole log is a shorter way to update a peer than the tombstones.
      const useful = Math.max(MIN_KEPT_REMOVALS, log.sizeWith([]).count);
      log.dropRemovals(cutoff, Math.min(maxRemovalsPerOwner, useful));
    }
  }

  #localLog(): OwnerLog {
    const log = this.#logs.get(this.#options.self);
    if (log === undefined) throw new Error("the local log is not initialized");
    return log;
  }

  #checkWrite(log: OwnerLog, changes: readonly ValueChange[]): void {
    const { maxFactsPerOwner, maxBytesPerOwner } = this.#options.settings;
    for (const { key, value } of changes) {
      const length = utf8Length(key);
      const isBad = length === 0 || length > WIRE.key || (value?.length ?? 0) > WIRE.value;
      if (isBad || !key.isWellFormed()) throw factTooLargeError(key, length, value);
    }
    if (changes.every(({ value }) => value === undefined)) return;
    const { count, bytes } = log.sizeWith(changes);
    if (count <= maxFactsPerOwner && bytes <= maxBytesPerOwner) return;
    throw new NetError("exhausted", {
      tried: `publish ${changes.length} facts`,
      reason: `this node would have ${count} facts of ${bytes} bytes; the limits are ${maxFactsPerOwner} and ${maxBytesPerOwner}`,
      remedy: "publish fewer facts from this node, or raise the limits on all nodes",
    });
  }

  /**
   * Returns true if the delta extends the staged log. A resync restarts if the sender has discarded more tombstones.
   */
  #continues({ log }: Stage, delta: Delta): boolean {
    const isRestart = delta.from === 0 && delta.floor > log.floor;
    return delta.generation === log.generation && this.#follows(log, delta) && !isRestart;
  }

  /** Returns true if there is no gap between the log and the delta. */
  #follows(log: OwnerLog, { from }: Delta): boolean {
    return from <= log.version;
  }

  #applyLog(log: OwnerLog, delta: Delta): ApplyResult {
    if (this.#rejectIfOverLimit(log, delta)) return "refused";
    const changes: ValueChange[] = [];
    this.#change(log, () => {
      this.#putAll(log, delta, (entry, before) => {
        if (!isSame(before?.value, entry.value)) changes.push({ key: entry.key, value: entry.value });
      });
    });
    this.#notify(delta.owner, changes);
    return "applied";
  }

  #applyStage(stage: Stage, delta: Delta): ApplyResult {
    if (delta.to < stage.log.version) return "old";
    if (this.#rejectIfOverLimit(stage.log, delta)) return "refused";
    this.#putAll(stage.log, delta, () => {});
    if (stage.log.version < stage.target) {
      this.#stages.set(delta.owner, stage);
      return "staged";
    }
    this.#stages.delete(delta.owner);
    this.#replace(delta.owner, stage.log);
    return "applied";
  }

  #putAll(log: OwnerLog, delta: Delta, each: (entry: LogEntry, before: LogEntry | undefined) => void): void {
    const now = this.#options.now();
    for (const entry of delta.entries) if (entry.version > log.version) each(entry, log.put(entry, now));
    log.advanceTo(delta.to);
    if (delta.from === 0) log.raiseFloor(delta.floor);
  }

  #rejectIfOverLimit(log: OwnerLog, { owner, generation, entries }: Delta): boolean {
    const { maxFactsPerOwner, maxBytesPerOwner } = this.#options.settings;
    const { count, bytes } = log.sizeWith(entries);
    if (count <= maxFactsPerOwner && bytes <= maxBytesPerOwner) return false;
    this.#refused.set(owner, generation);
    this.#options.onRefused(owner, `more than ${maxFactsPerOwner} facts or ${maxBytesPerOwner} bytes`);
    return true;
  }

  /** Replaces an owner's log and reports the differences. */
  #replace(owner: string, log: OwnerLog): OwnerLog {
    this.#report(owner, this.#install(owner, log), log);
    return log;
  }

  /** Returns the owner's previous log. */
  #install(owner: string, log: OwnerLog): OwnerLog | undefined {
    const previous = this.#logs.get(owner);
    this.#updateSummary(owner, previous, log);
    this.#unconfirmed.delete(owner);
    this.#logs.set(owner, log);
    return previous;
  }

  #report(owner: string, previous: OwnerLog | undefined, log: OwnerLog | undefined): void {
    const changes: ValueChange[] = [];
    for (const { key } of previous?.facts() ?? []) {
      if (!hasValue(log?.get(key))) changes.push({ key, value: undefined });
    }
    for (const { key, value } of log?.entries() ?? []) {
      if (!isSame(previous?.get(key)?.value, value)) changes.push({ key, value });
    }
    this.#notify(owner, changes, log?.entries());
  }

  /**
   * Notifies the consumer, then saves memory by backing the newly `stored` entries with the consumer's decoded objects.
   */
  #notify(owner: string, changes: readonly ValueChange[], stored: readonly ValueChange[] = changes): void {
    const { onChange, decoded } = this.#options;
    if (changes.length > 0) onChange(owner, changes);
    if (decoded === undefined) return;
    for (const { key } of stored) {
      const fact = decoded(owner, key);
      if (fact !== undefined) this.#logs.get(owner)?.shareDecoded(key, fact);
    }
  }

  #change(log: OwnerLog, action: () => void): void {
    const before = this.#fingerprint(log);
    action();
    this.#replaceFingerprint(log.owner, before, this.#fingerprint(log));
  }

  #updateSummary(owner: string, previous: OwnerLog | undefined, log: OwnerLog | undefined): void {
    this.#replaceFingerprint(owner, this.#fingerprint(previous), this.#fingerprint(log, false));
  }

  #replaceFingerprint(owner: string, before: number, after: number): void {
    const { names, summary } = this.#options;
    summary.replace(names.bucketOf(names.indexOf(owner)), before, after);
  }

  /** Returns 0 for an empty or unconfirmed log. */
  #fingerprint(log: OwnerLog | undefined, canBeUnconfirmed = true): number {
    if (log === undefined || log.version === 0 || (canBeUnconfirmed && this.#unconfirmed.has(log.owner))) return 0;
    const { names } = this.#options;
    const owner = names.hashOf(names.indexOf(log.owner)) ^ 0x5bd1e995;
    return hashNumber(hashNumber(owner, log.generation), log.version) || 1;
  }
}

function logPosition(owner: string, log: OwnerLog | undefined): Position {
  return { owner, generation: log?.generation ?? 0, version: log?.version ?? 0, base: log?.floor ?? 0 };
}

/** Returns true if the delta starts a full resync because the local log has missed tombstones. */
function startsResync(log: OwnerLog, { from, floor }: Delta): boolean {
  return from === 0 && log.version > 0 && log.version < floor && log.floor < floor;
}

function changesValue(log: OwnerLog, { key, value }: ValueChange): boolean {
  return !isSame(log.get(key)?.value, value);
}

function isSame(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && equalBytes(a, b));
}

function factTooLargeError(key: string, length: number, value: Uint8Array | undefined): NetError {
  return new NetError("invalid", {
    tried: `publish the fact ${JSON.stringify(key.slice(0, 80))}`,
    reason: `the key has ${length} bytes (allowed: 1 to ${WIRE.key}) and the value has ${value?.length ?? 0} (limit: ${WIRE.value})`,
  });
}
