import { NetError } from "../lib/error.ts";
import { isPresent, type MemberRecord, memberRecord, supersedes, withState } from "./member.ts";
import type { Members } from "./members.ts";
import type { GossipSettings } from "./settings.ts";
import { Suspicion } from "./suspicion.ts";

/** The origin of a member record: the member's own packet header, a recent rumor, or a possibly stale digest. */
export type RecordSource = "self" | "rumor" | "digest";

/** Externally reported status. A `remembered` member is known only from the snapshot; `left` means a graceful leave. */
export type MemberStatus = "alive" | "remembered" | "unreachable" | "left" | "forgotten";

export interface MembershipOptions {
  readonly self: MemberRecord;
  readonly members: Members;
  readonly settings: GossipSettings;
  readonly now: () => number;
  readonly random: () => number;
  /** Gossips a record to the cluster. */
  readonly spread: (record: MemberRecord, by: string) => void;
  /** Sends a member the record about itself, so that the member can refute the record. */
  readonly notify: (address: string, record: MemberRecord) => void;
  /** Probes a suspected member now. */
  readonly probe: (record: MemberRecord) => void;
  readonly onStatus: (record: MemberRecord, status: MemberStatus) => void;
  /** Called when this node's generation or incarnation increases. `isSuspected` is true if it refuted a suspicion. */
  readonly onRenewal: (self: MemberRecord, isSuspected: boolean) => void;
  /** Called if another node uses this node's name. */
  readonly onConflict: (address: string) => void;
  readonly onFull: (name: string) => void;
  /** Returns true if the facts of an unreachable member are still in use, which keeps the member from expiring. */
  readonly isInUse?: ((name: string) => boolean) | undefined;
}

/**
 * Maximum number of probes that the death reports in one packet can trigger. Beyond this limit, a member is notified of
 * the report but is not probed.
 */
const MAX_PROBES_PER_PACKET = 8;
/** A record about an unknown, absent member is ignored if the member would be forgotten within this time. */
const FORGET_MARGIN_MS = 60_000;

