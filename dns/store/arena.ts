import type { int32 } from "bun";
import { SIZE_CLASSES, sizeClass, wordsOfClass } from "./size-class.ts";

const PAGE_BITS = 12;
const PAGE_WORDS = 1 << PAGE_BITS;

/** The null block address. */
export const NULL = 0;

/** A paged, zero-initialized array of 32-bit integers that grows without copying. */
export class Words {
  readonly #pages: Int32Array[] = [];

  get(at: number): int32 {
    return (this.#pages[at >> PAGE_BITS]?.[at & (PAGE_WORDS - 1)] ?? 0) | 0;
  }

  set(at: number, value: number): void {
    let page = this.#pages[at >> PAGE_BITS];
    if (page === undefined) {
      page = new Int32Array(PAGE_WORDS);
      this.#pages[at >> PAGE_BITS] = page;
    }
    page[at & (PAGE_WORDS - 1)] = value;
  }

  /** Increments the word at offset `at` and returns its new value. */
  add(at: number, delta: number): number {
    const sum = this.get(at) + delta;
    this.set(at, sum);
    return sum;
  }
}

/** Manually allocated blocks of words. The blocks add no garbage collection work and are much smaller than objects. */
export class Arena extends Words {
  /** Head of the free list for each size class. */
  readonly #free = new Int32Array(SIZE_CLASSES);
  #end = NULL + 1;
  #used = 0;

  /** Number of allocated words. */
  get used(): number {
    return this.#used;
  }

  /** Returns the address of an uninitialized block. */
  allocate(words: number): number {
    const size = sizeClass(words);
    const free = this.#free[size] ?? NULL;
    this.#used += wordsOfClass(size);
    if (free !== NULL) {
      this.#free[size] = this.get(free);
      return free;
    }
    const block = this.#end;
    this.#end += wordsOfClass(size);
    return block;
  }

  free(block: number, words: number): void {
    const size = sizeClass(words);
    this.#used -= wordsOfClass(size);
    this.set(block, this.#free[size] ?? NULL);
    this.#free[size] = block;
  }

  /** Resizes a block like realloc and returns its address. A zero-length block is {@link NULL}. */
  resize(block: number, before: number, after: number): number {
    if (sizeClass(before) === sizeClass(after)) return block;
    const moved = after === 0 ? NULL : this.allocate(after);
    for (let index = 0; index < Math.min(before, after); index++) this.set(moved + index, this.get(block + index));
    if (before > 0) this.free(block, before);
    return moved;
  }
}
