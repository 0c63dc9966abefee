import type { Link } from "../../kernel/kernel.ts";

/** Returns true for the CNI bridge and the Docker bridge of an overlay. */
export function isOverlayBridge({ alias = "" }: Link): boolean {
  return /^dcos-net (overlay|docker) /.test(alias);
}
