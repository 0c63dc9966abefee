import type { AddressPool } from "./api/shape.ts";
import type { Column } from "./table.tsx";

/** Shows usage as a number and a meter, which changes color from 90%. */
export function UsageMeter({ used, of }: { readonly used: number; readonly of: number | undefined }) {
  if (of === undefined) return <>{used.toLocaleString()}</>;
  const level = used >= of ? "failing" : used >= of * 0.9 ? "degraded" : "ok";
  return (
    <span class="share">
      <span class={`meter ${level}`} aria-hidden="true">
        <span style={{ width: `${Math.min(100, (100 * used) / Math.max(1, of))}%` }} />
      </span>
      {used.toLocaleString()} <span class="faint">of {of.toLocaleString()}</span>
    </span>
  );
}

export function Pool({ runtime, used, size }: AddressPool) {
  return (
    <span class="pool">
      <span class="faint">{runtime}</span> <UsageMeter used={used} of={size} />
    </span>
  );
}

export const POOLS_COLUMN: Column<{ readonly pools: readonly AddressPool[] }> = {
  head: "Addresses in use",
  cell: ({ pools }) => pools.map((pool) => <Pool key={pool.runtime} {...pool} />),
  sort: "usage",
  meaning:
    "The IPv4 addresses in use. CNI and Mesos allocate from the lower half of the node's subnet, and Docker from the upper half. Neither can use the other half.",
};
