import type { Link, Operation } from "../kernel/kernel.ts";
import type { LocalNetwork } from "./cni-config.ts";

/**
 * Reattaches containers to their overlay bridge, for example after the bridge was deleted and recreated. Finds
 * host-side veths by the alias `dcos-net <network> <container> <interface>`, where the network is the overlay name. A
 * veth on another bridge is assumed to be there on purpose.
 * `links` is the observed state, so the bridges may not exist yet.
 */
export function planPorts(networks: readonly LocalNetwork[], links: readonly Link[]): Operation[] {
  const detached = links.filter(({ kind, master }) => kind === "veth" && master === undefined);
  if (detached.length === 0) return [];
  const nonBridgeNames = new Set(links.filter(({ kind }) => kind !== "bridge").map(({ name }) => name));
  return networks
    .filter(({ bridge, isDockerOnly }) => !isDockerOnly && !nonBridgeNames.has(bridge))
    .flatMap(({ name, bridge }) =>
      detached
        .filter(({ alias }) => alias?.startsWith(`dcos-net ${name} `))
        .flatMap(({ name: dev }) => planAttachment(dev, bridge)),
    );
}

/** Enables hairpin mode, as the CNI configuration does, so that a container can reach its own host ports. */
function planAttachment(dev: string, bridge: string): Operation[] {
  return [
    { do: "link.set", dev, set: { master: bridge } },
    { do: "port.set", dev, set: { hairpin: true } },
  ];
}
