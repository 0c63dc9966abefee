import { isPresent, type MemberRecord } from "./member.ts";
import type { Names } from "./names.ts";
import type { Summary } from "./summary.ts";

/**
 * The member table, with one record per name. It tracks when each member became absent (dead, left or forgotten).
 * Members loaded from the snapshot are *remembered*: they are stored separately and are not gossiped until a live
 * member mentions them. A remembered member is dead if it was already absent or has not responded since startup.
 */
export class Members {
  readonly #names: Names;
  readonly #summary: Summary;
  readonly #records: (MemberRecord | undefined)[] = [];
  /** Monotonic time at which each member became absent, by name index. */
  readonly #absentSince = new Map<number, number>();
  readonly #remembered = new Map<string, MemberRecord>();
  readonly #suspects = new Set<string>();
  #present = 0;
  #count = 0;

  constructor(names: Names, summary: Summary) {
    this.#names = names;
    this.#summary = summary;
  }

  /** Number of alive or suspected members, including this node. */
  get present(): number {
    return this.#present;
  }

  /** Number of members in any state. */
  get count(): number {
    return this.#count;
  }

  /** The names of the members that are suspected, but not yet dead. */
  get suspects(): ReadonlySet<string> {
    return this.#suspects;
  }

  get(name: string): MemberRecord | undefined {
    const index = this.#names.find(name);
    return index === undefined ? undefined : this.#records[index];
  }

  /** A forgotten member's record stays, but its facts must not return from a peer that still has them. */
  mayOwnFacts(name: string): boolean {
    const state = this.get(name)?.state;
    return state !== undefined && state !== "forgotten";
  }

  at(index: number): MemberRecord | undefined {
    return this.#records[index];
  }

  /** Adds or replaces a record. For an absent member, `since` is the time at which it became absent. */
  set(record: MemberRecord, since: number): void {
    const index = this.#names.indexOf(record.name);
    const before = this.#records[index];
    while (this.#records.length < index) this.#records.push(undefined);
    this.#records[index] = record;
    this.#remembered.delete(record.name);
    if (record.state === "suspect") this.#suspects.add(record.name);
    else this.#suspects.delete(record.name);
    if (before === undefined) this.#count++;
    this.#present += (isPresent(record) ? 1 : 0) - (before !== undefined && isPresent(before) ? 1 : 0);
    if (isPresent(record)) this.#absentSince.delete(index);
    else if (before === undefined || isPresent(before)) this.#absentSince.set(index, since);
    this.#summary.replace(this.#names.bucketOf(index), before?.fingerprint ?? 0, record.fingerprint);
  }

  delete(name: string): void {
    const index = this.#names.find(name);
    const before = index === undefined ? undefined : this.#records[index];
    if (index === undefined || before === undefined) return;
    this.#records[index] = undefined;
    this.#absentSince.delete(index);
    this.#count--;
    if (isPresent(before)) this.#present--;
    this.#summary.replace(this.#names.bucketOf(index), before.fingerprint, 0);
  }

  /** Returns the monotonic time at which a member became absent, or undefined if it is present or unknown. */
  absentSince(name: string): number | undefined {
    const index = this.#names.find(name);
    return index === undefined ? undefined : this.#absentSince.get(index);
  }

  /** Moves the start of a member's absence, for example when a peer reports an earlier time. */
  setAbsentSince(name: string, since: number): void {
    const index = this.#names.find(name);
    if (index !== undefined && this.#absentSince.has(index)) this.#absentSince.set(index, since);
  }

  /** Yields each absent member and the time at which it became absent. */
  *absent(): Generator<readonly [MemberRecord, number]> {
    for (const [index, since] of this.#absentSince) {
      const record = this.#records[index];
      if (record !== undefined) yield [record, since];
    }
  }

  /** Yields all members except remembered ones. */
  *all(): Generator<MemberRecord> {
    for (const record of this.#records) if (record !== undefined) yield record;
  }

  remember(record: MemberRecord): void {
    this.#remembered.set(record.name, record);
  }

  forgetRemembered(name: string): boolean {
    return this.#remembered.delete(name);
  }

  remembered(): ReadonlyMap<string, MemberRecord> {
    return this.#remembered;
  }

  /** Returns a random present member that satisfies `accept`, if any. Samples first, then falls back to a full scan. */
  pick(random: () => number, accept: (record: MemberRecord) => boolean): MemberRecord | undefined {
    const length = this.#records.length;
    for (let attempt = 0; attempt < 16; attempt++) {
      const record = this.#records[Math.floor(random() * length)];
      if (record !== undefined && isPresent(record) && accept(record)) return record;
    }
    const start = Math.floor(random() * length);
    for (let step = 0; step < length; step++) {
      const record = this.#records[(start + step) % length];
      if (record !== undefined && isPresent(record) && accept(record)) return record;
    }
    return undefined;
  }
}
