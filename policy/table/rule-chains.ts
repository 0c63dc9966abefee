import { type Family, parsePrefix } from "../../lib/address.ts";
import { memoWeak } from "../../lib/memo.ts";
import { ruleMatches } from "../evaluate.ts";
import type { Direction, Peer, Policy, PortRule, Rule } from "../model.ts";
import { buildServiceRules } from "./base-chains.ts";
import { rangeOf, subtractRange } from "./keys.ts";
import type { HostPort, Member } from "./member.ts";
import { type Chain, nameByContent, sharedChain, type TableRule } from "./objects.ts";
import { defineHostPortSets, defineNamedPortSets, defineSelectorSets, type FamilySets, NODES } from "./sets.ts";
import { accept, between, inRange, inSet, isProtocol, jump, SERVER, SERVER_PORT } from "./statements.ts";
import { PEER } from "./verdict-chains.ts";

/** A rule with more combinations of peers and ports matches its ports in a separate chain. */
const MAX_COMBINATIONS = 8;
const MAX_PORT = 65_535;
/** Limits the part of a chain name that identifies the policy. Old kernels limit the whole name to 255 bytes. */
const MAX_NAME_LENGTH = 64;

/** One way in which a packet can match a list of peers or ports. */
interface Alternative {
  readonly matches: TableRule;
  /** Set if only packets of this family can match. */
  readonly family?: Family;
}

const ANYTHING: readonly Alternative[] = [{ matches: [] }];

/** Compiles policies to chains that accept the packets that a rule allows, and return for all others. */
export class RuleChains {
  /** `families` are the address families of the overlays. */
  constructor(private readonly families: readonly Family[]) {}

  readonly ingress = memoWeak((policy: Policy) => this.#compilePolicy(policy, "ingress"));
  readonly egress = memoWeak((policy: Policy) => this.#compilePolicy(policy, "egress"));

  /** The egress rules for host ports of other nodes. They match the workload and the container port behind the port. */
  readonly hostPortEgress = memoWeak(({ egress = [] }: Policy): Chain => {
    const name = `${nameByContent("host_ports", JSON.stringify(egress))}_`;
    const sets = defineHostPortSets(name, (member, port) => egress.some((rule) => allowsHostPort(rule, member, port)));
    const rules = buildServiceRules(sets, (key, set) => [inSet(key, set), accept], this.families);
    return sharedChain("host_ports", egress.length === 0 ? [] : rules);
  });

  /** The ingress rules for a masqueraded client, which is not a workload on an overlay. */
  readonly masqueradedIngress = memoWeak(({ ingress = [] }: Policy) => this.#compileMasqueraded(ingress));

  /** Like {@link masqueradedIngress}, for packets that carry the host port instead of the container port. */
  masqueradedHostPort({ ingress = [] }: Policy, member: Member, port: HostPort): Chain {
    const allowing = ingress.filter(({ ports }) => allowsHostPort(ports ? { ports } : {}, member, port));
    return this.#compileMasqueraded(allowing.map(({ peers }) => (peers ? { peers } : {})));
  }

  #compileMasqueraded(rules: readonly Rule[]): Chain {
    const withoutTasks = rules.map((rule) =>
      rule.peers === undefined ? rule : { ...rule, peers: rule.peers.filter(({ kind }) => kind !== "tasks") },
    );
    return sharedChain("masqueraded", this.#compileRules(withoutTasks, "ingress"));
  }

  #compilePolicy(policy: Policy, direction: Direction): Chain {
    const prefix = `${direction}_${policy.name.slice(0, MAX_NAME_LENGTH).replaceAll(/\W/g, "_")}`;
    return sharedChain(prefix, this.#compileRules(policy[direction] ?? [], direction));
  }

  #compileRules(rules: readonly Rule[], direction: Direction): TableRule[] {
    return rules.flatMap((rule) => {
      const peers = rule.peers?.flatMap((peer) => this.#compilePeer(peer, direction)) ?? ANYTHING;
      const ports = rule.ports?.flatMap((port) => this.#compilePort(port)) ?? ANYTHING;
      if (peers.length > 1 && ports.length > 1 && peers.length * ports.length > MAX_COMBINATIONS) {
        const portRules = ports.map(({ matches }) => [...matches, accept]);
        const toPorts = jump(sharedChain("ports", portRules));
        return peers.map(({ matches }) => [...matches, toPorts]);
      }
      // The port comes first, because a comparison is cheaper than a lookup.
      return peers.flatMap((peer) =>
        ports
          .filter(({ family }) => family === undefined || peer.family === undefined || family === peer.family)
          .map((port) => [...port.matches, ...peer.matches, accept]),
      );
    });
  }

  #compilePeer(peer: Peer, direction: Direction): Alternative[] {
    const field = PEER[direction];
    if (peer.kind !== "addresses") {
      const sets: FamilySets = peer.kind === "nodes" ? NODES : defineSelectorSets(peer.selector);
      return this.families.map((family) => ({ family, matches: [inSet([field[family]], sets[family])] }));
    }
    const toRange = (text: string) => rangeOf(parsePrefix(text));
    return peer.except
      .map(toRange)
      .reduce((ranges, hole) => ranges.flatMap((range) => subtractRange(range, hole)), peer.ranges.map(toRange))
      .map((range) => ({ family: range.family, matches: [inRange(field, range)] }));
  }

  #compilePort(port: PortRule): Alternative[] {
    const protocol = isProtocol(port.protocol);
    if (port.kind === "range") {
      const isWholeProtocol = port.first === 0 && port.last === MAX_PORT;
      return [{ matches: isWholeProtocol ? [protocol] : [protocol, between(SERVER_PORT, port.first, port.last)] }];
    }
    const sets = defineNamedPortSets(port.protocol, port.name);
    return this.families.map((family) => ({
      family,
      matches: [protocol, inSet([SERVER[family], SERVER_PORT], sets[family])],
    }));
  }
}

function allowsHostPort(rule: Rule, { workload }: Member, { address, protocol, container }: HostPort): boolean {
  const server = { kind: "workload", workload, ...(address !== undefined && { address }) } as const;
  return ruleMatches(rule, server, { server, protocol, port: container });
}
