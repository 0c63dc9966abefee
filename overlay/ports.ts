import type { Link, Operation } from "../kernel/kernel.ts";
import type { LocalNetwork } from "./cni-config.ts";
import { isOverlayBridge } from "./guard/bridges.ts";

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

export interface NarrowPort {
  readonly port: Link;
  /** The MTU of the port's bridge. */
  readonly mtu: number;
}

/** Returns the containers' veths whose MTU is below the MTU of their managed bridge. */
export function findNarrowPorts(links: readonly Link[]): NarrowPort[] {
  const bridges = links.filter((link) => link.kind === "bridge" && isOverlayBridge(link));
  const mtus = new Map<number | undefined, number>(bridges.map(({ index, mtu }) => [index, mtu]));
  return links.flatMap((port) => {
    const mtu = mtus.get(port.master) ?? 0;
    return port.kind === "veth" && port.mtu < mtu ? { port, mtu } : [];
  });
}
