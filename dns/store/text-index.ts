import { type Arena, NULL, Words } from "./arena.ts";

/** Word offsets after the caller-defined fields. Text is packed four bytes per word. */
const ENTRY_HEADER = { next: 0, scope: 1, bytes: 2, text: 3 } as const;

/**
 * An arena hash table keyed by a numeric scope and a string. An entry is identified by the address of its
 * caller-defined fields. The table grows one bucket at a time (Litwin's linear hashing), because rehashing a million
 * entries would stall the event loop.
 */
export class TextIndex {
  readonly #arena: Arena;
  readonly #fields: number;
  readonly #buckets = new Words();
  /** The bucket count is `#round` (a power of two) plus `#split`. Buckets below `#split` use one more hash bit. */
  #round = 1;
  #split = 0;
  #size = 0;

  /** `fields` is the number of zero-initialized words reserved for the caller in each entry. */
  constructor(arena: Arena, fields: number) {
    this.#arena = arena;
    this.#fields = fields;
  }

  /** Looks up the bytes from `start` to `end`. Returns the entry or {@link NULL}. */
  find(scope: number, text: Uint8Array, start: number, end: number): number {
    let hash = scope;
    for (let at = start; at < end; at += 4) hash = mix(hash, wordAt(text, at, end));
    let entry = this.#buckets.get(this.#bucketOf(hash));
    while (entry !== NULL && !this.#matches(entry, scope, text, start, end)) entry = this.#next(entry);
    return entry;
  }

  /** Adds an entry. The key must not already exist. */
  add(scope: number, text: Uint8Array, start: number, end: number): number {
    const arena = this.#arena;
    const entry = arena.allocate(this.#wordsFor(end - start));
    const head = entry + this.#fields;
    for (let at = entry; at < head; at++) arena.set(at, 0);
    arena.set(head + ENTRY_HEADER.scope, scope);
    arena.set(head + ENTRY_HEADER.bytes, end - start);
    for (let at = start, to = head + ENTRY_HEADER.text; at < end; at += 4) arena.set(to++, wordAt(text, at, end));
    this.#link(entry);
    if (++this.#size > this.#round + this.#split) this.#grow();
    return entry;
  }

  delete(entry: number): void {
    const bucket = this.#bucketOf(this.#hashEntry(entry));
    let before = this.#buckets.get(bucket);
    if (before === entry) this.#buckets.set(bucket, this.#next(entry));
    else {
      while (this.#next(before) !== entry) before = this.#next(before);
      this.#arena.set(before + this.#fields + ENTRY_HEADER.next, this.#next(entry));
    }
    this.#arena.free(entry, this.#wordsFor(this.bytesOf(entry)));
    this.#size--;
  }

  scopeOf(entry: number): number {
    return this.#arena.get(entry + this.#fields + ENTRY_HEADER.scope);
  }

  /** Returns the length of an entry's text, in bytes. */
  bytesOf(entry: number): number {
    return this.#arena.get(entry + this.#fields + ENTRY_HEADER.bytes);
  }

  /** Copies an entry's text to offset `at` and returns the end offset. */
  copyText(entry: number, to: Uint8Array, at: number): number {
    const bytes = this.bytesOf(entry);
    const text = entry + this.#fields + ENTRY_HEADER.text;
    for (let index = 0, word = 0; index < bytes; index++, word >>= 8) {
      if ((index & 3) === 0) word = this.#arena.get(text + (index >> 2));
      to[at + index] = word;
    }
    return at + bytes;
  }

  /**
   * Yields `read(entry)` for each entry in arbitrary order. The table may change during iteration; entries that exist
   * throughout are visited exactly once.
   */
  *map<T>(read: (entry: number) => T): Generator<T> {
    const stride = this.#round;
    for (let first = 0; first < stride; first++) {
      const found: T[] = [];
      // Include the buckets that have been split from bucket `first` since iteration began.
      for (let bucket = first; bucket < this.#round + this.#split; bucket += stride) {
        for (let entry = this.#buckets.get(bucket); entry !== NULL; entry = this.#next(entry)) found.push(read(entry));
      }
      yield* found;
    }
  }

  #matches(entry: number, scope: number, text: Uint8Array, start: number, end: number): boolean {
    if (this.scopeOf(entry) !== scope || this.bytesOf(entry) !== end - start) return false;
    for (let at = start, from = entry + this.#fields + ENTRY_HEADER.text; at < end; at += 4) {
      if (this.#arena.get(from++) !== wordAt(text, at, end)) return false;
    }
    return true;
  }

  #grow(): void {
    let entry = this.#buckets.get(this.#split);
    this.#buckets.set(this.#split, NULL);
    if (++this.#split === this.#round) {
      this.#round *= 2;
      this.#split = 0;
    }
    while (entry !== NULL) {
      const next = this.#next(entry);
      this.#link(entry);
      entry = next;
    }
  }

  #link(entry: number): void {
    const bucket = this.#bucketOf(this.#hashEntry(entry));
    this.#arena.set(entry + this.#fields + ENTRY_HEADER.next, this.#buckets.get(bucket));
    this.#buckets.set(bucket, entry);
  }

  #next(entry: number): number {
    return this.#arena.get(entry + this.#fields + ENTRY_HEADER.next);
  }

  #hashEntry(entry: number): number {
    const end = entry + this.#wordsFor(this.bytesOf(entry));
    let hash = this.scopeOf(entry);
    for (let at = entry + this.#fields + ENTRY_HEADER.text; at < end; at++) hash = mix(hash, this.#arena.get(at));
    return hash;
  }

  #bucketOf(hash: number): number {
    const bits = mix(hash, 0);
    const bucket = bits & (this.#round - 1);
    return bucket < this.#split ? bits & (2 * this.#round - 1) : bucket;
  }

  #wordsFor(bytes: number): number {
    return this.#fields + ENTRY_HEADER.text + ((bytes + 3) >> 2);
  }
}

/** Reads up to four bytes, little-endian. */
function wordAt(text: Uint8Array, at: number, end: number): number {
  let word = 0;
  for (let index = Math.min(at + 4, end) - 1; index >= at; index--) word = (word << 8) | (text[index] ?? 0);
  return word;
}

function mix(hash: number, word: number): number {
  const product = Math.imul(Math.imul(hash, 0x85ebca6b) ^ word, 0x9e3779b1);
  return product ^ (product >>> 16);
}
