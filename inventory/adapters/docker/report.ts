import type { ClusterNetwork, ContainerLink, ContainerReport } from "../../container.ts";
import { extractIdentity } from "../../identity.ts";
import type { LocalOverlays } from "../overlays.ts";
import {
  type ContainerInspection,
  containerAddresses,
  containerName,
  isMesosContainer,
  isRunning,
  runsMesosTask,
} from "./container.ts";

const SHORT_ID_LENGTH = 12;

/**
 * Returns the names that Docker resolves for a container on each of its overlays. Returns undefined unless the
 * container is running and has its own address on an overlay. Health checks have no effect.
 */
export function reportContainer(
  container: ContainerInspection,
  overlays: Pick<LocalOverlays, "find">,
  followsMesos = false,
): ContainerReport | undefined {
  if (!isRunning(container) || isMesosContainer(container) || container.sharesNetwork) return undefined;
  const id = container.Id.slice(0, SHORT_ID_LENGTH);
  const name = containerName(container);
  const networks = new Map<string, ClusterNetwork>();
  for (const { address, network } of containerAddresses(container)) {
    const overlay = overlays.find(address)?.name;
    if (overlay === undefined) continue;
    const { Aliases, Links } = container.NetworkSettings.Networks?.[network] ?? {};
    const aliases = new Set([...(Aliases ?? []), id, container.Config.Hostname ?? ""]);
    const links = (Links ?? []).map(parseLink).filter(({ alias, target }) => alias !== "" && target !== "");
    // The two address families of one Docker network can belong to different overlays.
    const key = `${overlay} ${network}`;
    networks.set(key, {
      overlay,
      network,
      addresses: [...(networks.get(key)?.addresses ?? []), address],
      aliases: [...aliases].filter((alias) => alias !== "" && alias !== name).sort(),
      ...(links.length > 0 && { links }),
    });
  }
  if (networks.size === 0) return undefined;
  const identity = extractIdentity(Object.entries(container.Config.Labels ?? {}));
  const runtime = followsMesos && runsMesosTask(container) && { runtime: "mesos" };
  return { id, name, networks: [...networks.values()], ...runtime, ...(identity !== undefined && { identity }) };
}

/** Follows ParseLink in Docker's `opts` package. */
function parseLink(text: string): ContainerLink {
  const [target = "", alias = target] = text.split(":");
  if (!target.startsWith("/")) return { alias, target };
  return { alias: alias.slice(alias.lastIndexOf("/") + 1), target: target.slice(1) };
}
