const SLOTS = 1 << 14;

/**
 * A timing wheel with 1 ms slots, a 16 s horizon and constant-time operations. Events in the same slot keep their
 * insertion order.
 */
export class Wheel<T> {
  readonly #slots: T[][] = Array.from({ length: SLOTS }, () => []);

  /** Schedules an event. The time must be within the horizon. */
  add(now: number, at: number, event: T): void {
    if (at < now || at - now >= SLOTS) throw new Error(`an event ${at - now} ms ahead doesn't fit the wheel`);
    this.#slots[at % SLOTS]?.push(event);
  }

  /** Removes and returns a slot's events. Events added to the slot afterwards are returned by the next call. */
  take(at: number): T[] {
    const events = this.#slots[at % SLOTS] ?? [];
    if (events.length > 0) this.#slots[at % SLOTS] = [];
    return events;
  }
}
