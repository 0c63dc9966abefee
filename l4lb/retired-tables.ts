import type { FactView } from "../facts/view.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import type { VipTable } from "./table.ts";

/**
 * The minimum time for which a previous pool is still served. It is well above the TTL of the DNS records that point to
 * the pool's addresses.
 */
const MIN_GRACE_MS = 30_000;
const MAX_TABLES = 8;

/**
 * Keeps the services of previous address pools up to date after the pools change. Open connections and cached DNS
 * answers still use their addresses.
 */
export class RetiredTables {
  readonly #view: FactView;
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #tables = new Map<VipTable, readonly Cancel[]>();

  constructor(view: FactView, clock: Clock, onChange: () => void) {
    this.#view = view;
    this.#clock = clock;
    this.#onChange = onChange;
  }

  get isEmpty(): boolean {
    return this.#tables.size === 0;
  }

  add(table: VipTable, graceMs: number): void {
    const [oldest] = this.#tables.keys();
    if (oldest !== undefined && this.#tables.size >= MAX_TABLES) this.#remove(oldest);
    this.#tables.set(table, [
      this.#view.subscribe((delta) => {
        // The claims move to the new pool. Ignoring these claim changes keeps each name at its previous address in this
        // table.
        const { services } = table.change({ ...delta, vips: { added: [], changed: [], removed: [] } });
        if (services.size > 0) this.#onChange();
      }),
      this.#clock.schedule(Math.max(MIN_GRACE_MS, graceMs), () => {
        this.#remove(table);
        this.#onChange();
      }),
    ]);
  }

  /** Applies changed label rules. Returns true if a service changed. */
  tick(): boolean {
    return [...this.#tables.keys()].map((table) => table.tick()).some(({ services }) => services.size > 0);
  }

  tables(): Iterable<VipTable> {
    return this.#tables.keys();
  }

  clear(): void {
    for (const table of this.#tables.keys()) this.#remove(table);
  }

  #remove(table: VipTable): void {
    for (const cancel of this.#tables.get(table) ?? []) cancel();
    this.#tables.delete(table);
  }
}
