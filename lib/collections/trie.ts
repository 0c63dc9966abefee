import { hashKey } from "../text/hash.ts";

/** Bits of the hash that choose a child at each level. */
const BITS = 5;
const MASK = 31;

/** An entry. Hash collisions form a linked list sorted by key. */
interface Leaf<T> {
  readonly hash: number;
  readonly key: string;
  readonly value: T;
  readonly next: Leaf<T> | undefined;
  readonly children?: undefined;
}

/** `bitmap` has one set bit per child, and `children` is in bit order. */
interface Branch<T> {
  readonly bitmap: number;
  readonly children: readonly TrieNode<T>[];
}

type TrieNode<T> = Leaf<T> | Branch<T>;

const filters = new WeakMap<object, unknown>();

/** An entry that differs between two maps. Undefined means absent. */
export interface Difference<T> {
  readonly key: string;
  readonly before: T | undefined;
  readonly after: T | undefined;
}

/**
 * An immutable map with string keys, implemented as a hash array mapped trie (Bagwell, "Ideal Hash Trees", 2001).
 * `with` and `without` copy one path in O(log32 n), which makes snapshots cheap. The form is canonical: equal contents
 * have the same structure and iteration order, regardless of history.
 */
export class TrieMap<T> {
  readonly size: number;
  readonly #root: TrieNode<T> | undefined;

  private constructor(root: TrieNode<T> | undefined, size: number) {
    this.#root = root;
    this.size = size;
  }

  static empty<T>(): TrieMap<T> {
    return new TrieMap<T>(undefined, 0);
  }

