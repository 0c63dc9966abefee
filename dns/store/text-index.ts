import { type Arena, NULL, Words } from "./arena.ts";

/** Words of an entry behind its user's fields. The text has four bytes in each word. */
const HEAD = { next: 0, scope: 1, bytes: 2, text: 3 } as const;

/** A hash table in an arena, keyed by a number (the scope) and a text. An entry is the address of its user's fields.
 *  It grows one bucket at a time (Litwin's linear hashing): doubling a million entries would stall the event loop. */
export class TextIndex {
  readonly #arena: Arena;
  readonly #fields: number;
  readonly #buckets = new Words();
  /** There are `#round + #split` buckets. `#round` is a power of two; those below `#split` use one more bit. */
  #round = 1;
  #split = 0;
  #size = 0;

  /** `fields`: words at the start of each entry that are the user's. They begin as 0. */
  constructor(arena: Arena, fields: number) {
    this.#arena = arena;
    this.#fields = fields;
  }

  /** The entry of the bytes from `start` to `end`, or {@link NULL}. */
  find(scope: number, text: Uint8Array, start: number, end: number): number {
    let hash = scope;
    for (let at = start; at < end; at += 4) hash = mix(hash, wordAt(text, at, end));
    let entry = this.#buckets.get(this.#bucketOf(hash));
    while (entry !== NULL && !this.#matches(entry, scope, text, start, end)) entry = this.#next(entry);
    return entry;
  }

  /** Makes an entry that isn't there yet. */
  add(scope: number, text: Uint8Array, start: number, end: number): number {
    const arena = this.#arena;
    const entry = arena.allocate(this.#wordsFor(end - start));
    const head = entry + this.#fields;
    for (let at = entry; at < head; at++) arena.set(at, 0);
    arena.set(head + HEAD.scope, scope);
    arena.set(head + HEAD.bytes, end - start);
    for (let at = start, to = head + HEAD.text; at < end; at += 4) arena.set(to++, wordAt(text, at, end));
    this.#link(entry);
    if (++this.#size > this.#round + this.#split) this.#grow();
    return entry;
  }

  delete(entry: number): void {
    const bucket = this.#bucketOf(this.#hashOf(entry));
    let before = this.#buckets.get(bucket);
    if (before === entry) this.#buckets.set(bucket, this.#next(entry));
    else {
      while (this.#next(before) !== entry) before = this.#next(before);
      this.#arena.set(before + this.#fields + HEAD.next, this.#next(entry));
    }
    this.#arena.free(entry, this.#wordsFor(this.bytesOf(entry)));
    this.#size--;
  }

  scopeOf(entry: number): number {
    return this.#arena.get(entry + this.#fields + HEAD.scope);
  }

  /** Length of an entry's text. */
  bytesOf(entry: number): number {
    return this.#arena.get(entry + this.#fields + HEAD.bytes);
  }

  /** Copies an entry's text to an offset; returns where it ends. */
  copyText(entry: number, to: Uint8Array, at: number): number {
    const bytes = this.bytesOf(entry);
    const text = entry + this.#fields + HEAD.text;
    for (let index = 0, word = 0; index < bytes; index++, word >>>= 8) {
      if (index % 4 === 0) word = this.#arena.get(text + index / 4);
      to[at + index] = word;
    }
    return at + bytes;
  }

  /** What `read` makes of each entry, in no order. The table may change between two of them: entries that stay
   *  throughout come exactly once. */
  *map<T>(read: (entry: number) => T): Generator<T> {
    const stride = this.#round;
    for (let first = 0; first < stride; first++) {
      const found: T[] = [];
      // All buckets that this one has been split into since.
      for (let bucket = first; bucket < this.#round + this.#split; bucket += stride) {
        for (let entry = this.#buckets.get(bucket); entry !== NULL; entry = this.#next(entry)) found.push(read(entry));
      }
      yield* found;
    }
  }

  #matches(entry: number, scope: number, text: Uint8Array, start: number, end: number): boolean {
    if (this.scopeOf(entry) !== scope || this.bytesOf(entry) !== end - start) return false;
    for (let at = start, from = entry + this.#fields + HEAD.text; at < end; at += 4) {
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
    const bucket = this.#bucketOf(this.#hashOf(entry));
    this.#arena.set(entry + this.#fields + HEAD.next, this.#buckets.get(bucket));
    this.#buckets.set(bucket, entry);
  }

  #next(entry: number): number {
    return this.#arena.get(entry + this.#fields + HEAD.next);
  }

  #hashOf(entry: number): number {
    const end = entry + this.#wordsFor(this.bytesOf(entry));
    let hash = this.scopeOf(entry);
    for (let at = entry + this.#fields + HEAD.text; at < end; at++) hash = mix(hash, this.#arena.get(at));
    return hash;
  }

  #bucketOf(hash: number): number {
    const bits = mix(hash, 0);
    const bucket = bits & (this.#round - 1);
    return bucket < this.#split ? bits & (2 * this.#round - 1) : bucket;
  }

  #wordsFor(bytes: number): number {
    return this.#fields + HEAD.text + Math.ceil(bytes / 4);
  }
}

/** Up to four bytes, the first lowest. */
function wordAt(text: Uint8Array, at: number, end: number): number {
  let word = 0;
  for (let index = Math.min(at + 4, end) - 1; index >= at; index--) word = (word << 8) | (text[index] ?? 0);
  return word;
}

function mix(hash: number, word: number): number {
  const product = Math.imul(Math.imul(hash, 0x85ebca6b) ^ word, 0x9e3779b1);
  return product ^ (product >>> 16);
}
