import { profileOf } from "../../lib/dcos/profile.ts";
import type { Log } from "../../lib/log.ts";
import type { Feature } from "../feature.ts";
import type { Host } from "./host.ts";
import type { ManagedResource } from "./resource.ts";

/** Lists the resources of the features, in removal order. */
export async function listResources(features: readonly Feature[], host: Host, log: Log): Promise<ManagedResource[]> {
  const profile = profileOf(host.config);
  const found: ManagedResource[] = [];
  for (const feature of features.toReversed()) {
    if (feature.resourcesNeed !== undefined && !profile[feature.resourcesNeed]) continue;
    found.push(...((await feature.resources?.(host, log)) ?? []));
  }
  return found;
}
