import type { LocalNetwork } from "../cluster/networks/applied.ts";
import { MIN_MTU_IPV6 } from "../cluster/networks/mtu.ts";
import { isAgentPort } from "../firewall/agent-ports.ts";
import type { Link, Operation } from "../kernel/kernel.ts";
import { isOverlayBridge } from "./guard/bridges.ts";

/**
 * Reattaches containers to their overlay bridge, for example after the bridge was deleted and recreated, and restores
 * the hairpin mode of its ports. Finds host-side veths by the alias `dcos-net <network> <container> <interface>`, where
 * the network is the overlay name. A veth on another bridge is assumed to be there on purpose.
 * `links` is the observed state, so the bridges may not exist yet.
 */
export function planPorts(networks: readonly LocalNetwork[], links: readonly Link[]): Operation[] {
  const drifted = links.filter(
    ({ kind, master, bridgePort }) => kind === "veth" && (master === undefined || bridgePort?.hairpin === false),
  );
  if (drifted.length === 0) return [];
  const byName = new Map(links.map((link) => [link.name, link]));
  return networks.flatMap(({ name, bridge, isDockerOnly }) => {
    const existing = byName.get(bridge);
    if (isDockerOnly || (existing !== undefined && existing.kind !== "bridge")) return [];
    return drifted
      .filter(({ alias }) => alias?.startsWith(`dcos-net ${name} `))
      .flatMap(({ name: dev, master }): Operation[] => {
        // As in the CNI configuration, hairpin mode lets a container reach its own host ports and virtual IPs.
        const hairpin = { do: "port.set", dev, set: { hairpin: true } } as const;
        if (master === undefined) return [{ do: "link.set", dev, set: { master: bridge } }, hairpin];
        return master === existing?.index ? [hairpin] : [];
      });
  });
}

export interface MtuChange {
  readonly port: Link;
  /** The new MTU. */
  readonly mtu: number;
}

/** Returns the containers' veths whose MTU differs from the MTU of their managed bridge. */
export function planPortMtus(links: readonly Link[]): MtuChange[] {
  const bridges = links.filter((link) => link.kind === "bridge" && isOverlayBridge(link));
  const mtus = new Map<number | undefined, number>(bridges.map(({ index, mtu }) => [index, mtu]));
  return links.flatMap((port) => {
    const wanted = mtus.get(port.master);
    if (wanted === undefined || port.kind !== "veth" || isAgentPort(port)) return [];
    // Below this limit, the kernel deletes the container's IPv6 addresses for good.
    const mtu = Math.max(wanted, Math.min(port.mtu, MIN_MTU_IPV6));
    return mtu === port.mtu ? [] : { port, mtu };
  });
}
