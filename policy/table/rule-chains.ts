import { SERVER, SERVER_PORT } from "../../kernel/packet-path/rules/agent-fields.ts";
import { type Family, parsePrefix } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { ruleMatches } from "../evaluate.ts";
import type { Direction, Peer, Policy, PortRule, Rule } from "../model.ts";
import { buildServiceRules } from "./base-chains.ts";
import { rangeOf, subtractRange } from "./keys.ts";
import type { HostPort, Member } from "./member.ts";
import { type Chain, nameByContent, sharedChain, type TableRule } from "./objects.ts";
import { defineHostPortSets, defineNamedPortSets, definePeerSets, NODES } from "./sets.ts";
import { accept, between, inRange, inSet, isProtocol, jump } from "./statements.ts";
import { PEER } from "./verdict-chains.ts";

/** A rule with more combinations of peers and ports matches its ports in a separate chain. */
const MAX_COMBINATIONS = 8;
const MAX_PORT = 65_535;
/** Limits the part of a chain name that identifies the policy. Old kernels limit the whole name to 255 bytes. */
const MAX_NAME_LENGTH = 64;

type PortTarget = Pick<HostPort, "address" | "protocol" | "container">;

/** The only alternative of an absent list of peers or ports. */
const ANYTHING: readonly TableRule[] = [[]];

/**
 * Compiles policies to chains that accept the packets that a rule allows, and return for all others. Each address
 * family has its own chains, which halves the number of rules that a packet passes.
 */
export class RuleChains {
  constructor(private readonly family: Family) {}

  readonly ingress = memoWeak((policy: Policy) => this.#compilePolicy(policy, "ingress", policy.ingress ?? []));

  /** The egress rules for peers that are tasks, and therefore not nodes. */
  readonly egressToTasks = memoWeak((policy: Policy) => {
    const rules = (policy.egress ?? []).filter(({ peers }) => peers !== undefined);
    return this.#compilePolicy(policy, "egress", keepPeers(rules, ["tasks"]));
  });

  /** The remaining egress rules. */
  readonly egressToOthers = memoWeak((policy: Policy) =>
    this.#compilePolicy(policy, "egress", keepPeers(policy.egress ?? [], ["nodes", "addresses"])),
  );

  /** The egress rules for host ports of other nodes. They match the workload and the container port behind the port. */
  readonly hostPortEgress = memoWeak(({ egress = [] }: Policy): Chain => {
    const name = `${nameByContent("host_ports", JSON.stringify(egress))}_`;
    const sets = defineHostPortSets(name, (member, port) => egress.some((rule) => allowsHostPort(rule, member, port)));
    const rules = buildServiceRules(this.family, (key) => [inSet(key, sets[this.family]), accept]);
    return sharedChain("host_ports", egress.length === 0 ? [] : rules);
  });

  /** The ingress rules for a masqueraded client. */
  readonly masqueradedIngress = memoWeak(({ ingress = [] }: Policy) => this.#compileMasqueraded(ingress));

  /** Like {@link masqueradedIngress}, for packets that carry the host port instead of the container port. */
  masqueradedHostPort({ ingress = [] }: Policy, member: Member, port: HostPort): Chain {
    return this.#compileMasqueraded(listPeersOfPort(ingress, member, port));
  }

  /** The ingress rules for the clients of a local proxy, whose packets also carry the host port. */
  proxiedIngress({ ingress = [] }: Policy, member: Member, port: PortTarget): Chain {
    return sharedChain("proxied_peers", this.#compileRules(listPeersOfPort(ingress, member, port), "ingress"));
  }

  #compileMasqueraded(rules: readonly Rule[]): Chain {
    return sharedChain("masqueraded", this.#compileRules(listMasqueradedRules(rules), "ingress"));
  }

  #compilePolicy(policy: Policy, direction: Direction, rules: readonly Rule[]): Chain {
    const prefix = `${direction}_${policy.name.slice(0, MAX_NAME_LENGTH).replaceAll(/\W/g, "_")}`;
    return sharedChain(prefix, this.#compileRules(rules, direction));
  }

  #compileRules(rules: readonly Rule[], direction: Direction): TableRule[] {
    // A rule with port numbers comes first, because it costs other connections no lookup. Order affects no verdict.
    const rank = ({ ports }: Rule) => (ports?.every(({ kind }) => kind !== "name") ? 0 : 1);
    return rules
      .toSorted((a, b) => rank(a) - rank(b))
      .flatMap((rule) => {
        const peers = rule.peers?.flatMap((peer) => this.#compilePeer(peer, direction)) ?? ANYTHING;
        const ports = rule.ports?.map((port) => this.#compilePort(port)) ?? ANYTHING;
        if (peers.length > 1 && ports.length > 1 && peers.length * ports.length > MAX_COMBINATIONS) {
          const portRules = ports.map((port) => [...port, accept]);
          const toPorts = jump(sharedChain("ports", portRules));
          return peers.map((peer) => [...peer, toPorts]);
        }
        // The port comes first, because a comparison is cheaper than a lookup.
        return peers.flatMap((peer) => ports.map((port) => [...port, ...peer, accept]));
      });
  }

  /** Returns alternatives, each of which is a list of matches. */
  #compilePeer(peer: Peer, direction: Direction): TableRule[] {
    const { family } = this;
    if (peer.kind !== "addresses") {
      const sets = peer.kind === "nodes" ? NODES : definePeerSets(peer.selector);
      return [[inSet([PEER[direction][family]], sets[family])]];
    }
    const toRanges = (texts: readonly string[]) =>
      texts.map((text) => rangeOf(parsePrefix(text))).filter((range) => range.family === family);
    return toRanges(peer.except)
      .reduce((ranges, hole) => ranges.flatMap((range) => subtractRange(range, hole)), toRanges(peer.ranges))
      .map((range) => [inRange(PEER[direction], range)]);
  }

  #compilePort(port: PortRule): TableRule {
    const protocol = isProtocol(port.protocol);
    if (port.kind === "name") {
      const sets = defineNamedPortSets(port.protocol, port.name);
      return [protocol, inSet([SERVER[this.family], SERVER_PORT], sets[this.family])];
    }
    const isWholeProtocol = port.first === 0 && port.last === MAX_PORT;
    return isWholeProtocol ? [protocol] : [protocol, between(SERVER_PORT, port.first, port.last)];
  }
}

/** Returns the parts of the rules that can match a masqueraded client, which is neither a node nor on an overlay. */
export function listMasqueradedRules(rules: readonly Rule[]): Rule[] {
  return keepPeers(rules, ["addresses"]);
}

/** Removes the peers of other kinds, and the rules that have only such peers. */
function keepPeers(rules: readonly Rule[], kinds: readonly Peer["kind"][]): Rule[] {
  return rules.flatMap((rule) => {
    if (rule.peers === undefined) return rule;
    const peers = rule.peers.filter(({ kind }) => kinds.includes(kind));
    return peers.length === 0 ? [] : { ...rule, peers };
  });
}

/** Returns the rules that allow a port, without their ports. */
function listPeersOfPort(rules: readonly Rule[], member: Member, port: PortTarget): Rule[] {
  const allowing = rules.filter(({ ports }) => allowsHostPort(ports ? { ports } : {}, member, port));
  return allowing.map(({ peers }) => (peers ? { peers } : {}));
}

function allowsHostPort(rule: Rule, { workload }: Member, { address, protocol, container }: PortTarget): boolean {
  const server = { kind: "workload", workload, ...(address !== undefined && { address }) } as const;
  return ruleMatches(rule, server, { server, protocol, port: container });
}
