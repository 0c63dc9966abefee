import { readString } from "../../lib/formats/lenient-json.ts";
import { poolKind } from "../definition/kinds/pool.ts";
import { hasRawText } from "../definition/pool-raw-text.ts";
import type { ClusterBackup } from "./format.ts";

/** Names the pools that make a backup a secret, because their raw configuration can hold credentials. */
export function listPoolsWithSecrets({ definition }: ClusterBackup): string[] {
  return definition.flatMap(({ kind, key, value }) =>
    kind === poolKind.name && hasRawText(readString(value, "document") ?? "") ? key : [],
  );
}
