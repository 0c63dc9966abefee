/** Filters sampled conditions, so that one sample neither starts nor ends a finding. */
export class Sustained<Value> {
  readonly #samplesToStart: number;
  readonly #samplesToEnd: number;
  readonly #entries = new Map<string, { value: Value; present: number; absent: number }>();

  /** Both arguments count consecutive samples. */
  constructor(samplesToStart: number, samplesToEnd: number) {
    this.#samplesToStart = samplesToStart;
    this.#samplesToEnd = samplesToEnd;
  }

  /** Records the conditions of one sample by key. Returns the latest value of each sustained condition. */
  update(sample: ReadonlyMap<string, Value>): Value[] {
    for (const [key, entry] of this.#entries) {
      if (sample.has(key)) continue;
      entry.absent++;
      if (entry.present < this.#samplesToStart || entry.absent >= this.#samplesToEnd) this.#entries.delete(key);
    }
    for (const [key, value] of sample)
      this.#entries.set(key, { value, present: (this.#entries.get(key)?.present ?? 0) + 1, absent: 0 });
    return [...this.#entries.values()].flatMap(({ value, present }) =>
      present >= this.#samplesToStart ? [value] : [],
    );
  }
}
