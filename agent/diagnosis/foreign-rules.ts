import { readForeignRules } from "../../diagnosis/firewall/read.ts";
import type { DropRule, Flow, Ruleset } from "../../diagnosis/firewall/ruleset.ts";
import { evaluateRuleset } from "../../diagnosis/firewall/verdict.ts";
import type { BlockingRule } from "../../diagnosis/observations.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { equalIp, formatIp, halves } from "../../lib/address.ts";
import type { Cluster, ClusterNode } from "../../overlay/cluster.ts";
import { bridgeName } from "../../overlay/subnet.ts";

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

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /** Finds rules that drop cluster traffic. `gossip` is the gossip port, or undefined in a static cluster. */
  droppers(cluster: Cluster, self: string, gossip: number | undefined): BlockingRule[] {
    const generation = this.#kernel.nftables.generation();
    if (generation !== this.#generation) {
      this.#ruleset = this.#kernel.enter(readForeignRules);
      this.#generation = generation;
    }
    if (this.#ruleset.chains.length === 0) return [];
    const bridges = cluster.overlays.flatMap(({ name }) =>
      overlayBridges(this.#kernel, name).map(({ bridge }) => bridge),
    );
    const found = new Map<string, BlockingRule>();
    for (const { traffic, port, flow } of listRequiredFlows(this.#kernel, cluster, self, gossip)) {
      const { dropper, suspects } = evaluateRuleset(this.#ruleset, flow);
      const isOutgoing = flow.hook === "output";
      const recordRule = (rule: DropRule, isCertain: boolean): void => {
        const key = `${traffic} ${rule.family} ${rule.table} ${rule.chain} ${rule.handle}`;
        if (found.has(key)) return;
        const program = identifyFirewall(this.#ruleset, rule);
        found.set(key, {
          ...rule,
          traffic,
          ...(port !== undefined && { port }),
          program,
          isCertain,
          bridges,
          isOutgoing,
        });
      };
      if (dropper !== undefined) recordRule(dropper, true);
      for (const suspect of suspects) recordRule(suspect, false);
    }
    return [...found.values()];
  }
}

function listRequiredFlows(kernel: Kernel, cluster: Cluster, self: string, gossip: number | undefined): RequiredFlow[] {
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
    ...buildFlowPair("tunnel", "udp", cluster.port),
    ...(gossip === undefined
      ? []
      : [...buildFlowPair("gossip", "udp", gossip), ...buildFlowPair("gossip", "tcp", gossip)]),
    ...listContainerFlows(kernel, cluster, localNode, peer),
  ];
}

function toFlowAddresses(from: ClusterNode, to: ClusterNode): Pick<Flow, "from" | "to"> {
  return { from: formatIp(from.address), to: formatIp(to.address) };
}

/**
 * Lists an overlay's CNI bridge and, if it exists, its Docker bridge. Each bridge uses one half of the node's subnet.
 */
function overlayBridges(kernel: Kernel, overlay: string): { readonly bridge: string; readonly half: 0 | 1 }[] {
  const cni = { bridge: bridgeName("m", overlay), half: 0 } as const;
  const docker = { bridge: bridgeName("d", overlay), half: 1 } as const;
  return kernel.link(docker.bridge) === undefined ? [cni] : [cni, docker];
}

/** Lists sample connections, in both directions, between a container on this node and a container on the peer. */
function listContainerFlows(
  kernel: Kernel,
  { overlays, vni }: Cluster,
  localNode: ClusterNode,
  peer: ClusterNode,
): RequiredFlow[] {
  const tunnel = `vtep${vni}`;
  return overlays.flatMap(({ name }): RequiredFlow[] => {
    const [localSubnet, peerSubnet] = [localNode, peer].map(({ subnets }) => subnets.get(name)?.v4);
    if (localSubnet === undefined || peerSubnet === undefined) return [];
    return overlayBridges(kernel, name).flatMap(({ bridge, half }): RequiredFlow[] => {
      const [from = "", to = ""] = [localSubnet, peerSubnet].map((subnet) =>
        formatIp({ family: 4, value: halves(subnet)[half].ip.value + 2n }),
      );
      return [
        { hook: "forward", incoming: bridge, outgoing: tunnel, from, to, protocol: "tcp" } as const,
        { hook: "forward", incoming: tunnel, outgoing: bridge, from: to, to: from, protocol: "tcp" } as const,
      ].map((flow) => ({ traffic: "containers", flow }));
    });
  });
}

function identifyFirewall({ chains }: Ruleset, { family, table, chain }: DropRule): BlockingRule["program"] {
  if (table === "firewalld") return "firewalld";
  const isIptablesChain = family === "ip" && table === "filter" && /^(?:[A-Z]|ufw-)/.test(chain);
  if (!isIptablesChain) return "nftables";
  return chains.some(({ name }) => name.startsWith("ufw-")) ? "ufw" : "iptables";
}
