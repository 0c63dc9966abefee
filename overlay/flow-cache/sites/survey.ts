import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { listRanges } from "../../../cluster/networks/ranges.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import { CANARY_NAME } from "../../../firewall/agent-ports.ts";
import type { Kernel, Link, Mac } from "../../../kernel/kernel.ts";
import { readPeerMac } from "../../../kernel/links/netns.ts";
import { currentLinks } from "../../../kernel/listings.ts";
import { listLegacyTables } from "../../../kernel/nft/legacy-tables.ts";
import { listTransportRules } from "../../../kernel/routing/transport-rules.ts";
import { overlaps } from "../../../lib/address.ts";
import { sameItems } from "../../../lib/collections/memo.ts";
import { covers } from "../../../lib/net/address-runs.ts";
import type { NetworkGuard } from "../../../lib/net/network-guard.ts";
import type { Steps } from "../../../lib/scheduling/steps.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { listTunnelDevices } from "../../tunnel-devices.ts";
import { hasForeignTrafficControl } from "../kernel/filters.ts";
import { findConcernedChain, hasSideEffects, type NetworkPath } from "./foreign-rules.ts";
import { ForeignRuleset } from "./ruleset.ts";

/** The verdicts of these tables depend only on a packet's edge. Any other table is examined as another program's. */
const OWN_TABLES: ReadonlySet<string> = new Set(
  `bind dns docker_hold docker_ports egress encryption host_ports l4lb l4lb_ipvs macspoof masquerade mesos_dns multicast
  nat nat_anchor overlay policy traffic transit tunnel`
    .split(/\s+/)
    .flatMap((name) => [`dcos_${name}`, `dcos_${name}_next`]),
);
const EBTABLES_MODULES = ["ebtable_filter", "ebtable_nat", "ebtable_broute"];

type LinkName = Pick<Link, "index" | "name">;

export interface Port extends LinkName {
  readonly bridge: Pick<Link, "index" | "mac">;
  readonly containerMac: Mac;
}

/** A network that has containers on this node. */
export interface Site extends NetworkPath {
  readonly name: string;
  readonly ports: readonly Port[];
  /** The protections of the network. An edge that is older than one of them may violate it. */
  readonly guard: Pick<NetworkGuard, "bindAddresses" | "bridgeNetfilter">;
  /** False if a rule may log, count or limit the network's translated connections, or those with other networks. */
  readonly allowsLeases: boolean;
  /** The reason why the network's packets must take the kernel's path, if there is one. */
  readonly obstacle: string | undefined;
}

export interface Survey {
  /** The generation of the examined ruleset. */
  readonly generation: number;
  readonly sites: readonly Site[];
  readonly tunnels: readonly Link[];
  /** True if packets may bypass the VXLAN link. */
  readonly allowsPeers: boolean;
}

/** Examines the host. Everything that it cannot judge is an obstacle. */
export class Surveyor {
  readonly #kernel: Kernel;
  readonly #files: Files;
  /** A container that changes its MAC address later cannot take another's, and gets the kernel's path. */
  readonly #containerMacs = new Map<number, Mac | undefined>();
  readonly #hasTrafficControl = new Map<number, boolean>();
  #found: { readonly inputs: readonly unknown[]; readonly links: Omit<Survey, "generation"> } | undefined;
  #examined: { readonly links: Omit<Survey, "generation">; readonly survey: Survey } | undefined;

  constructor(kernel: Kernel, files: Files) {
    this.#kernel = kernel;
    this.#files = files;
  }

  /** Makes the next survey look for the changes that the kernel does not announce. */
  forget(): void {
    this.#hasTrafficControl.clear();
    this.#found = undefined;
  }

