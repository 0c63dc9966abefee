import type { EncryptedRouting } from "../../cluster/networks/applied.ts";
import {
  type Cluster,
  type ClusterNode,
  isDockerOnly,
  type Overlay,
  vtepName,
} from "../../cluster/networks/cluster.ts";
import { bridgeName } from "../../cluster/networks/subnet.ts";
import type { DnsSettings } from "../../dns/settings.ts";
import { BRIDGE_PATTERNS } from "../../firewall/host/closed.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { equalIp, type Family, formatIp, halves, type Prefix } from "../../lib/address.ts";
import { memoLast, sameItems } from "../../lib/collections/memo.ts";
import { WIREGUARD_DEVICE } from "../../overlay/encryption/model.ts";
import { type DnsRoute, findDnsDrops, HOST_LINK } from "../firewall/dns.ts";
import { identifyFirewall, isUfwChain } from "../firewall/exception.ts";
import { readForeignRules } from "../firewall/read.ts";
import type { DropRule, Flow, Ruleset } from "../firewall/ruleset.ts";
import { evaluateRuleset } from "../firewall/verdict.ts";
import type { BlockingRule, DnsBlockingRule, ManagedDropRule } from "../observations.ts";
import { firstContainerAddress } from "./misrouted-subnets.ts";

/** firewalld drops all new connections with this table for the moment of a reload. */
const FIREWALLD_RELOAD_TABLE = "firewalld_policy_drop";

/** A flow that the firewall must allow for the node to work. */
interface RequiredFlow {
  readonly traffic: BlockingRule["traffic"];
  readonly port?: number;
  readonly flow: Flow;
}

