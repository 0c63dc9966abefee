import { listCapabilities } from "../../history/previous-release/peers.ts";

export const CANARY_FEATURE = "canary";
export const ISOLATION_FEATURE = "isolation";
export const MULTICAST_FEATURE = "multicast";

export function listNodeFeatures({ migration_mode: mode }: { readonly migration_mode: string }): string[] {
  return [...(listCapabilities({ dcos: { mode } }).features ?? [])];
}
