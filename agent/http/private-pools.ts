import { hideRawText } from "../../cluster/definition/pool-raw-text.ts";
import type { Caller } from "./route.ts";
import type { ApiState } from "./state.ts";

/** Returns the pool definitions as the caller may read them. */
export function restrictPools({ pools }: Pick<ApiState, "pools">, caller: Caller): Pick<ApiState, "pools"> {
  if (caller.hasWriteAccess()) return { pools };
  const visible = new Map(
    [...pools()].map(([name, pool]) => [
      name,
      pool.document ? { ...pool, document: hideRawText(pool.document) } : pool,
    ]),
  );
  return { pools: () => visible };
}