  /** Returns the same object until something changes. Returns undefined if the ruleset has changed meanwhile. */
  *survey(overlay: AppliedOverlay, routesDirectly: boolean): Steps<Survey | undefined> {
    const kernel = this.#kernel;
    const obstacle = this.#findLegacyFirewall();
    const inputs = [overlay, kernel.revision(), routesDirectly, obstacle];
    if (this.#found === undefined || !sameItems(inputs, this.#found.inputs)) {
      const links = yield* this.#findLinks(overlay, routesDirectly, obstacle);
      this.#found = {
        inputs,
        links: Bun.deepEquals(links, this.#examined?.links) ? (this.#examined?.links ?? links) : links,
      };
    }
    const [{ links }, generation] = [this.#found, kernel.nftables.generation()];
    if (this.#examined?.links === links && this.#examined.survey.generation === generation)
      return this.#examined.survey;
    try {
      this.#examined = { links, survey: { ...links, generation, sites: yield* examineRules(kernel, links.sites) } };
      return this.#examined.survey;
    } catch (error) {
      // A transaction can delete a chain or a set between two requests.
      if (kernel.nftables.generation() === generation) throw error;
      return undefined;
    }
  }

  #findLegacyFirewall(): string | undefined {
    if (this.#kernel.enter(listLegacyTables).length > 0) return "the host uses iptables-legacy";
    const usesEbtables = EBTABLES_MODULES.some((name) => this.#files.stat(`/sys/module/${name}`) !== undefined);
    return usesEbtables ? "the host uses ebtables-legacy" : undefined;
  }

  *#findLinks(
    overlay: AppliedOverlay,
    routesDirectly: boolean,
    legacy: string | undefined,
  ): Steps<Omit<Survey, "generation">> {
    const links = currentLinks(this.#kernel);
    const byName = new Map(links.map((link) => [link.name, link]));
    const tunnels = listTunnelDevices(overlay.cluster.vni).flatMap((name) => byName.get(name) ?? []);
    // The canary is no container, and would make every node load the programs.
    const forwarding = links.filter(
      ({ kind, name, bridgePort }) => kind === "veth" && name !== CANARY_NAME && bridgePort?.forwarding === true,
    );
    const portsOf = Map.groupBy(forwarding, ({ master }) => master);
    const present = new Set(forwarding.map(({ index }) => index));
    for (const index of this.#containerMacs.keys()) if (!present.has(index)) this.#containerMacs.delete(index);
    const transportRules = this.#kernel.enter(listTransportRules);
    const allRanges = listRanges(overlay.cluster.overlays);
    const sites: Site[] = [];
    for (const network of overlay.networks) {
      const bridges = (["m", "d"] as const)
        .flatMap((kind) => byName.get(bridgeName(kind, network.name)) ?? [])
        .filter(({ index, up }) => up && portsOf.has(index));
      if (bridges.length === 0) continue;
      const ranges = network.ranges.flatMap(({ subnet }) => allRanges.find((each) => covers(each, subnet)) ?? []);
      const hasTransportRule = transportRules.some((selectors) =>
        ranges.some((range) => selectors.every((selector) => overlaps(selector, range))),
      );
      const obstacle =
        legacy ??
        (routesDirectly && network.access === undefined ? "direct routing is on" : undefined) ??
        (hasTransportRule ? "a routing rule selects by protocol, port or DSCP" : this.#findBridgeObstacle(bridges));
      sites.push({
        name: network.name,
        ranges,
        tunnels: tunnels.map(toName),
        bridges: bridges.map(toName),
        ports: bridges.flatMap((bridge) => this.#listPorts(bridge, portsOf.get(bridge.index) ?? [])),
        guard: {
          bindAddresses: network.guard?.bindAddresses === true,
          bridgeNetfilter: network.guard?.bridgeNetfilter === true,
        },
        allowsLeases: false,
        obstacle,
      });
      yield;
    }
    const vxlan = tunnels.find(({ kind }) => kind === "vxlan");
    return { sites, tunnels, allowsPeers: vxlan !== undefined && !this.#isShaped(vxlan) };
  }

  /** Omits the ports that claim the same MAC address, because the programs identify a container by it. */
  #listPorts({ index, mac }: Link, ports: readonly Link[]): Port[] {
    const readMac = (port: Link) =>
      this.#containerMacs.getOrInsertComputed(port.index, () => this.#kernel.enter(() => readPeerMac(port.index)));
    return [...Map.groupBy(ports, readMac)].flatMap(([containerMac, [port, rival]]) =>
      containerMac === undefined || port === undefined || rival !== undefined || port.bridgePort?.isolated
        ? []
        : { ...toName(port), bridge: { index, mac }, containerMac },
    );
  }

  #findBridgeObstacle(bridges: readonly Link[]): string | undefined {
    for (const bridge of bridges) {
      if (bridge.bridge?.vlanFiltering === true) return `${bridge.name} filters VLANs`;
      if (this.#isShaped(bridge)) return `${bridge.name} has another program's qdisc or filter`;
    }
    return undefined;
  }

  #isShaped(link: Link): boolean {
    return this.#hasTrafficControl.getOrInsertComputed(link.index, () => hasForeignTrafficControl(this.#kernel, link));
  }
}

function toName({ index, name }: Link): LinkName {
  return { index, name };
}

function* examineRules(kernel: Kernel, sites: readonly Site[]): Steps<Site[]> {
  if (sites.every(({ obstacle }) => obstacle !== undefined)) return [...sites];
  using ruleset = kernel.enter(() => new ForeignRuleset((table) => OWN_TABLES.has(table)));
  const examined: Site[] = [];
  for (const site of sites) {
    const chain = site.obstacle === undefined ? yield* findConcernedChain(ruleset, site) : undefined;
    const obstacle =
      site.obstacle ?? (chain && `chain ${chain.family} ${chain.table} ${chain.name} may apply to the traffic`);
    examined.push({
      ...site,
      obstacle,
      allowsLeases: obstacle === undefined && !(yield* hasSideEffects(ruleset, site)),
    });
  }
  return examined;
}
