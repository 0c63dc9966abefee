import { type ContainerInspection, containerAddresses } from "../../inventory/adapters/docker/container.ts";
import type { LocalOverlays } from "../../inventory/adapters/overlays.ts";
import { DEFAULT_GROUP, hasHostnameWithoutGroup } from "../../inventory/l7-labels.ts";

/** The load balancers of release 0.5.0 need the group label, even for a Compose service. */
export function implyGroupLabel(
  container: ContainerInspection,
  overlays: Pick<LocalOverlays, "find">,
): Record<string, string> {
  const names = Object.keys(container.Config.Labels ?? {});
  const needsGroup =
    names.includes("com.docker.compose.project") &&
    hasHostnameWithoutGroup(names) &&
    containerAddresses(container).some(({ address }) => overlays.find(address)?.closed === true);
  return needsGroup ? { HAPROXY_GROUP: DEFAULT_GROUP } : {};
}
