/** Up to so many keys are held in a list: a `Set` takes 250 bytes before anything is in it. */
const FEW = 16;

/** Sets of keys, each at a place. */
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

  /** Takes a key from the places where it was to those where it is; gives the places where that changed something. */
  move(key: K, before: readonly string[] = [], after: readonly string[] = []): string[] {
    const [old, now] = [new Set(before), new Set(after)];
    for (const place of old.difference(now)) this.delete(place, key);
    for (const place of now.difference(old)) this.add(place, key);
    return [...old.symmetricDifference(now)];
  }
}
