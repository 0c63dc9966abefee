import type { DrainCause } from "./drain.ts";
import { collectBackends, type Member, type VipRow } from "./row.ts";

/** Sums over all rows. They are updated with each row, so that scrapes and diagnoses need not visit every row. */
export class RowTotals {
  backends = 0;
  /** The number of backends that run on this node. */
  localBackends = 0;
  /** The number of rows whose usable tasks are all unreachable. */
  lost = 0;
  /** The number of rows with no backend for new connections. */
  idle = 0;
  readonly drained: Record<DrainCause, number> = { killing: 0, unhealthy: 0, drained: 0 };
  /** The rows that are lost or idle. */
  readonly degraded = new Set<VipRow>();
  readonly #isLocal: (member: Member) => boolean;

  constructor(node: string) {
    this.#isLocal = ({ fact }) => fact.owner === node;
  }

  replace(before: VipRow | undefined, after: VipRow | undefined): void {
    if (before === after) return;
    if (before !== undefined) this.#count(before, -1);
    if (after !== undefined) this.#count(after, 1);
  }

  #count(row: VipRow, sign: 1 | -1): void {
    const { service, members, lost } = row;
    const isIdle = !service.backends.some(({ weight }) => weight > 0);
    const count = (members.some((member) => member.keepsConnections) ? collectBackends(row) : service.backends).length;
    this.backends += sign * count;
    this.localBackends += sign * this.#countLocalBackends(row, count);
    if (lost) this.lost += sign;
    if (isIdle) this.idle += sign;
    for (const { drain } of members) if (drain !== undefined) this.drained[drain.cause] += sign;
    if (sign === -1) this.degraded.delete(row);
    else if (lost || isIdle) this.degraded.add(row);
  }

  /** Collecting the backends is slow, and only rows with both local and remote tasks need it. */
  #countLocalBackends(row: VipRow, total: number): number {
    if (!row.members.some(this.#isLocal)) return 0;
    if (row.members.every(this.#isLocal)) return total;
    return collectBackends(row).filter(({ members }) => members.some(this.#isLocal)).length;
  }
}
