import { type Name, writeName } from "../name.ts";
import { EMPTY, FNV_OFFSET_BASIS, FNV_PRIME, REGION_WORDS, REMOVED } from "./layout.ts";

/**
 * A mark is the 32-bit hash of a name and a kind. Marks tell the workers about names that have no table entry. A hash
 * collision only sends a query to the main thread.
 */
export const MARK = {
  /** The name exists. */
  name: -1,
  /** A zone begins at the name. */
  zone: -2,
  /** An alias or the client may change the answer for the name and for all names below it. */
  reserved: -3,
} as const;

const FIRST_SLOTS_LOG2 = 10;
/** The slots for this number of marks take 8 MiB. */
const MAX_MARKS = 2 ** 20;
/** Replaces the slot array descriptor while a mark is missing from the set. */
const INCOMPLETE = 0;

const scratch = new Uint8Array(256);

/** Extends the hash of a name by the preceding byte, so that one pass yields the hashes of all its domains. */
export function prependByte(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, FNV_PRIME);
}

/** `kind` is a {@link MARK} or the descriptor of a container's socket. */
export function toMark(hash: number, kind: number): number {
  const product = Math.imul(hash ^ kind, 0x9e3779b1);
  const mark = product ^ (product >>> 15);
  return mark === EMPTY || mark === REMOVED ? REMOVED + 1 : mark;
}

export function markName(name: Name, kind: number): number {
  let hash = FNV_OFFSET_BASIS;
  // The root label is not hashed.
  for (let at = writeName(name, scratch) - 2; at >= 0; at--) hash = prependByte(hash, scratch[at] ?? 0);
  return toMark(hash, kind);
}

/** Reads the set that the control word describes. Returns false only if the mark is certainly absent. */
export function mayHaveMark(words: Int32Array, control: number, mark: number): boolean {
  const slots = Atomics.load(words, control);
  if (slots === INCOMPLETE) return true;
  const first = (slots >>> 5) * REGION_WORDS;
  const mask = (1 << (slots & 31)) - 1;
  for (let index = mark & mask; ; index = (index + 1) & mask) {
    const found = Atomics.load(words, first + index);
    if (found === mark) return true;
    if (found === EMPTY) return false;
  }
}

/** The allocator of the shared table. Sizes and offsets are in words. */
export interface SlotAllocator {
  /** Returns a block of empty slots, or undefined if the table is full. */
  readonly allocate: (words: number) => number | undefined;
  readonly retire: (offset: number, words: number) => void;
}

/** A multiset of marks in the shared table, with one word per slot. The main thread is the only writer. */
export class MarkSet {
  readonly #words: Int32Array;
  readonly #control: number;
  readonly #allocator: SlotAllocator;
  #first = 0;
  #slots = 0;
  #liveMarks = 0;
  #usedSlots = 0;
  /** The number of marks that did not fit. While there are any, readers assume that the set has every mark. */
  #omittedMarks = 0;

  /** `control` is the offset of the word that describes the slot array. */
  constructor(words: Int32Array, control: number, allocator: SlotAllocator) {
    this.#words = words;
    this.#control = control;
    this.#allocator = allocator;
    this.#rebuild(2 ** FIRST_SLOTS_LOG2);
  }

  add(mark: number): void {
    if (!this.#makeRoom()) {
      this.#omittedMarks++;
      this.#publishSlots();
      return;
    }
    const slot = this.#findSlot(mark, REMOVED);
    if (this.#words[slot] === EMPTY) this.#usedSlots++;
    Atomics.store(this.#words, slot, mark);
    this.#liveMarks++;
  }

  /** Removes one occurrence of a mark that was added. */
  delete(mark: number): void {
    const slot = this.#slots === 0 ? undefined : this.#findSlot(mark, mark);
    if (slot !== undefined && this.#words[slot] === mark) {
      Atomics.store(this.#words, slot, REMOVED);
      this.#liveMarks--;
    } else {
      this.#omittedMarks--;
      this.#publishSlots();
    }
  }

  /** Returns the first slot in the mark's probe sequence that is empty or holds `content`. */
  #findSlot(mark: number, content: number): number {
    const mask = this.#slots - 1;
    for (let index = mark & mask; ; index = (index + 1) & mask) {
      const found = this.#words[this.#first + index];
      if (found === EMPTY || found === content) return this.#first + index;
    }
  }

  /** Rebuilds the slot array when 75% of the slots are in use. Returns false if the set cannot take another mark. */
  #makeRoom(): boolean {
    if (this.#liveMarks >= MAX_MARKS || this.#slots === 0) return false;
    if (this.#usedSlots * 4 < this.#slots * 3) return true;
    return this.#rebuild(this.#liveMarks * 2 > this.#slots ? this.#slots * 2 : this.#slots);
  }

  #rebuild(slots: number): boolean {
    const first = this.#allocator.allocate(slots);
    if (first === undefined) return false;
    const [oldFirst, oldSlots] = [this.#first, this.#slots];
    [this.#first, this.#slots, this.#usedSlots] = [first, slots, this.#liveMarks];
    for (let slot = oldFirst; slot < oldFirst + oldSlots; slot++) {
      const mark = this.#words[slot] ?? EMPTY;
      if (mark !== EMPTY && mark !== REMOVED) this.#words[this.#findSlot(mark, EMPTY)] = mark;
    }
    this.#publishSlots();
    if (oldSlots > 0) this.#allocator.retire(oldFirst, oldSlots);
    return true;
  }

  #publishSlots(): void {
    const isComplete = this.#omittedMarks === 0 && this.#slots > 0;
    const descriptor = ((this.#first / REGION_WORDS) << 5) | Math.log2(this.#slots);
    Atomics.store(this.#words, this.#control, isComplete ? descriptor : INCOMPLETE);
  }
}
