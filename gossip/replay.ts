const BITS = 1024;
const WORDS = BITS / 32;

/**
 * A sliding anti-replay window (RFC 6479). Accepts each counter once, in any order, and rejects counters older than the
 * window.
 */
export class ReplayWindow {
  readonly #bits = new Uint32Array(WORDS);
  #highest = -1;

  /** Records a counter. Returns false if it is a duplicate or too old. */
  accept(counter: number): boolean {
    if (counter <= this.#highest - BITS) return false;
    for (let next = Math.max(this.#highest + 1, counter - BITS + 1); next <= counter; next++) this.#set(next, false);
    this.#highest = Math.max(this.#highest, counter);
    if (this.#isSet(counter)) return false;
    this.#set(counter, true);
    return true;
  }

  #isSet(counter: number): boolean {
    const offset = counter % BITS;
    return ((this.#bits[offset >>> 5] ?? 0) & (1 << (offset & 31))) !== 0;
  }

  #set(counter: number, value: boolean): void {
    const offset = counter % BITS;
    const bit = 1 << (offset & 31);
    const word = this.#bits[offset >>> 5] ?? 0;
    this.#bits[offset >>> 5] = value ? word | bit : word & ~bit;
  }
}
