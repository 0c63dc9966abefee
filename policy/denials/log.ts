import { addDenials, type Denial, denialKey } from "./denial.ts";

/** The limit applies to each outcome, so that a flood of refused traffic cannot displace an audit. */
export const MAX_DENIALS = 5000;
export const RETENTION_MS = 30 * 86_400_000;

/** The denials of one node. If the log is full, the entry that was updated least recently is dropped. */
export class DenialLog {
  readonly #byOutcome = { refused: new Map<string, Denial>(), audited: new Map<string, Denial>() };
  /** When traffic was last lost because this log or a kernel set was full, as Unix time in milliseconds. */
  readonly overflowedAt: Partial<Record<Denial["outcome"], number>> = {};

  get size(): number {
    return this.#byOutcome.refused.size + this.#byOutcome.audited.size;
  }

  get(key: string): Denial | undefined {
    return this.#byOutcome.refused.get(key) ?? this.#byOutcome.audited.get(key);
  }

  /** Returns the entries, latest first. */
  list(): Denial[] {
    const { refused, audited } = this.#byOutcome;
    return [...refused.values(), ...audited.values()].sort((a, b) => b.lastSeen - a.lastSeen);
  }

  add(denial: Denial): void {
    const entries = this.#byOutcome[denial.outcome];
    const key = denialKey(denial);
    const sum = addDenials(entries.get(key), denial);
    entries.delete(key);
    entries.set(key, sum);
    if (entries.size <= MAX_DENIALS) return;
    for (const [oldest, { outcome, lastSeen }] of entries.entries().take(1)) {
      entries.delete(oldest);
      this.noteOverflow(outcome, lastSeen);
    }
  }

  noteOverflow(outcome: Denial["outcome"], at: number): void {
    this.overflowedAt[outcome] = Math.max(at, this.overflowedAt[outcome] ?? 0);
  }

  expire(now: number): void {
    for (const outcome of ["refused", "audited"] as const) {
      const entries = this.#byOutcome[outcome];
      for (const [key, { lastSeen }] of entries) if (now - lastSeen > RETENTION_MS) entries.delete(key);
      if (now - (this.overflowedAt[outcome] ?? now) > RETENTION_MS) delete this.overflowedAt[outcome];
    }
  }
}
