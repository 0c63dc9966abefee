import { formatPrefix, type Prefix, tryParsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";

/** The fields encoded in a pool ID. Self-contained IDs stay valid across restarts without a stored pool table. */
export interface PoolName {
  readonly overlay: string;
  readonly pool: Prefix;
  /** The part of the pool selected with `--ip-range`, if any. */
  readonly sub: Prefix | undefined;
}

/**
 * Formats a pool ID, such as `dcos,9.0.1.128/25` or `dcos,9.0.1.128/25,9.0.1.192/26`. An overlay's name has no comma.
 */
export function formatPoolId({ overlay, pool, sub }: PoolName): string {
  return [overlay, formatPrefix(pool), ...(sub === undefined ? [] : [formatPrefix(sub)])].join(",");
}

/** Reverses {@link formatPoolId}. Throws `invalid` for a malformed ID. */
export function parsePoolId(id: string): PoolName {
  const [overlay = "", pool = "", sub, ...rest] = id.split(",");
  const prefix = tryParsePrefix(pool);
  const part = sub === undefined ? undefined : tryParsePrefix(sub);
  if (
    /^\w[\w.-]*$/.test(overlay) &&
    prefix !== undefined &&
    (sub === undefined) === (part === undefined) &&
    !rest.length
  )
    return { overlay, pool: prefix, sub: part };
  throw new NetError("invalid", {
    tried: `read pool id ${JSON.stringify(id)}`,
    reason: "the ID was not issued by this driver (expected a value such as dcos,9.0.1.128/25)",
  });
}
