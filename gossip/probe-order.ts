/**
 * Visits slots 0 to n−1 once per round, in a new random order each round. A random start and a random step coprime to n
 * generate the permutation without storing it.
 */
export class ProbeOrder {
  readonly #random: () => number;
  #length = 0;
  #position = 0;
  #step = 1;
  #remainingSlots = 0;

  constructor(random: () => number) {
    this.#random = random;
  }

  /** Returns the next slot, or -1 if `length` is 0. */
  next(length: number): number {
    if (length === 0) return -1;
    if (this.#remainingSlots === 0 || length !== this.#length) this.#startRound(length);
    this.#remainingSlots--;
    this.#position = (this.#position + this.#step) % length;
    return this.#position;
  }

  #startRound(length: number): void {
    this.#length = length;
    this.#remainingSlots = length;
    this.#position = Math.floor(this.#random() * length);
    this.#step = 1 + Math.floor(this.#random() * length);
    while (commonDivisor(this.#step, length) > 1) this.#step++;
  }
}

function commonDivisor(a: number, b: number): number {
  return b === 0 ? a : commonDivisor(b, a % b);
}
