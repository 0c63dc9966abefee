/** Counts requests by route and status. Both come from fixed sets, so memory is bounded. */
export class RequestCounter {
  readonly #counts = new Map<string, RequestCount>();

  count(route: string, status: number): void {
    const key = `${status} ${route}`;
    this.#counts.set(key, { route, status, requests: (this.#counts.get(key)?.requests ?? 0) + 1 });
  }

  answered(): Iterable<RequestCount> {
    return this.#counts.values();
  }
}

export interface RequestCount {
  /** The route's path, or `none` if no route matched. */
  readonly route: string;
  readonly status: number;
  readonly requests: number;
}