  /**
   * Returns a function that combines the results of `select` for a map's values, in iteration order. It keeps the
   * result of each subtree for as long as the subtree exists, so a call visits only the parts that earlier calls have
   * not seen. Both callbacks must be pure, and `combine` must be associative with `empty` as its identity.
   */
  static createReducer<T, R extends {}>(
    select: (value: T) => R,
    combine: (a: R, b: R) => R,
    empty: R,
  ): (map: TrieMap<T>) => R {
    const results = new WeakMap<Branch<T>, R>();
    const reduce = (node: TrieNode<T> | undefined): R => {
      if (node === undefined) return empty;
      if (isLeaf(node)) return combine(select(node.value), reduce(node.next));
      let result = results.get(node);
      if (result === undefined) {
        result = empty;
        for (const child of node.children) result = combine(result, reduce(child));
        results.set(node, result);
      }
      return result;
    };
    return (map) => reduce(map.#root);
  }

  /** Returns a {@link createReducer | reducer} that counts the matching values. */
  static createCounter<T>(matches: (value: T) => boolean): (map: TrieMap<T>) => number {
    return TrieMap.createReducer(
      (value: T) => Number(matches(value)),
      (a, b) => a + b,
      0,
    );
  }

  /** Returns a {@link createReducer | reducer} that lists the matching values. Use it only if few values match. */
  static createFilter<T>(matches: (value: T) => boolean): (map: TrieMap<T>) => readonly T[] {
    const none: readonly T[] = [];
    return TrieMap.createReducer(
      (value: T) => (matches(value) ? [value] : none),
      (a, b) => (a === none ? b : b === none ? a : a.concat(b)),
      none,
    );
  }

  /** Runs a {@link createFilter | filter} that is kept for each `matches`. Pass the same function on every call. */
  select(matches: (value: T) => boolean): readonly T[] {
    const filter = filters.getOrInsertComputed(matches, () => TrieMap.createFilter(matches));
    return (filter as (map: TrieMap<T>) => readonly T[])(this);
  }

  get(key: string): T | undefined {
    return this.#find(key)?.value;
  }

  has(key: string): boolean {
    return this.#find(key) !== undefined;
  }

  with(key: string, value: T): TrieMap<T> {
    const leaf = { hash: hashKey(key), key, value, next: undefined };
    const root = this.#root === undefined ? leaf : insert(this.#root, leaf, 0);
    return new TrieMap(root, this.has(key) ? this.size : this.size + 1);
  }

  /** Returns this map if the key is absent. */
  without(key: string): TrieMap<T> {
    if (this.#root === undefined || !this.has(key)) return this;
    return new TrieMap(remove(this.#root, hashKey(key), key, 0), this.size - 1);
  }

  /** Yields the differences from `before`. Skips shared subtrees, so the cost is proportional to the changes. */
  *since(before: TrieMap<T>): Generator<Difference<T>> {
    yield* differences(before.#root, this.#root);
  }

  keys(): Generator<string> {
    return walk(this.#root, ({ key }) => key);
  }

  values(): Generator<T> {
    return walk(this.#root, ({ value }) => value);
  }

  /** Iterates in hash order, which is arbitrary but deterministic. */
  [Symbol.iterator](): Generator<readonly [string, T]> {
    return walk(this.#root, toEntry);
  }

  #find(key: string): Leaf<T> | undefined {
    const hash = hashKey(key);
    let node = this.#root;
    for (let shift = 0; node !== undefined; shift += BITS) {
      if (isLeaf(node)) return findLeaf(node, key);
      const bit = hashBit(hash, shift);
      node = (node.bitmap & bit) === 0 ? undefined : node.children[childIndex(node.bitmap, bit)];
    }
    return undefined;
  }
}

function insert<T>(node: TrieNode<T>, leaf: Leaf<T>, shift: number): TrieNode<T> {
  if (isLeaf(node)) return node.hash === leaf.hash ? merge(node, leaf) : split(node, leaf, shift);
  const bit = hashBit(leaf.hash, shift);
  const position = childIndex(node.bitmap, bit);
  const child = node.children[position];
  if ((node.bitmap & bit) === 0 || child === undefined)
    return { bitmap: node.bitmap | bit, children: node.children.toSpliced(position, 0, leaf) };
  return { bitmap: node.bitmap, children: node.children.with(position, insert(child, leaf, shift + BITS)) };
}

/** Inserts or replaces an entry in a collision list. */
function merge<T>(first: Leaf<T> | undefined, added: Leaf<T>): Leaf<T> {
  if (first === undefined || added.key < first.key) return { ...added, next: first };
  if (added.key === first.key) return { ...added, next: first.next };
  return { ...first, next: merge(first.next, added) };
}

/** Removes an entry from a collision list. */
function drop<T>(first: Leaf<T>, key: string): Leaf<T> | undefined {
  if (first.key === key) return first.next;
  return { ...first, next: first.next && drop(first.next, key) };
}

function findLeaf<T>(first: Leaf<T>, key: string): Leaf<T> | undefined {
  let leaf: Leaf<T> | undefined = first;
  while (leaf !== undefined && leaf.key !== key) leaf = leaf.next;
  return leaf;
}

function isLeaf<T>(node: TrieNode<T>): node is Leaf<T> {
  return node.children === undefined;
}

/** Builds a branch for two leaves whose hashes diverge at this level or deeper. */
function split<T>(a: Leaf<T>, b: Leaf<T>, shift: number): Branch<T> {
  const bitA = hashBit(a.hash, shift);
  const bitB = hashBit(b.hash, shift);
  if (bitA === bitB) return { bitmap: bitA, children: [split(a, b, shift + BITS)] };
  return { bitmap: bitA | bitB, children: bitA >>> 0 < bitB >>> 0 ? [a, b] : [b, a] };
}

/** Removes an existing key. Collapses a branch with a single leaf to keep the form canonical. */
function remove<T>(node: TrieNode<T>, hash: number, key: string, shift: number): TrieNode<T> | undefined {
  if (isLeaf(node)) return drop(node, key);
  const bit = hashBit(hash, shift);
  const position = childIndex(node.bitmap, bit);
  const child = node.children[position];
  const remainingChild = child === undefined ? undefined : remove(child, hash, key, shift + BITS);
  const children =
    remainingChild === undefined ? node.children.toSpliced(position, 1) : node.children.with(position, remainingChild);
  const [only] = children;
  if (children.length === 1 && only !== undefined && isLeaf(only)) return only;
  return { bitmap: remainingChild === undefined ? node.bitmap & ~bit : node.bitmap, children };
}

/** Iterative, because recursion would pass each entry through one generator per level. */
function* walk<T, R>(root: TrieNode<T> | undefined, select: (leaf: Leaf<T>) => R): Generator<R> {
  const stack = [root];
  for (let node = stack.pop(); node !== undefined; node = stack.pop()) {
    if (isLeaf(node)) {
      yield select(node);
      if (node.next !== undefined) stack.push(node.next);
    } else for (let index = node.children.length - 1; index >= 0; index--) stack.push(node.children[index]);
  }
}

function toEntry<T>({ key, value }: Leaf<T>): readonly [string, T] {
  return [key, value];
}

function* differences<T>(before: TrieNode<T> | undefined, after: TrieNode<T> | undefined): Generator<Difference<T>> {
  if (before === after) return;
  if (before !== undefined && after !== undefined && !isLeaf(before) && !isLeaf(after)) {
    for (let bits = before.bitmap | after.bitmap; bits !== 0; bits &= bits - 1) {
      const bit = bits & -bits;
      yield* differences(childAt(before, bit), childAt(after, bit));
    }
    return;
  }
  const old = new Map(walk(before, toEntry));
  for (const [key, value] of walk(after, toEntry)) {
    const oldValue = old.get(key);
    old.delete(key);
    if (oldValue !== value) yield { key, before: oldValue, after: value };
  }
  for (const [key, value] of old) yield { key, before: value, after: undefined };
}

function childAt<T>({ bitmap, children }: Branch<T>, bit: number): TrieNode<T> | undefined {
  return (bitmap & bit) === 0 ? undefined : children[childIndex(bitmap, bit)];
}

function hashBit(hash: number, shift: number): number {
  return 1 << ((hash >>> shift) & MASK);
}

/** Returns the index in `children` of the child that `bit` selects. */
function childIndex(bitmap: number, bit: number): number {
  // Counts the lower bits in parallel (Warren, "Hacker's Delight", section 5-1).
  const lower = bitmap & ((bit - 1) | 0);
  const pairs = (lower - ((lower >>> 1) & 0x55555555)) | 0;
  const nibbles = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}
