import { backoffMs } from "../../lib/backoff.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Edge } from "../../lib/edge.ts";
import { edgeKey } from "../traffic/edge.ts";
import type { ClientFailure } from "./report.ts";

/** A path is examined after it has failed in this many readings, which excludes scans and single lost packets. */
const MIN_READINGS = 2;
/** A path without a failure for this long is no longer reported. It exceeds the interval of regular readings. */
const QUIET_MS = 13_000;
/** The cause of a reported failure can change. */
const RECAPTURE_MS = 30_000;
/** The pause after a capture without a finding. It doubles each time. */
const BACKOFF_MS = { unseen: 1000, harmless: 20_000, max: 600_000 } as const;
/** Paths that never worked have a separate budget, so that intended denials cannot delay a real failure. */
const BUDGETS = { worked: { burst: 6, refillMs: 10_000 }, unknown: { burst: 4, refillMs: 30_000 } } as const;
const MIN_GAP_MS = 1000;
const MAX_SUSPECTS = 256;
/** The number of suspects that one routine step looks at. */
const MAX_STEPS = 8;
const MAX_REMEMBERED = 8192;

export interface CountedPath extends Edge {
  readonly attempts: number;
  readonly accepted: number;
  readonly resets: number;
}

/** A failing path that is due for a capture. */
export interface Case extends Edge {
  /** How the path last worked, if it ever did. */
  readonly worked: "direct" | "translated" | undefined;
  readonly hasResets: boolean;
  /** True if this node's kernel has dropped packets of the path. */
  readonly hasDrops: boolean;
}

/** The result of a capture. */
export type Outcome = Omit<ClientFailure, "since"> | "harmless" | "unseen";

type Symptom = "silence" | "reset" | "drop";

interface Suspect {
  readonly path: Edge;
  /** Unix time. All other times are monotonic. */
  since: number;
  lastAt: number;
  readings: number;
  readonly symptoms: Set<Symptom>;
  dueAt: number;
  captures: number;
  failure?: Omit<ClientFailure, "since"> | undefined;
}

/** Tracks the paths on which real clients fail, and decides which one is captured next. */
export class ClientMonitor {
  /** The number of captures by result. */
  readonly captures = { fault: 0, harmless: 0, unseen: 0 };
  readonly #clock: Clock;
  readonly #suspects = new Map<string, Suspect>();
  readonly #worked = new Map<string, Case["worked"]>();
  /** The time at which each budget is full again. */
  readonly #fullAt = { worked: Number.NEGATIVE_INFINITY, unknown: Number.NEGATIVE_INFINITY };
  #countedAt = Number.NEGATIVE_INFINITY;
  #readAt = Number.NEGATIVE_INFINITY;
  #isExamining = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if clients have recently opened connections or failed. */
  get isBusy(): boolean {
    return this.#clock.monotonic() - this.#countedAt <= QUIET_MS;
  }

  /** Records the end of a reading of the counters. */
  finishReading(): void {
    this.#readAt = this.#clock.monotonic();
  }

  /** Records a path's counts in one reading. */
  count(path: CountedPath): void {
    const { attempts, accepted, resets, ...ends } = path;
    const direct = { ...ends, backend: ends.destination };
    if (attempts > 0) this.#countedAt = this.#clock.monotonic();
    if (accepted === 0) {
      // Many UDP protocols never reply.
      const isExpected = path.protocol === "tcp" || this.#worked.has(edgeKey(direct));
      if (attempts > 0 && isExpected) this.fail(ends, resets > 0 ? "reset" : "silence");
      return;
    }
    // A drop has the addresses from before or after the translation.
    const translated = { ...ends, destination: ends.backend };
    for (const each of [ends, direct, translated]) this.#suspects.delete(edgeKey(each));
    this.#remember(direct, path.backend === path.destination ? "direct" : "translated");
    if (path.backend !== path.destination) this.#remember(translated, "direct");
    // The failure may have begun during this reading. An attempt that is only in flight succeeds in the next one.
    const hasRoom = this.#suspects.size < MAX_SUSPECTS / 2;
    if (path.protocol === "tcp" && attempts > accepted + resets && hasRoom) this.fail(ends, "silence");
  }

