import { formatVip } from "./label.ts";
import { equalServices } from "./plan.ts";
import type { VipRow } from "./row.ts";
import { RowTotals } from "./row-totals.ts";
import { type Service, serviceName } from "./service.ts";

export interface ServiceChange {
  readonly before: Service | undefined;
  readonly after: Service | undefined;
}

/**
 * Indexes rows by service. If several rows have the same address, protocol and port, a named virtual IP wins over a
 * virtual IP with a literal address, because literal addresses bypass allocation. Other ties are broken alphabetically.
 */
export class Rows {
  /** The winning row of each service, by service name. */
  readonly #rows = new Map<string, VipRow>();
  /** All rows of the services that have several, with the winner first. */
  readonly #contested = new Map<string, readonly VipRow[]>();
  /** Services with conflicting labels. */
  readonly #withProblems = new Set<string>();
  #changes = new Map<string, ServiceChange>();
  /** Covers only the winning rows. */
  readonly totals: RowTotals;
  /** Increases with each change of a row. */
  revision = 0;

  constructor(node: string) {
    this.totals = new RowTotals(node);
  }

  /** Returns the winning row for a service. */
  get(service: string): VipRow | undefined {
    return this.#rows.get(service);
  }

  [Symbol.iterator](): Iterator<VipRow> {
    return this.#rows.values();
  }

  /** Returns the winning rows with their service names. */
  entries(): Iterable<readonly [string, VipRow]> {
    return this.#rows.entries();
  }

  get size(): number {
    return this.#rows.size;
  }

  /** Adds a row. The caller must first drop the virtual IP's previous row for the same address family. */
  put(row: VipRow): void {
    this.#change(row, (rows) => (rows.length === 0 ? [row] : [...rows, row].sort(byPrecedence)));
  }

  drop(row: VipRow): void {
    this.#change(row, (rows) => rows.filter((each) => each !== row));
  }

  /** Returns the changes since the last call, by service name. */
  settle(): Map<string, ServiceChange> {
    const changes = this.#changes;
    this.#changes = new Map();
    for (const [name, { before }] of changes) {
      const after = this.get(name)?.service;
      const isSame = before !== undefined && after !== undefined && equalServices(before, after);
      if (before === after || isSame) changes.delete(name);
      else changes.set(name, { before, after });
    }
    return changes;
  }

  /** Yields label conflicts, visiting only the affected services. */
  *problems(): Generator<string> {
    for (const service of this.#withProblems) {
      for (const problem of this.get(service)?.problems ?? []) yield `${service}: ${problem}`;
    }
  }

  /** Virtual IPs that are not served because another virtual IP has the same address, protocol and port. */
  *conflicts(): Generator<{ readonly vip: string; readonly service: string; readonly message: string }> {
    for (const [service, rows] of this.#contested) {
      const [winner = "", ...others] = rows.map(({ vip }) => formatVip(vip));
      for (const vip of others) {
        const message = `${vip} is not served: ${winner} has the same address, protocol and port (${service}); choose another address or port`;
        yield { vip, service, message };
      }
    }
  }

  #change(row: VipRow, change: (rows: readonly VipRow[]) => readonly VipRow[]): void {
    this.revision += 1;
    const service = serviceName(row.service);
    const before = this.#rows.get(service);
    if (!this.#changes.has(service)) this.#changes.set(service, { before: before?.service, after: undefined });
    const rows = change(this.#contested.get(service) ?? (before === undefined ? [] : [before]));
    const [winner] = rows;
    this.totals.replace(before, winner);
    if (winner === undefined) this.#rows.delete(service);
    else this.#rows.set(service, winner);
    if (rows.length > 1) this.#contested.set(service, rows);
    else this.#contested.delete(service);
    if (rows.some(({ problems }) => problems.length > 0)) this.#withProblems.add(service);
    else this.#withProblems.delete(service);
  }
}

/** Orders competing rows by precedence. */
function byPrecedence({ vip: a }: VipRow, { vip: b }: VipRow): number {
  if (a.host.kind !== b.host.kind) return a.host.kind === "name" ? -1 : 1;
  return formatVip(a) < formatVip(b) ? -1 : 1;
}
