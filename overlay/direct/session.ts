// Both nodes of a path send one probe per tick. A probe repeats the number of the last probe that its sender received,
// so a recent number proves both directions.

export const PROBE_INTERVAL_MS = 1000;
/** The ticks of two nodes are not aligned, so a number can take two ticks to return. */
const NORMAL_LAG = 2;
/** A path fails when its newest confirmed probe is this many ticks old. One lost probe is tolerated. */
const FAILED_LAG = 4;
/** The number of good ticks before a path is used: at first, after a failure, and after many failures. */
const HOLD = { first: 3, afterFailure: 10, max: 320 } as const;
/** After this many good ticks, earlier failures no longer count. */
const STABLE_TICKS = 600;

const VERSION = 1;
export const PROBE_HEADER_BYTES = 10;

/** The content of a probe. Its encoding is a wire format between nodes. */
export interface Probe {
  /** Starts at a random value, so that a host that does not see the probes cannot confirm them. */
  readonly number: number;
  readonly echo: number;
  /** True if the sender would use the path. */
  readonly isReady: boolean;
}

/** Writes the header. The rest of the datagram is padding. */
export function writeProbe(datagram: Uint8Array, { number, echo, isReady }: Probe): void {
  const view = new DataView(datagram.buffer, datagram.byteOffset, PROBE_HEADER_BYTES);
  view.setUint8(0, VERSION);
  view.setUint8(1, Number(isReady));
  view.setUint32(2, number);
  view.setUint32(6, echo);
}

export function readProbe(datagram: Uint8Array): Probe | undefined {
  if (datagram.length < PROBE_HEADER_BYTES || datagram[0] !== VERSION) return undefined;
  const view = new DataView(datagram.buffer, datagram.byteOffset, PROBE_HEADER_BYTES);
  return { isReady: (view.getUint8(1) & 1) === 1, number: view.getUint32(2), echo: view.getUint32(6) };
}

/** `one-way` means that only the peer's probes arrive. `holding` means that the path works, but not for long enough. */
export type PathState = "starting" | "silent" | "one-way" | "holding" | "direct";

/** Decides whether one path is used. Counts ticks instead of time, so a stall of this agent is not a failure. */
export class ProbeSession {
  readonly #firstNumber: number;
  #tick = 0;
  #confirmedAt = Number.NEGATIVE_INFINITY;
  #heardAt = Number.NEGATIVE_INFINITY;
  #echo = 0;
  #isPeerReady = false;
  #goodTicks = 0;
  #hold: number = HOLD.first;

  constructor(firstNumber: number) {
    this.#firstNumber = firstNumber;
  }

  get state(): PathState {
    if (this.#isReady && this.#isPeerReady) return "direct";
    const isWorking = this.#tick - this.#confirmedAt < FAILED_LAG;
    if (this.#hold === HOLD.first && (isWorking || this.#tick <= FAILED_LAG)) return "starting";
    if (isWorking) return "holding";
    return this.#tick - this.#heardAt < FAILED_LAG ? "one-way" : "silent";
  }

  receive({ number, echo, isReady }: Probe): void {
    this.#echo = number;
    this.#heardAt = this.#tick;
    const sentAt = (echo - this.#firstNumber) >>> 0;
    if (sentAt === 0 || sentAt > this.#tick || sentAt < this.#confirmedAt) return;
    this.#confirmedAt = sentAt;
    this.#isPeerReady = isReady;
  }

  /** Advances by one tick, and returns the probe to send. */
  advance(): Probe {
    const lag = ++this.#tick - this.#confirmedAt;
    if (lag >= FAILED_LAG) this.#fail();
    else if (lag <= NORMAL_LAG && ++this.#goodTicks >= STABLE_TICKS) this.#hold = HOLD.first;
    return { number: (this.#firstNumber + this.#tick) >>> 0, echo: this.#echo, isReady: this.#isReady };
  }

  get #isReady(): boolean {
    return this.#goodTicks >= this.#hold;
  }

  #fail(): void {
    if (this.#isReady) this.#hold = Math.min(HOLD.max, Math.max(HOLD.afterFailure, 2 * this.#hold));
    this.#goodTicks = 0;
    this.#isPeerReady = false;
  }
}