/** The membership state machine, which decides whether to accept, verify or refute each member record. */
export class Membership {
  readonly #options: MembershipOptions;
  readonly #suspicions = new Map<string, Suspicion>();
  #due = Number.POSITIVE_INFINITY;
  #self: MemberRecord;
  #isLeaving = false;
  #verificationCount = 0;
  #hasHadContact = false;
  readonly #startedAt: number;
  /** Monotonic time at which the remaining remembered members become unreachable. */
  #rememberedUntil = Number.POSITIVE_INFINITY;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#self = options.self;
    this.#startedAt = options.now();
    options.members.set(options.self, 0);
  }

  get self(): MemberRecord {
    return this.#self;
  }

  /** Returns the monotonic time at which {@link tick} is next due. */
  due(): number {
    return Math.min(this.#due, this.#rememberedUntil);
  }

  /** Adds a member from the snapshot and returns its status. */
  remember(record: MemberRecord): MemberStatus {
    this.#options.members.remember(record);
    if (!isPresent(record)) return memberStatus(record);
    this.#rememberedUntil = this.#startedAt + this.#options.settings.rememberAloneMs;
    return "remembered";
  }

  /**
   * Processes a member record. `by` names the node that reported it suspect or dead, and `absentSeconds` is how long
   * the member has been absent.
   */
  learn(record: MemberRecord, source: RecordSource, by: string, absentSeconds = 0): void {
    if (record.name === this.#self.name) {
      this.#learnSelf(record);
      return;
    }
    if (!this.#hasHadContact && Number.isFinite(this.#rememberedUntil))
      this.#rememberedUntil = this.#options.now() + this.#options.settings.rememberMs;
    this.#hasHadContact = true;
    const known = this.#options.members.get(record.name);
    if (known === record && record.state === "alive") return;
    if (known === undefined) this.#learnNew(record, source, by, absentSeconds);
    else this.#learnKnown(record, known, source, by, absentSeconds);
  }

  /** Resets the per-packet probe count. See {@link MAX_PROBES_PER_PACKET}. */
  startPacket(): void {
    this.#verificationCount = 0;
  }

  /** Marks a member as suspect after this node's probe of the member fails. */
  suspect(record: MemberRecord): void {
    const by = this.#self.name;
    const suspectRecord = record.state === "suspect" ? record : withState(record, "suspect");
    this.#options.notify(record.address, suspectRecord);
    if (record === suspectRecord) this.#confirm(record, by);
    else this.#accept(suspectRecord, by, 0);
  }

  /** Marks members as dead when their suspicions expire, or if they are still only remembered at the deadline. */
  tick(now: number): void {
    if (now >= this.#rememberedUntil) this.#markRememberedDead();
    if (now < this.#due) return;
    for (const [name, suspicion] of this.#suspicions) {
      if (now < suspicion.deadline()) continue;
      const record = this.#options.members.get(name);
      if (record?.state === "suspect") this.#accept(withState(record, "dead"), this.#self.name, 0);
    }
    this.#updateDeadline();
  }

  /** Extends all deadlines after this node stalled for `ms`. */
  postpone(ms: number): void {
    this.#rememberedUntil += ms;
    for (const suspicion of this.#suspicions.values()) suspicion.postpone(ms);
    this.#updateDeadline();
  }

  /** Raises this node's generation to supersede a previous run whose facts peers still hold. */
  renewAbove(generation: number): void {
    if (!this.#isLeaving) this.#renew(Math.max(generation, this.#self.generation) + 1, 0, false);
  }

  /** Changes this node's address and starts a new generation, as a restart would. */
  move(address: string): void {
    this.#self = memberRecord(this.#self.name, address, this.#self.generation, this.#self.incarnation, "alive");
    this.renewAbove(this.#self.generation);
  }

  /** Announces a graceful leave, which peers accept immediately. */
  leave(): MemberRecord {
    this.#isLeaving = true;
    this.#self = withState(this.#self, "left");
    this.#options.members.set(this.#self, this.#options.now());
    this.#options.spread(this.#self, "");
    return this.#self;
  }

  /**
   * Removes a member from the cluster. Throws a NetError: `conflict` if it may be alive, or `not-found` if it is
   * unknown.
   */
  forget(name: string): void {
    const { members } = this.#options;
    const record = members.get(name) ?? members.remembered().get(name);
    const tried = `forget the node ${name}`;
    if (record === undefined) throw new NetError("not-found", { tried, reason: "no node of that name is known" });
    if (members.get(name) !== undefined && isPresent(record)) {
      const remedy = "stop the node and wait until it is reported as unreachable";
      throw new NetError("conflict", { tried, reason: `the node is ${record.state}`, remedy });
    }
    this.#accept(withState(record, "forgotten"), "", 0);
  }

  /** Expires members that have been absent for `forgetAfterMs`, and remembered members that no peer has mentioned. */
  housekeeping(): void {
    const { members, now, settings, onStatus } = this.#options;
    const isInUse = ({ name, state }: MemberRecord) => state === "dead" && this.#options.isInUse?.(name);
    for (const [record, since] of [...members.absent()]) {
      // Peers accept a dead member only if its absence is recent, so the period restarts instead of being ignored.
      if (isInUse(record)) {
        members.setAbsentSince(record.name, now());
        continue;
      }
      if (now() - since < settings.forgetAfterMs || record.name === this.#self.name) continue;
      members.delete(record.name);
      if (record.state !== "forgotten") onStatus(record, "forgotten");
    }
    if (now() - this.#startedAt < settings.forgetAfterMs) return;
    for (const record of [...members.remembered().values()]) {
      if (isInUse(record)) continue;
      members.forgetRemembered(record.name);
      onStatus(record, "forgotten");
    }
  }

  /** The result is not gossiped, because the saved records may be outdated. */
  #markRememberedDead(): void {
    const { members, onStatus } = this.#options;
    this.#rememberedUntil = Number.POSITIVE_INFINITY;
    for (const record of [...members.remembered().values()].filter(isPresent)) {
      members.remember(withState(record, "dead"));
      onStatus(record, "unreachable");
    }
  }

  #learnNew(record: MemberRecord, source: RecordSource, by: string, absentSeconds: number): void {
    const { members, settings, onFull } = this.#options;
    const absentMs = absentSeconds * 1000;
    // Ignore a report that an unknown member is absent, unless a digest shows that the absence is recent.
    const isOld = source !== "digest" || absentMs >= settings.forgetAfterMs - FORGET_MARGIN_MS;
    if (!isPresent(record) && isOld && !members.remembered().has(record.name)) return;
    if (members.count >= settings.maxMembers) {
      onFull(record.name);
      return;
    }
    this.#accept(record, by, absentMs);
  }

  #learnKnown(
    record: MemberRecord,
    known: MemberRecord,
    source: RecordSource,
    by: string,
    absentSeconds: number,
  ): void {
    if (!supersedes(record, known)) {
      this.#learnOld(record, known, source, by, absentSeconds);
    } else if (this.#needsVerification(record, known)) {
      this.#verifyDeathReport(record, known);
    } else {
      this.#accept(record, by, absentSeconds * 1000);
    }
  }

  #learnOld(record: MemberRecord, known: MemberRecord, source: RecordSource, by: string, absentSeconds: number): void {
    const { members, now, notify } = this.#options;
    if (record.fingerprint !== known.fingerprint) {
      // The sender's own record is outdated. Reply with the current record, so that the sender can refute it.
      if (source === "self" && !isPresent(known)) notify(record.address, known);
      return;
    }
    if (record.state === "suspect" && known.state === "suspect") this.#confirm(known, by);
    if (source === "self" && known.state === "suspect") notify(record.address, known);
    const since = now() - absentSeconds * 1000;
    if (since < (members.absentSince(known.name) ?? 0)) members.setAbsentSince(known.name, since);
  }

  /**
   * Verifies a death report for a member that this node considers alive. After a partition, each side reports the other
   * as dead, so this node does not accept the report. Instead, this node forwards the report to the member, which can
   * refute it.
   */
  #verifyDeathReport(record: MemberRecord, known: MemberRecord): void {
    this.#options.notify(known.address, record);
    if (++this.#verificationCount <= MAX_PROBES_PER_PACKET) this.#options.probe(known);
  }

  /**
   * Returns true if a death report needs verification. A report is trusted only if this node has suspected the member
   * long enough for the member to respond.
   */
  #needsVerification(record: MemberRecord, known: MemberRecord): boolean {
    if (record.state === "forgotten") return isPresent(known);
    if (record.state !== "dead" || !isPresent(known)) return false;
    const suspicion = this.#suspicions.get(record.name);
    const { now, settings } = this.#options;
    return suspicion === undefined || now() - suspicion.startedAt < settings.suspicionMinMs / 2;
  }

  #accept(record: MemberRecord, by: string, absentMs: number): void {
    const { members, now, onStatus, spread } = this.#options;
    const known = members.get(record.name);
    members.set(record, now() - absentMs);
    if (record.state === "suspect") this.#startSuspicion(record, by);
    else if (this.#suspicions.delete(record.name)) this.#updateDeadline();
    spread(record, by);
    const status = memberStatus(record);
    const hasChanged = known === undefined || memberStatus(known) !== status || known.generation !== record.generation;
    if (hasChanged) onStatus(record, status);
  }

  #startSuspicion(record: MemberRecord, by: string): void {
    const { members, now, random, settings, probe } = this.#options;
    const suspicion = new Suspicion(now(), by, members.present - 2, settings);
    this.#suspicions.set(record.name, suspicion);
    this.#due = Math.min(this.#due, suspicion.deadline());
    if (by !== this.#self.name && random() * members.present < settings.suspectProbers) probe(record);
  }

  #confirm(record: MemberRecord, by: string): void {
    const suspicion = this.#suspicions.get(record.name);
    if (suspicion === undefined || !suspicion.confirm(by)) return;
    this.#due = Math.min(this.#due, suspicion.deadline());
    this.#options.spread(record, by);
  }

  #updateDeadline(): void {
    this.#due = Number.POSITIVE_INFINITY;
    for (const suspicion of this.#suspicions.values()) this.#due = Math.min(this.#due, suspicion.deadline());
  }

  #learnSelf(record: MemberRecord): void {
    if (this.#isLeaving || supersedes(this.#self, record) || record.fingerprint === this.#self.fingerprint) {
      this.#learnSelfSuspected(record);
      return;
    }
    if (record.address !== this.#self.address && record.state === "alive") this.#options.onConflict(record.address);
    const isLater = record.generation > this.#self.generation;
    if (isLater) this.#renew(record.generation + 1, 0, false);
    else this.#renew(this.#self.generation, record.incarnation + 1, record.state === "suspect");
  }

  #learnSelfSuspected(record: MemberRecord): void {
    // Suspect and alive records have the same fingerprint, so check the state explicitly.
    const isSuspected = record.state === "suspect" && !supersedes(this.#self, record);
    if (isSuspected && !this.#isLeaving) this.#renew(this.#self.generation, record.incarnation + 1, true);
  }

  #renew(generation: number, incarnation: number, isSuspected: boolean): void {
    const { members, now, onRenewal, spread } = this.#options;
    this.#self = memberRecord(this.#self.name, this.#self.address, generation, incarnation, "alive");
    members.set(this.#self, now());
    spread(this.#self, "");
    onRenewal(this.#self, isSuspected);
  }
}

function memberStatus(record: MemberRecord): MemberStatus {
  if (isPresent(record)) return "alive";
  return record.state === "dead" ? "unreachable" : record.state === "left" ? "left" : "forgotten";
}
