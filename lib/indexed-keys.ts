/** Groups up to this size are stored as arrays, because even an empty `Set` uses 250 bytes. */
const FEW = 16;

/** A multimap from bucket names to sets of keys. */
export class IndexedKeys<K = string> {
  readonly #keys = new Map<string, readonly K[] | Set<K>>();

  at(place: string): IteratorObject<K> {
    return (this.#keys.get(place) ?? []).values();
  }

  has(place: string): boolean {
    return this.#keys.has(place);
  }

  places(): Iterable<string> {
    return this.#keys.keys();
  }

  add(place: string, key: K): void {
    const keys = this.#keys.get(place) ?? [];
    if (keys instanceof Set) keys.add(key);
    else if (!keys.includes(key)) this.#keys.set(place, keys.length < FEW ? [...keys, key] : new Set(keys).add(key));
  }

  delete(place: string, key: K): void {
    const keys = this.#keys.get(place) ?? [];
    if (keys instanceof Set && keys.size > FEW) {
      keys.delete(key);
      return;
    }
    const others = [...keys].filter((each) => each !== key);
    if (others.length === 0) this.#keys.delete(place);
    else this.#keys.set(place, others);
  }

  /** Moves a key from the buckets in `before` to the buckets in `after`. Returns the buckets that changed. */
  move(key: K, before: readonly string[] = [], after: readonly string[] = []): string[] {
    const [old, now] = [new Set(before), new Set(after)];
    for (const place of old.difference(now)) this.delete(place, key);
    for (const place of now.difference(old)) this.add(place, key);
    return [...old.symmetricDifference(now)];
  }
}
