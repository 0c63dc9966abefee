/** Visits the items of a list in turn. The list can change between calls. */
export class Rotation {
  #next = 0;

  /** Returns the next `count` items, or all items if the list has no more than that. */
  take<T>(items: readonly T[], count: number): readonly T[] {
    if (items.length <= count) return items;
    const start = this.#next % items.length;
    this.#next = start + count;
    return [...items.slice(start, this.#next), ...items.slice(0, Math.max(0, this.#next - items.length))];
  }
}
