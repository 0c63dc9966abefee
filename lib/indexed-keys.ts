/** Groups up to this size are stored as arrays, because even an empty `Set` uses 250 bytes. */
const MAX_ARRAY_SIZE = 16;

/** A multimap from bucket names to sets of keys. */
export class IndexedKeys<K = string> {
  readonly #keys = new Map<string, readonly K[] | Set<K>>();

  at(bucket: string): IteratorObject<K> {
    return (this.#keys.get(bucket) ?? []).values();
  }

  has(bucket: string): boolean {
    return this.#keys.has(bucket);
  }

  buckets(): Iterable<string> {
    return this.#keys.keys();
  }

  add(bucket: string, key: K): void {
    const keys = this.#keys.get(bucket) ?? [];
    if (keys instanceof Set) keys.add(key);
    else if (!keys.includes(key))
      this.#keys.set(bucket, keys.length < MAX_ARRAY_SIZE ? [...keys, key] : new Set(keys).add(key));
  }

  delete(bucket: string, key: K): void {
    const keys = this.#keys.get(bucket) ?? [];
    if (keys instanceof Set && keys.size > MAX_ARRAY_SIZE) {
      keys.delete(key);
      return;
    }
    const remaining = [...keys].filter((each) => each !== key);
    if (remaining.length === 0) this.#keys.delete(bucket);
    else this.#keys.set(bucket, remaining);
  }

  /** Moves a key from the buckets in `before` to the buckets in `after`. Returns the buckets that changed. */
  move(key: K, before: readonly string[] = [], after: readonly string[] = []): string[] {
    const [oldBuckets, newBuckets] = [new Set(before), new Set(after)];
    for (const bucket of oldBuckets.difference(newBuckets)) this.delete(bucket, key);
    for (const bucket of newBuckets.difference(oldBuckets)) this.add(bucket, key);
    return [...oldBuckets.symmetricDifference(newBuckets)];
  }
}
