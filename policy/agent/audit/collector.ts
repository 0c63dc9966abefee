import type { NftTimedElement } from "../../../kernel/nft/elements.ts";
import type { Clock } from "../../../lib/clock.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import type { AuditObservation } from "../../api/policy-audit.ts";
import { addDenials, type Denial, type DenialTraffic, decideDenial, denialKey } from "../../denials/denial.ts";
import type { DenialLog } from "../../denials/log.ts";
import type { PartyResolver } from "../../denials/parties.ts";
import type { Policy } from "../../model.ts";
import {
  DENIAL_SET_SIZE,
  DENIAL_SETS,
  DENIAL_TIMEOUT_MS,
  type DenialSet,
  decodeElement,
  defineDenialSets,
} from "../../table/denial-sets.ts";

export interface CollectorOptions {
  readonly log: DenialLog;
  /** The time up to which `log` already contains the kernel's counters, as Unix time in milliseconds. */
  readonly restoredUntil: number;
  /** Returns undefined if the set does not exist. */
  readonly readSet: (name: string) => Promise<readonly NftTimedElement[] | undefined>;
  readonly parties: Pick<PartyResolver, "resolve">;
  /** Returns the policies that were in effect recently, latest first. */
  readonly recentPolicies: () => readonly (readonly Policy[])[];
  /** Receives newly refused packets, except those from before the agent started. */
  readonly onRefused?: (denial: Denial) => void;
  readonly clock: Clock;
}

interface KernelSet extends DenialSet {
  /** The last counter of each element, and the time at which the element expires. */
  readonly counters: Map<string, { readonly packets: number; readonly expiresAt: number }>;
  isFull: boolean;
}

/** Adds the growth of the kernel's counters to the log. The kernel knows only addresses, and only for an hour. */
export class DenialCollector {
  readonly #options: CollectorOptions;
  readonly #sets: readonly KernelSet[];
  readonly #totals = { refused: { ingress: 0, egress: 0 }, audited: { ingress: 0, egress: 0 } };
  readonly #startedAt: number;
  #isFirstReading = true;
  #running: Promise<boolean> = Promise.resolve(false);
  #waiting: Promise<boolean> | undefined;
  /** The start of the last complete reading, as Unix time in milliseconds. */
  collectedAt: number;
  /** Increases whenever the log changes. */
  version = 0;

  constructor(options: CollectorOptions) {
    this.#options = options;
    this.#startedAt = options.clock.now();
    this.collectedAt = options.restoredUntil;
    this.#sets = DENIAL_SETS.map((set) => ({ ...set, counters: new Map(), isFull: false }));
  }

  observe(): Omit<AuditObservation, "truncated"> {
    const fullSets = this.#sets.filter(({ isFull }) => isFull).length;
    return { totals: this.#totals, records: this.#options.log.size, fullSets };
  }

  /** Includes all traffic from before the call. Resolves to false if the kernel has no policy table. */
  collect(): Promise<boolean> {
    const start = (): Promise<boolean> => {
      this.#waiting = undefined;
      this.#running = this.#readAll();
      return this.#running;
    };
    this.#waiting ??= this.#running.then(start, start);
    return this.#waiting;
  }

  async #readAll(): Promise<boolean> {
    const { readSet, clock, log } = this.#options;
    const startedAt = clock.now();
    let hasTable = false;
    const found = new Map<string, Denial>();
    try {
      for (const set of this.#sets) {
        const elements = await readSet(defineDenialSets(set.outcome, set.direction)[set.family].name);
        hasTable ||= elements !== undefined;
        if (elements === undefined) set.counters.clear();
        await runSliced(this.#readElements(set, elements ?? [], found), clock);
      }
    } finally {
      await runSliced(this.#record(found), clock);
    }
    this.#isFirstReading = false;
    this.collectedAt = startedAt;
    log.expire(startedAt);
    return hasTable;
  }

  *#readElements(set: KernelSet, elements: readonly NftTimedElement[], found: Map<string, Denial>): Generator<void> {
    const { clock, parties, log, restoredUntil } = this.#options;
    const { outcome, direction, counters } = set;
    const now = clock.now();
    // A dump can miss elements of a growing set, so a counter is forgotten only when it must have expired.
    const present = new Set<string>();
    for (const element of elements) {
      yield;
      const { key, packets = 0, expiresMs } = element;
      if (present.has(key)) continue;
      present.add(key);
      const before = counters.get(key)?.packets ?? 0;
      if (packets === before) continue;
      counters.set(key, { packets, expiresAt: now + expiresMs });
      const lastSeen = Math.round(Math.max(0, Math.min(now, now + expiresMs - DENIAL_TIMEOUT_MS)));
      if (this.#isFirstReading && lastSeen < restoredUntil) continue;
      // A lower counter belongs to a table that was rebuilt.
      const count = packets > before ? packets - before : packets;
      const traffic = parties.resolve({ ...decodeElement(set.family, element), outcome, direction }, lastSeen);
      const id = denialKey(traffic);
      found.set(id, addDenials(found.get(id), { ...traffic, policies: [], count, lastSeen }));
    }
    for (const [key, { expiresAt }] of counters) {
      if (!present.has(key) && (expiresAt <= now || elements.length === 0)) counters.delete(key);
      yield;
    }
    set.isFull = present.size >= DENIAL_SET_SIZE;
    if (set.isFull) log.noteOverflow(outcome, now);
  }

  *#record(found: ReadonlyMap<string, Denial>): Generator<void> {
    const { log, onRefused } = this.#options;
    for (const [key, denial] of found) {
      // After a restart, the saved count may include part of the kernel's counter.
      const count = Math.max(1, denial.count - (this.#isFirstReading ? (log.get(key)?.count ?? 0) : 0));
      const added = { ...denial, count, policies: this.#findPolicies(denial) };
      log.add(added);
      this.#totals[denial.outcome][denial.direction] += count;
      if (denial.outcome === "refused" && denial.lastSeen >= this.#startedAt) onRefused?.(added);
      this.version++;
      yield;
    }
  }

  #findPolicies(traffic: DenialTraffic): readonly string[] {
    for (const policies of this.#options.recentPolicies()) {
      const decision = decideDenial(policies, traffic);
      if (decision.outcome === traffic.outcome && "policies" in decision) return decision.policies;
    }
    return [];
  }
}
