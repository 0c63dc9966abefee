import type { ContainerLink, ContainerNetwork, ContainerReport, OtherNetwork } from "../../container.ts";
import { LIMIT } from "../../limit.ts";
import { comparePorts, tryParsePortName } from "../../port-labels.ts";
import type { Task } from "../../task.ts";
import type { LocalOverlays } from "../overlays.ts";
import {
  type ContainerInspection,
  containerAddresses,
  containerHealth,
  containerName,
  isMesosContainer,
  isRunning,
  runsMesosTask,
} from "./container.ts";
import { hasIgnoredSettings, identifyContainer } from "./labels.ts";

const SHORT_ID_LENGTH = 12;

/**
 * Returns the names that Docker resolves for a container on each overlay and single-host `dcos` network. Returns
 * undefined unless the container is running and has its own address on one of them.
 */
export function reportContainer(
  container: ContainerInspection,
  overlays: Pick<LocalOverlays, "find" | "isLoading">,
  followsMesos = false,
): ContainerReport | undefined {
  if (!isRunning(container) || isMesosContainer(container) || container.sharesNetwork) return undefined;
  const isMesosTask = followsMesos && runsMesosTask(container);
  // Only an overlay address shows to which Mesos task a container belongs.
  const reportsLocalNetworks = !isMesosTask && overlays.isLoading !== true;
  const networks = listNetworks(container, overlays, reportsLocalNetworks);
  if (networks.length === 0) return undefined;
  const identity = identifyContainer(container);
  const otherNetworks = listOtherNetworks(container, overlays);
  const health = containerHealth(container);
  const exposed = Object.keys(container.Config.ExposedPorts ?? {}).flatMap((name) => tryParsePortName(name) ?? []);
  const ports = exposed.sort(comparePorts).slice(0, LIMIT.declaredPorts);
  return {
    id: container.Id.slice(0, SHORT_ID_LENGTH),
    name: containerName(container),
    networks,
    ...(isMesosTask && { runtime: "mesos" }),
    ...(identity !== undefined && { identity }),
    ...(ports.length > 0 && { ports }),
    ...(otherNetworks.length > 0 && { otherNetworks }),
    ...(health !== "unknown" && { health }),
  };
}

/**
 * Reports a container without its networks, if the label `dcos.task` has replaced its name in `task`, or if `inspect`
 * must be able to show that its image's labels have no effect.
 */
export function reportName(container: ContainerInspection, task: Task | undefined): ContainerReport | undefined {
  const name = containerName(container);
  const isIgnored = isRunning(container) && !isMesosContainer(container) && hasIgnoredSettings(container);
  if (task === undefined ? !isIgnored : task.name === name) return undefined;
  const identity = identifyContainer(container);
  return { id: container.Id.slice(0, SHORT_ID_LENGTH), name, networks: [], ...(identity && { identity }) };
}

function listOtherNetworks(container: ContainerInspection, overlays: Pick<LocalOverlays, "find">): OtherNetwork[] {
  const outside = containerAddresses(container).filter(({ address }) => overlays.find(address) === undefined);
  return [...new Set(outside.map(({ network }) => network))].map((network) => {
    const { Gateway, IPv6Gateway } = container.NetworkSettings.Networks?.[network] ?? {};
    return { network, hasGateway: Boolean(Gateway || IPv6Gateway) };
  });
}

function listNetworks(
  container: ContainerInspection,
  overlays: Pick<LocalOverlays, "find">,
  reportsLocalNetworks: boolean,
): ContainerNetwork[] {
  const id = container.Id.slice(0, SHORT_ID_LENGTH);
  const name = containerName(container);
  const networks = new Map<string, ContainerNetwork>();
  for (const { address, network } of containerAddresses(container)) {
    const overlay = overlays.find(address)?.name;
    const { Aliases, Links, hasDcosDriver } = container.NetworkSettings.Networks?.[network] ?? {};
    if (overlay === undefined && !(hasDcosDriver && reportsLocalNetworks)) continue;
    const aliases = new Set([...(Aliases ?? []), id, container.Config.Hostname ?? ""]);
    const links = (Links ?? []).map(parseLink).filter(({ alias, target }) => alias !== "" && target !== "");
    // The two address families of one Docker network can belong to different overlays.
    const key = `${overlay ?? ""} ${network}`;
    networks.set(key, {
      ...(overlay !== undefined && { overlay }),
      network,
      addresses: [...(networks.get(key)?.addresses ?? []), address],
      aliases: [...aliases].filter((alias) => alias !== "" && alias !== name).sort(),
      ...(links.length > 0 && { links }),
      // Docker still resolves the names for the containers of this host.
      ...(overlay !== undefined && container.unprepared === "excluded" && { isUnnamed: true }),
    });
  }
  return [...networks.values()];
}

/** Follows ParseLink in Docker's `opts` package. */
function parseLink(text: string): ContainerLink {
  const [target = "", alias = target] = text.split(":");
  if (!target.startsWith("/")) return { alias, target };
  return { alias: alias.slice(alias.lastIndexOf("/") + 1), target: target.slice(1) };
}
