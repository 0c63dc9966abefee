import { type Family, formatPrefix } from "../lib/address.ts";
import type { Overlay } from "./cluster.ts";
import { bridgeName, overlayRange } from "./subnet.ts";

/** The overlay's nftables table. dcos-net owns all of its contents. */
export const ISOLATION_TABLE = "dcos_overlay";

export const ADDRESS_TYPE = { 4: "ipv4_addr", 6: "ipv6_addr" } as const;

/** Returns the quoted names of an overlay's two bridges: the Mesos and CNI bridge, and the Docker bridge. */
export function listBridges({ name }: Overlay): string[] {
  return [bridgeName("m", name), bridgeName("d", name)].map((bridge) => `"${bridge}"`);
}

export function listRanges(family: Family, overlays: readonly Overlay[]): string[] {
  return overlays.flatMap((overlay) => overlayRange(overlay, family)?.subnet ?? []).map(formatPrefix);
}

export function addSet(name: string, type: string, interval: boolean, elements: readonly string[]): string {
  const flags = interval ? "flags interval ; " : "";
  const content = elements.length === 0 ? "" : `elements = { ${elements.join(", ")} } ; `;
  return `add set inet ${ISOLATION_TABLE} ${name} { type ${type} ; ${flags}${content}}`;
}

/** Returns the commands that add a chain with its rules. `hook` makes it a base chain. */
export function addChain(name: string, rules: readonly string[], hook?: string): string[] {
  const chain = `inet ${ISOLATION_TABLE} ${name}`;
  return [
    `add chain ${chain}${hook === undefined ? "" : ` { ${hook} ; policy accept ; }`}`,
    ...rules.map((rule) => `add rule ${chain} ${rule}`),
  ];
}