  /** Records that a path failed in one reading. */
  fail(path: Edge, symptom: Symptom): void {
    const now = this.#clock.monotonic();
    const key = edgeKey(path);
    this.#countedAt = now;
    const known = this.#suspects.get(key);
    if (known === undefined && !this.#makeRoom(path)) return;
    const suspect: Suspect = known ?? {
      path,
      since: 0,
      lastAt: now,
      readings: 0,
      symptoms: new Set(),
      dueAt: now,
      captures: 0,
    };
    if (known === undefined || !this.#isActive(known)) {
      if (suspect.failure !== undefined) Object.assign(suspect, { failure: undefined, dueAt: now, captures: 0 });
      Object.assign(suspect, { since: this.#clock.now(), readings: 0 });
    }
    // A new symptom can have a new cause.
    if (!suspect.symptoms.has(symptom)) Object.assign(suspect, { dueAt: now, captures: 0 });
    suspect.symptoms.add(symptom);
    // The counters and the drops of one reading arrive separately.
    if (suspect.readings === 0 || now - suspect.lastAt >= MIN_GAP_MS) suspect.readings += 1;
    suspect.lastAt = now;
    this.#suspects.set(key, suspect);
  }

  /**
   * Examines the most urgent path, unless a capture is running. `prepare` returns the capture, or undefined if the path
   * needs none. It must not throw.
   */
  async examine(prepare: (path: Case) => (() => Promise<Outcome>) | undefined): Promise<void> {
    if (this.#isExamining) return;
    this.#isExamining = true;
    for (const suspect of this.#listDue().slice(0, MAX_STEPS)) {
      const worked = this.#findWorked(suspect.path);
      const [hasResets, hasDrops] = [suspect.symptoms.has("reset"), suspect.symptoms.has("drop")];
      const capture = prepare({ ...suspect.path, worked, hasResets, hasDrops });
      if (capture === undefined) {
        this.#conclude(suspect, "harmless");
        continue;
      }
      this.#spend(worked);
      const outcome = await capture().catch(() => "unseen" as const);
      this.captures[typeof outcome === "string" ? outcome : "fault"] += 1;
      this.#conclude(suspect, outcome);
      break;
    }
    this.#isExamining = false;
  }

  /** Discards the evidence about some paths, including a running capture. Further failures start a new case. */
  forget(isObsolete: (path: Edge) => boolean): void {
    for (const [key, { path }] of this.#suspects) if (isObsolete(path)) this.#suspects.delete(key);
  }

  failures(): ClientFailure[] {
    return [...this.#suspects.values()].flatMap((suspect) =>
      suspect.failure !== undefined && this.#isActive(suspect) ? { ...suspect.failure, since: suspect.since } : [],
    );
  }

  #listDue(): Suspect[] {
    const now = this.#clock.monotonic();
    const rank = ({ path, failure }: Suspect) => (failure ? 2 : 0) + (this.#findWorked(path) ? 0 : 1);
    return [...this.#suspects.values()]
      .filter((each) => each.dueAt <= now && this.#isActive(each) && this.#isWorthCapture(each))
      .sort((a, b) => rank(a) - rank(b) || a.captures - b.captures || b.lastAt - a.lastAt);
  }

  #isWorthCapture({ path, readings, captures, lastAt }: Suspect): boolean {
    const worked = this.#findWorked(path);
    if (readings >= MIN_READINGS) return this.#hasBudget(worked, 1);
    // A client with a long timeout makes no second attempt for a while, but it repeats its SYN.
    const isWaiting = worked !== undefined && captures === 0 && this.#readAt - lastAt >= MIN_GAP_MS;
    return isWaiting && this.#hasBudget(worked, BUDGETS.worked.burst - 1);
  }

  #conclude(suspect: Suspect, outcome: Outcome): void {
    const now = this.#clock.monotonic();
    if (typeof outcome !== "string") {
      Object.assign(suspect, { failure: outcome, dueAt: now + RECAPTURE_MS, captures: 0 });
      return;
    }
    suspect.dueAt = now + backoffMs({ first: BACKOFF_MS[outcome], max: BACKOFF_MS.max }, ++suspect.captures);
    // The next capture needs a new failure.
    suspect.readings = MIN_READINGS - 1;
    if (outcome === "harmless") suspect.failure = undefined;
  }

  #hasBudget(worked: Case["worked"], captures: number): boolean {
    const name = worked ? "worked" : "unknown";
    const { burst, refillMs } = BUDGETS[name];
    return this.#fullAt[name] - this.#clock.monotonic() <= (burst - captures) * refillMs;
  }

  #spend(worked: Case["worked"]): void {
    const name = worked ? "worked" : "unknown";
    this.#fullAt[name] = Math.max(this.#fullAt[name], this.#clock.monotonic()) + BUDGETS[name].refillMs;
  }

  #findWorked(path: Edge): Case["worked"] {
    return this.#worked.get(edgeKey({ ...path, backend: path.destination }));
  }

  #remember(path: Edge, how: Case["worked"]): void {
    const key = edgeKey(path);
    this.#worked.delete(key);
    this.#worked.set(key, how);
    if (this.#worked.size > MAX_REMEMBERED) this.#worked.delete(this.#worked.keys().next().value ?? "");
  }

  /** A scan must not displace a path that is reported or that worked before. */
  #makeRoom(path: Edge): boolean {
    if (this.#suspects.size < MAX_SUSPECTS) return true;
    const isImportant = this.#findWorked(path) !== undefined;
    // The oldest entries are enough, and keep the cost of a large scan linear.
    for (const [key, other] of this.#suspects.entries().take(isImportant ? MAX_SUSPECTS : MAX_STEPS)) {
      const isSpare = isImportant && other.failure === undefined && this.#findWorked(other.path) === undefined;
      if (isSpare || !this.#isActive(other)) return this.#suspects.delete(key);
    }
    return false;
  }

  #isActive({ lastAt }: Suspect): boolean {
    return this.#clock.monotonic() - lastAt <= QUIET_MS;
  }
}
