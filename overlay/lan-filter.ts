import type { ClusterNode } from "../cluster/networks/cluster.ts";
import type { Route } from "../kernel/kernel.ts";
import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { DESTINATION, DESTINATION_PORT, INPUT_LINK, SOURCE } from "../kernel/packet-path/rules/fields.ts";
import { accept, drop, goto, hasState, inSet, is, notInSet } from "../kernel/packet-path/rules/statements.ts";
import type { Command, Rule } from "../kernel/packet-path/rules/syntax.ts";
import {
  contains,
  FAMILIES,
  firstAddress,
  formatPrefix,
  hostPrefix,
  type Prefix,
  parsePrefix,
} from "../lib/address.ts";
import { mergePrefixes } from "../lib/net/address-runs.ts";
import { isPhysical } from "../lib/net/physical-link.ts";
import { listTunnelRanges } from "./encryption/routing.ts";
import { addLinkSet, addRangeSet, defineChain, type FamilyKey, onlyIf, REQUEST, selectKey } from "./filter-commands.ts";
import { type HostLinks, listUplinks } from "./underlay.ts";

// Subnets are text in these types, because the reconciler compares its inputs as JSON.

/** The exceptions to the rule that other machines reach only published ports. */
export interface LanSettings {
  /** The subnets that the filter does not apply to. */
  readonly clients: readonly string[];
  readonly dnsAddresses: readonly string[];
  readonly dnsPort: number;
  /** With direct routing, the containers of other nodes arrive on the LAN. */
  readonly admitsContainers: boolean;
}

export interface LanFilter extends LanSettings {
  readonly links: readonly string[];
  /** The protected subnets apart from the overlays: the tunnel's, and those of single-host container networks. */
  readonly subnets: readonly string[];
}

export const LAN_CHAIN = "from_lan";

type RoutedHost = HostLinks & { readonly routes: readonly Route[] };

/**
 * Lists the other links that lead to foreign machines: those of the default routes, such as PPPoE or an IPv6 tunnel,
 * and the interfaces of a host that is itself a container. The veth of a routed container has a single address.
 */
export function listVirtualUplinks({ links, addresses, routes }: RoutedHost): HostLinks["links"] {
  const defaults = new Set(routes.flatMap(({ dst, dev }) => (dst.length === 0 ? dev : [])));
  const subnets = addresses.filter(
    ({ scope, address }) => scope === "global" && address.length < hostPrefix(address.ip).length,
  );
  const inSubnet = new Set(subnets.map(({ dev }) => dev));
  return links.filter(
    ({ name, kind, alias, loopback }) =>
      !loopback && !alias?.startsWith("dcos-net") && (defaults.has(name) || (kind === "veth" && inSubnet.has(name))),
  );
}

export function planLanFilter(settings: LanSettings, self: ClusterNode, host: RoutedHost): LanFilter {
  const listBridges = (ports: HostLinks["links"]) => {
    const masters = new Set(ports.map(({ master }) => master));
    return host.links.filter(({ index }) => masters.has(index));
  };
  const uplinks = listUplinks([self.address, self.address6 ?? self.address], host);
  const lanLinks = [...uplinks, ...listBridges(host.links.filter(isPhysical)), ...listVirtualUplinks(host)];
  const links = new Set(lanLinks.map(({ name }) => name));
  const managed = host.links.filter(({ alias }) => alias?.startsWith("dcos-net"));
  const bridges = new Set(
    [...managed, ...listBridges(managed)].flatMap(({ name, kind }) => (kind === "bridge" ? name : [])),
  );
  const own = [...self.subnets.values()].flatMap(({ v4, v6 }) => [v4 ?? [], v6 ?? []].flat());
  const local = host.addresses
    .filter(({ dev, scope }) => scope === "global" && bridges.has(dev) && !links.has(dev))
    // The devices for DNS and virtual IPs can be bridges too, and have only single addresses.
    .filter(({ address }) => address.length < hostPrefix(address.ip).length)
    // A deleted overlay bridge must count as drift, and not as a change of the filter.
    .filter(({ address }) => !own.some((subnet) => contains(subnet, address.ip)))
    .map(({ address }) => ({ ip: firstAddress(address), length: address.length }));
  return { ...settings, links: [...links].sort(), subnets: [...listTunnelRanges(self), ...local].map(formatPrefix) };
}

/**
 * Returns the sets and chains that drop connections from the LAN to containers, virtual IPs and the DNS server. The
 * rules run before destination NAT, where a connection to a published port still has the host's address.
 */
export function buildLanCommands(filter: LanFilter, overlays: readonly Prefix[]): Command[] {
  const addSubnets = (name: string, subnets: readonly string[], more: readonly Prefix[] = []): Command[] =>
    FAMILIES.map((family) => {
      const all = [...subnets.map(parsePrefix), ...more].filter(({ ip }) => ip.family === family);
      return addRangeSet(name, family, mergePrefixes(all).map(formatPrefix));
    });
  const dropStrangers = (key: FamilyKey, set: string): Rule[] =>
    FAMILIES.map((family) => [
      inSet(selectKey(key, family), `${set}${family}`),
      notInSet([SOURCE[family]], `lan_clients${family}`),
      drop,
    ]);
  return [
    addLinkSet("lan_links", filter.links),
    ...addSubnets("lan_clients", filter.clients, filter.admitsContainers ? overlays : []),
    ...addSubnets("lan_hidden", filter.subnets, overlays),
    ...addSubnets("lan_dns", filter.dnsAddresses),
    ...defineChain(LAN_CHAIN, [
      ...dropStrangers([DESTINATION], "lan_hidden"),
      ...onlyIf([is(DESTINATION_PORT, filter.dnsPort)], dropStrangers([DESTINATION], "lan_dns")),
      // The state saves the tunnel's untracked packets a lookup.
      ...onlyIf([hasState("new", "invalid")], dropStrangers(REQUEST.service, "vips")),
    ]),
    ...defineChain(
      "lan_prerouting",
      [
        [hasState("established", "related"), accept],
        [inSet([INPUT_LINK], "lan_links"), goto(LAN_CHAIN)],
      ],
      HOOKS.lanFilter.prerouting,
    ),
  ];
}
