import type { Family } from "../../lib/address.ts";
import { listDeciding } from "../evaluate.ts";
import { DIRECTIONS, type Direction, type Policy } from "../model.ts";
import { buildServiceRules } from "./base-chains.ts";
import { linkKey } from "./keys.ts";
import type { Member } from "./member.ts";
import { type Chain, type Entry, sharedChain, type TableRule } from "./objects.ts";
import { listMasqueradedRules, RuleChains } from "./rule-chains.ts";
import { HOST_PORTS, LOCAL, NODES, REMOTE, REMOTE_HOST_PORTS, RESTRICTED, SELF } from "./sets.ts";
import { goto, inSet, jump, SERVER } from "./statements.ts";
import type { VerdictChains } from "./verdict-chains.ts";

const MAX_CACHED_CHAINS = 1024;

/**
 * Returns true if a policy affects the table of a node that does not run the selected workload. That is the case if an
 * ingress rule can match a masqueraded client or its node.
 */
export function affectsOtherNodes({ ingress }: Policy): boolean {
  return ingress?.some(({ peers }) => peers === undefined || peers.some(({ kind }) => kind !== "tasks")) === true;
}

/** Returns true if two versions of a policy lead to the same elements for the workloads of other nodes. */
export function areEqualForOtherNodes(one: Policy, other: Policy): boolean {
  const project = (policy: Policy) => [
    policy.tasks,
    policy.mode,
    admitsAddresses(policy),
    listMasqueradedRules(policy.ingress ?? []),
  ];
  return Bun.deepEquals(project(one), project(other));
}

function admitsAddresses({ ingress = [] }: Policy): boolean {
  return ingress.some(({ peers = [] }) => peers.some(({ kind }) => kind !== "tasks"));
}

/** Compiles the elements that lead from a workload's addresses of one family to the rules that apply to it. */
export class WorkloadEntries {
  readonly #rules: RuleChains;
  /** Caches the chains of remote workloads by the names of the chains that they combine. */
  readonly #remoteChains = new Map<string, Chain>();

  constructor(
    private readonly family: Family,
    private readonly verdicts: Readonly<Record<Direction, VerdictChains>>,
  ) {
    this.#rules = new RuleChains(family);
  }

  /** `policies` select the workload, and are sorted by name. */
  compile(member: Member, policies: readonly Policy[]): Entry[] {
    const keys = member.keys[this.family];
    if (member.network === undefined || keys.length === 0) return [];
    if (!member.isLocal) return this.#compileRemote(member, listDeciding(policies, "ingress"));
    return [
      ...keys.map((key) => ({ set: SELF[this.family], key: key + key })),
      ...DIRECTIONS.flatMap((direction) => this.#compileLocal(member, direction, listDeciding(policies, direction))),
    ];
  }

  #compileLocal({ keys, network }: Member, direction: Direction, policies: readonly Policy[]): Entry[] {
    const elements = keys[this.family].map((key) => ({ set: LOCAL[direction][this.family], key }));
    if (policies.length === 0) return elements;
    const isEnforced = policies[0]?.mode === "enforce";
    const otherwise = this.verdicts[direction][isEnforced ? "refuse" : "audit"];
    const chains = policies.map(this.#rules[direction]);
    const hostPorts = direction === "egress" ? [this.#buildHostPortRule(policies, otherwise)] : [];
    const chain = sharedChain(`task_${direction}`, [...hostPorts, ...buildJumps(chains, otherwise)]);
    const bridges = isEnforced ? (network?.bridges ?? []) : [];
    return [
      ...elements.map((element) => ({ ...element, chain })),
      ...bridges.map((bridge) => ({ set: RESTRICTED[direction], key: linkKey(bridge) })),
    ];
  }

  /** A connection to a host port of another node is judged as a connection to the workload behind that port. */
  #buildHostPortRule(policies: readonly Policy[], otherwise: Chain): TableRule {
    const { family } = this;
    const judge = goto(sharedChain("task_host_ports", buildJumps(policies.map(this.#rules.hostPortEgress), otherwise)));
    const rules = buildServiceRules(family, (key) => [inSet(key, HOST_PORTS[family]), judge]);
    return [inSet([SERVER[family]], NODES[family]), jump(sharedChain("task_to_node", rules))];
  }

  /** If no rule admits nodes or addresses, the server's node reaches the right verdict for a masqueraded client. */
  #compileRemote(member: Member, policies: readonly Policy[]): Entry[] {
    const { family } = this;
    if (!policies.some(admitsAddresses)) return [];
    const otherwise = this.verdicts.ingress[policies[0]?.mode === "enforce" ? "discard" : "audit"];
    const chain = this.#combineRemote(policies.map(this.#rules.masqueradedIngress), otherwise);
    const entries: Entry[] = member.keys[family].map((key) => ({ set: REMOTE[family], key, chain }));
    for (const port of member.hostPorts) {
      if (port.family !== family) continue;
      const chains = policies.map((policy) => this.#rules.masqueradedHostPort(policy, member, port));
      entries.push({ set: REMOTE_HOST_PORTS[family], key: port.key, chain: this.#combineRemote(chains, otherwise) });
    }
    return entries;
  }

  #combineRemote(chains: readonly Chain[], otherwise: Chain): Chain {
    const key = [...chains, otherwise].map(({ name }) => name).join();
    const chain = this.#remoteChains.get(key) ?? sharedChain("remote_task", buildJumps(chains, otherwise));
    if (this.#remoteChains.size >= MAX_CACHED_CHAINS) this.#remoteChains.clear();
    this.#remoteChains.set(key, chain);
    return chain;
  }
}

function buildJumps(chains: readonly Chain[], otherwise: Chain): TableRule[] {
  return [...chains.filter(({ rules }) => rules.length > 0).map((chain) => [jump(chain)]), [goto(otherwise)]];
}