/** Evaluates other programs' firewall rules against cluster traffic. Reloads the ruleset only after a change. */
export class ForeignRules {
  readonly #kernel: Kernel;
  #generation: number | undefined;
  #ruleset: Ruleset = { chains: [] };
  #hasUfw = false;
  /** Takes the routes as JSON, so that equal routes reuse the previous result. */
  readonly #findDnsDrops = memoLast((ruleset: Ruleset, routes: string) => findDnsDrops(ruleset, JSON.parse(routes)));

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /** Finds rules that drop cluster traffic. `gossip` is the gossip port, or undefined in a static cluster. */
  droppers(cluster: Cluster, self: string, gossip: number | undefined, encryption?: EncryptedRouting): BlockingRule[] {
    this.#refresh();
    if (this.#ruleset.chains.length === 0) return [];
    const hasLink = createLinkTest(this.#kernel);
    const bridges = cluster.overlays.flatMap((overlay) => overlayBridges(hasLink, overlay).map(({ bridge }) => bridge));
    const found = new Map<string, BlockingRule>();
    const needs = { gossip, tunnels: listTunnels(cluster, encryption) };
    const hasOverlay = cluster.overlays.some(({ enabled }) => enabled);
    for (const { traffic, port, flow } of listRequiredFlows(this.#kernel, hasLink, cluster, self, needs)) {
      // The agent opens the firewall for containers only while an overlay is enabled.
      if (traffic === "containers" && !hasOverlay) continue;
      const { dropper } = evaluateRuleset(this.#ruleset, flow);
      if (dropper === undefined || (traffic === "containers" && namesAddress(dropper, [flow.from, flow.to]))) continue;
      const program = identifyFirewall(dropper, this.#hasUfw);
      const key = `${traffic} ${dropper.family} ${dropper.table} ${dropper.chain} ${dropper.handle}`;
      const known = found.get(key) ?? {
        ...dropper,
        traffic,
        ...(port !== undefined && { port }),
        program,
        sourceLinks: [],
        links: [...selectBridges(program, bridges), ...needs.tunnels.map(({ link }) => link)],
        isOutgoing: flow.hook === "output",
      };
      const source = flow.hook === "forward" ? (flow.incoming ?? []) : [];
      found.set(key, { ...known, sourceLinks: [...new Set(known.sourceLinks.concat(source))] });
    }
    return [...found.values()];
  }

  /** Finds rules that drop the queries of local clients to this node's DNS server, or its responses. */
  dnsDroppers(cluster: Cluster, self: string, dns: DnsServer): DnsBlockingRule[] {
    this.#refresh();
    if (this.#ruleset.chains.length === 0) return [];
    const subnets = cluster.nodes.find(({ name }) => name === self)?.subnets;
    const hasLink = createLinkTest(this.#kernel);
    const containers = cluster.overlays.flatMap((overlay) =>
      overlayBridges(hasLink, overlay).flatMap(({ bridge, half }) =>
        [subnets?.get(overlay.name)?.v4, subnets?.get(overlay.name)?.v6].flatMap((subnet) =>
          subnet === undefined ? [] : { link: bridge, family: subnet.ip.family, client: sampleAddress(subnet, half) },
        ),
      ),
    );
    const hasIpv6 = this.#kernel.sysctl("net/ipv6/conf/all/disable_ipv6") === "0";
    const routes = listDnsRoutes(containers, dns, hasIpv6);
    const bridges = [...new Set(containers.map(({ link }) => link))];
    const clients = containers.map(({ client }) => client);
    const drops = this.#findDnsDrops(this.#ruleset, JSON.stringify(routes));
    return drops
      .filter((drop) => !namesAddress(drop, clients))
      .map((drop) => {
        const found = { ...drop, program: identifyFirewall(drop, this.#hasUfw), port: dns.port };
        if (drop.clientLinks.includes(HOST_LINK)) return { ...found, isOutage: false, links: [HOST_LINK] };
        const isOutage = drop.protocol === "udp" && drop.server === routes[0]?.server;
        return { ...found, isOutage, links: selectBridges(found.program, bridges) };
      });
  }

  /** Finds the rule that drops every client's connections from a link to a TCP port of this host. */
  portDropper(incoming: string, port: number): ManagedDropRule | undefined {
    this.#refresh();
    const { dropper } = evaluateRuleset(this.#ruleset, { hook: "input", incoming, protocol: "tcp", port });
    return dropper && { ...dropper, program: identifyFirewall(dropper, this.#hasUfw) };
  }

  #refresh(): void {
    const generation = this.#kernel.nftables.generation();
    if (generation === this.#generation) return;
    const { chains } = this.#kernel.enter(() => readForeignRules(this.#ruleset));
    const lasting = chains.filter(({ table }) => table !== FIREWALLD_RELOAD_TABLE);
    if (!sameItems(lasting, this.#ruleset.chains)) this.#ruleset = { chains: lasting };
    this.#hasUfw = chains.some(({ name }) => isUfwChain(name));
    this.#generation = generation;
  }
}

/** Patterns also cover the bridges that are created later, but ufw does not accept them. */
function selectBridges(program: BlockingRule["program"], bridges: readonly string[]): readonly string[] {
  return program === "ufw" ? bridges : BRIDGE_PATTERNS;
}

/** A rule for the one container that has the sample address says nothing about the other containers. */
function namesAddress({ text }: DropRule, samples: readonly (string | undefined)[]): boolean {
  return text.split(/[\s,]+/).some((word, index, words) => samples.includes(word) && words[index - 1] !== "!=");
}

type LinkTest = (name: string) => boolean;

/** One dump of the addresses finds most bridges, and is much cheaper than a query for each of them. */
function createLinkTest(kernel: Kernel): LinkTest {
  const addressed = new Set(kernel.addresses().map(({ dev }) => dev));
  return (name) => addressed.has(name) || kernel.link(name) !== undefined;
}

type DnsServer = Pick<DnsSettings, "addresses" | "port" | "untracked">;

/** Lists the routes to every DNS address, IPv4 first. Resolvers try the addresses in this order. */
function listDnsRoutes(
  containers: readonly { readonly link: string; readonly family: Family; readonly client: string }[],
  { addresses, port, untracked }: DnsServer,
  hasIpv6: boolean,
): DnsRoute[] {
  const usable = addresses.filter(({ family }) => family === 4 || hasIpv6).toSorted((a, b) => a.family - b.family);
  return usable.flatMap((address) => {
    const server = formatIp(address);
    const isUntracked = untracked.some((ip) => equalIp(ip, address));
    const clients = [
      ...containers.filter(({ family }) => family === address.family),
      { link: HOST_LINK, client: server },
    ];
    return clients.map(({ link, client }) => ({ link, client, server, port, isUntracked }));
  });
}

/** Returns the first container address in one half of a node's subnet. */
function sampleAddress(subnet: Prefix, half: 0 | 1): string {
  return formatIp(firstContainerAddress(halves(subnet)[half]));
}

interface Tunnel {
  readonly link: string;
  readonly port: number;
}

function listTunnels({ vni, port }: Cluster, encryption: EncryptedRouting | undefined): Tunnel[] {
  return [
    ...(encryption?.mode === "required" ? [] : [{ link: vtepName(vni), port }]),
    ...(encryption?.port === undefined ? [] : [{ link: WIREGUARD_DEVICE, port: encryption.port }]),
  ];
}

function listRequiredFlows(
  kernel: Kernel,
  hasLink: LinkTest,
  cluster: Cluster,
  self: string,
  { gossip, tunnels }: { readonly gossip: number | undefined; readonly tunnels: readonly Tunnel[] },
): RequiredFlow[] {
  const localNode = cluster.nodes.find(({ name }) => name === self);
  const peer = cluster.nodes.find(({ name }) => name !== self);
  if (localNode === undefined || peer === undefined) return [];
  const underlay = kernel.addresses().find(({ address }) => equalIp(address.ip, localNode.address))?.dev;
  const directions = [
    { hook: "input", ...(underlay !== undefined && { incoming: underlay }), ...toFlowAddresses(peer, localNode) },
    { hook: "output", ...(underlay !== undefined && { outgoing: underlay }), ...toFlowAddresses(localNode, peer) },
  ] as const;
  const buildFlowPair = (traffic: RequiredFlow["traffic"], protocol: "tcp" | "udp", port: number): RequiredFlow[] =>
    directions.map((direction) => ({ traffic, port, flow: { ...direction, protocol, port } }));
  return [
    ...(cluster.overlays.length === 0 ? [] : tunnels.flatMap(({ port }) => buildFlowPair("tunnel", "udp", port))),
    ...(gossip === undefined
      ? []
      : [...buildFlowPair("gossip", "udp", gossip), ...buildFlowPair("gossip", "tcp", gossip)]),
    ...tunnels.flatMap(({ link }) => listContainerFlows(hasLink, cluster, localNode, peer, link)),
  ];
}

function toFlowAddresses(from: ClusterNode, to: ClusterNode): Pick<Flow, "from" | "to"> {
  return { from: formatIp(from.address), to: formatIp(to.address) };
}

/** Lists the bridges that an overlay has or will get. Each bridge uses one half of the node's subnet. */
function overlayBridges(hasLink: LinkTest, overlay: Overlay): { readonly bridge: string; readonly half: 0 | 1 }[] {
  const cni = { bridge: bridgeName("m", overlay.name), half: 0 } as const;
  const docker = { bridge: bridgeName("d", overlay.name), half: 1 } as const;
  return [...(isDockerOnly(overlay) ? [] : [cni]), ...(hasLink(docker.bridge) ? [docker] : [])];
}

/** Lists sample connections, in both directions, between a container on this node and a container on the peer. */
function listContainerFlows(
  hasLink: LinkTest,
  { overlays }: Cluster,
  localNode: ClusterNode,
  peer: ClusterNode,
  tunnel: string,
): RequiredFlow[] {
  return overlays.flatMap((overlay): RequiredFlow[] => {
    const [localSubnet, peerSubnet] = [localNode, peer].map(({ subnets }) => subnets.get(overlay.name)?.v4);
    if (localSubnet === undefined || peerSubnet === undefined) return [];
    return overlayBridges(hasLink, overlay).flatMap(({ bridge, half }): RequiredFlow[] => {
      const [from = "", to = ""] = [localSubnet, peerSubnet].map((subnet) => sampleAddress(subnet, half));
      return [
        { hook: "forward", incoming: bridge, outgoing: tunnel, from, to, protocol: "tcp" } as const,
        { hook: "forward", incoming: tunnel, outgoing: bridge, from: to, to: from, protocol: "tcp" } as const,
      ].map((flow) => ({ traffic: "containers", flow }));
    });
  });
}
