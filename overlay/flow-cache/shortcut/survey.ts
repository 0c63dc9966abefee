import type { AppliedOverlay, LocalNetwork } from "../../../cluster/networks/applied.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import type { Kernel, Link } from "../../../kernel/kernel.ts";
import { listLegacyTables } from "../../../kernel/nft/legacy-tables.ts";
import { listTransportRules } from "../../../kernel/routing/transport-rules.ts";
import { overlaps } from "../../../lib/address.ts";
import { covers } from "../../../lib/net/address-runs.ts";
import type { Files } from "../../../lib/storage/files.ts";
import type { ShortcutLink } from "../kernel/datapath.ts";
import { hasForeignTrafficControl } from "../kernel/filters.ts";
import { findConcernedChain, type NetworkPath } from "./foreign-rules.ts";
import { ForeignRuleset } from "./ruleset.ts";

/**
 * The tables of dcos-net that let all untranslated traffic within a network pass, unless the network has a guard that
 * {@link findOwnObstacle} knows. Any other table is examined like that of another program.
 */
const NEUTRAL_TABLES: ReadonlySet<string> = new Set(
  "bind dns docker_hold docker_ports egress host_ports l4lb masquerade multicast nat nat_anchor overlay traffic tunnel"
    .split(" ")
    .flatMap((name) => [`dcos_${name}`, `dcos_${name}_next`]),
);
const EBTABLES_MODULES = ["ebtable_filter", "ebtable_nat", "ebtable_broute"];

/** A network that has containers on this node. */
export interface Site extends NetworkPath {
  readonly name: string;
  /** The reason why the network's packets must take the kernel's path, if there is one. */
  readonly obstacle: string | undefined;
}

/** Examines the host. Everything that it cannot judge is an obstacle. */
export interface Surveyor {
  /** Reads the links, and looks for obstacles other than nftables rules. */
  findSites(overlay: AppliedOverlay, tunnel: number): Generator<void, Site[]>;
  /** Returns the sites again, with the obstacles among the nftables rules. */
  examineRules(sites: readonly Site[]): Generator<void, Site[]>;
  /** Returns an obstacle for all networks whose appearance the kernel does not announce. */
  findUnannouncedObstacle(): string | undefined;
  readGeneration(): number;
  /** Changes with the host's links, routes and routing rules. */
  readRevision(): number;
}

export function createSurveyor(kernel: Kernel, files: Files): Surveyor {
  return {
    findSites: (overlay, tunnel) => findSites(kernel, overlay, tunnel),
    examineRules: (sites) => examineRules(kernel, sites),
    findUnannouncedObstacle() {
      if (kernel.enter(listLegacyTables).length > 0) return "the host uses iptables-legacy";
      const usesEbtables = EBTABLES_MODULES.some((name) => files.stat(`/sys/module/${name}`) !== undefined);
      return usesEbtables ? "the host uses ebtables-legacy" : undefined;
    },
    readGeneration: () => kernel.nftables.generation(),
    readRevision: () => kernel.revision(),
  };
}

/** Lists the entries that the programs need for a network, by link index. */
export function listSiteLinks({ tunnel, bridges, ports, ranges }: Site): [number, ShortcutLink][] {
  return [
    [tunnel.index, { bridge: tunnel.index, mac: tunnel.mac }],
    ...bridges.flatMap((bridge) =>
      [bridge, ...ports.filter(({ master }) => master === bridge.index)].map(({ index }): [number, ShortcutLink] => [
        index,
        { bridge: bridge.index, mac: bridge.mac, ranges },
      ]),
    ),
  ];
}

function* findSites(kernel: Kernel, overlay: AppliedOverlay, tunnelIndex: number): Generator<void, Site[]> {
  const links = kernel.links();
  const tunnel = links.find(({ index }) => index === tunnelIndex);
  if (tunnel === undefined) return [];
  const byName = new Map(links.map((link) => [link.name, link]));
  const portsOf = Map.groupBy(links.filter(isOrdinaryPort), ({ master }) => master);
  const transportRules = kernel.enter(listTransportRules);
  const sites: Site[] = [];
  for (const network of overlay.networks) {
    const bridges = (["m", "d"] as const)
      .flatMap((kind) => byName.get(bridgeName(kind, network.name)) ?? [])
      .filter(({ index, up }) => up && portsOf.has(index));
    if (bridges.length === 0) continue;
    const ranges = network.ranges.flatMap(({ subnet }) => overlay.claimed.find((each) => covers(each, subnet)) ?? []);
    const hasTransportRule = transportRules.some((selectors) =>
      ranges.some((range) => selectors.every((selector) => overlaps(selector, range))),
    );
    const obstacle =
      findOwnObstacle(network) ??
      (hasTransportRule ? "a routing rule selects by protocol, port or DSCP" : findBridgeObstacle(kernel, bridges));
    const ports = bridges.flatMap(({ index }) => portsOf.get(index) ?? []);
    sites.push({ name: network.name, ranges, tunnel, bridges, ports, obstacle });
    yield;
  }
  return sites;
}

function isOrdinaryPort({ kind, bridgePort }: Link): boolean {
  return kind === "veth" && bridgePort?.forwarding === true && !bridgePort.isolated;
}

function findOwnObstacle({ guard }: LocalNetwork): string | undefined {
  return guard?.bindAddresses === true ? "the network is isolated" : undefined;
}

function findBridgeObstacle(kernel: Kernel, bridges: readonly Link[]): string | undefined {
  for (const bridge of bridges) {
    if (bridge.bridge?.vlanFiltering === true) return `${bridge.name} filters VLANs`;
    if (hasForeignTrafficControl(kernel, bridge)) return `${bridge.name} has another program's qdisc or filter`;
  }
  return undefined;
}

function* examineRules(kernel: Kernel, sites: readonly Site[]): Generator<void, Site[]> {
  if (sites.every(({ obstacle }) => obstacle !== undefined)) return [...sites];
  using ruleset = kernel.enter(() => new ForeignRuleset((table) => NEUTRAL_TABLES.has(table)));
  const examined: Site[] = [];
  for (const site of sites) {
    const chain = site.obstacle === undefined ? yield* findConcernedChain(ruleset, site) : undefined;
    const obstacle = chain && `chain ${chain.family} ${chain.table} ${chain.name} may apply to the traffic`;
    examined.push({ ...site, obstacle: site.obstacle ?? obstacle });
  }
  return examined;
}
