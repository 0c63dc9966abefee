import type { Family } from "../../lib/address.ts";
import { listDeciding } from "../evaluate.ts";
import { DIRECTIONS, type Direction, type Policy } from "../model.ts";
import { buildServiceRules } from "./base-chains.ts";
import { FAMILIES, linkKey } from "./keys.ts";
import type { Member } from "./member.ts";
import { type Chain, type Entry, sharedChain, type TableRule } from "./objects.ts";
import { RuleChains } from "./rule-chains.ts";
import { type FamilySets, HOST_PORTS, LOCAL, NODES, REMOTE, REMOTE_HOST_PORTS, RESTRICTED, SELF } from "./sets.ts";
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

function admitsAddresses({ ingress = [] }: Policy): boolean {
  return ingress.some(({ peers = [] }) => peers.some(({ kind }) => kind !== "tasks"));
}

/** Compiles the elements that lead from one workload's addresses to the rules of the policies that select it. */
export class WorkloadEntries {
  readonly #rules: RuleChains;
  /** Caches the chains of remote workloads by the names of the chains that they combine. */
  readonly #remoteChains = new Map<string, Chain>();

  constructor(
    private readonly families: readonly Family[],
    private readonly verdicts: Readonly<Record<Direction, VerdictChains>>,
  ) {
    this.#rules = new RuleChains(families);
  }

  /** `policies` select the workload, and are sorted by name. */
  compile(member: Member, policies: readonly Policy[]): Entry[] {
    if (member.network === undefined) return [];
    if (!member.isLocal) return this.#compileRemote(member, listDeciding(policies, "ingress"));
    return [
      ...FAMILIES.flatMap((family) => member.keys[family].map((key) => ({ set: SELF[family], key: key + key }))),
      ...DIRECTIONS.flatMap((direction) => this.#compileLocal(member, direction, listDeciding(policies, direction))),
    ];
  }

  #compileLocal(member: Member, direction: Direction, policies: readonly Policy[]): Entry[] {
    if (policies.length === 0) return buildAddressEntries(member, LOCAL[direction]);
    const isEnforced = policies[0]?.mode === "enforce";
    const otherwise = this.verdicts[direction][isEnforced ? "refuse" : "audit"];
    const chains = policies.map(this.#rules[direction]);
    const hostPorts = direction === "egress" ? this.#buildHostPortRules(policies, otherwise) : [];
    const chain = sharedChain(`task_${direction}`, [...hostPorts, ...buildJumps(chains, otherwise)]);
    const bridges = isEnforced ? (member.network?.bridges ?? []) : [];
    return [
      ...buildAddressEntries(member, LOCAL[direction], chain),
      ...bridges.map((bridge) => ({ set: RESTRICTED[direction], key: linkKey(bridge) })),
    ];
  }

  /** A connection to a host port of another node is judged as a connection to the workload behind that port. */
  #buildHostPortRules(policies: readonly Policy[], otherwise: Chain): TableRule[] {
    const judge = goto(sharedChain("task_host_ports", buildJumps(policies.map(this.#rules.hostPortEgress), otherwise)));
    const rules = buildServiceRules(HOST_PORTS, (key, set) => [inSet(key, set), judge], this.families);
    const toNode = jump(sharedChain("task_to_node", rules));
    return this.families.map((family) => [inSet([SERVER[family]], NODES[family]), toNode]);
  }

  /** If no rule admits nodes or addresses, the server's node reaches the right verdict for a masqueraded client. */
  #compileRemote(member: Member, policies: readonly Policy[]): Entry[] {
    const [first] = policies;
    if (first === undefined || !policies.some(admitsAddresses)) return [];
    const otherwise = this.verdicts.ingress[first.mode === "enforce" ? "discard" : "audit"];
    const combine = (chains: readonly Chain[]) => this.#combineRemote(chains, otherwise);
    return [
      ...buildAddressEntries(member, REMOTE, combine(policies.map(this.#rules.masqueradedIngress))),
      ...member.hostPorts.map((port) => ({
        set: REMOTE_HOST_PORTS[port.family],
        key: port.key,
        chain: combine(policies.map((policy) => this.#rules.masqueradedHostPort(policy, member, port))),
      })),
    ];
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

function buildAddressEntries({ keys }: Member, maps: FamilySets, chain?: Chain): Entry[] {
  return FAMILIES.flatMap((family) => keys[family].map((key) => ({ set: maps[family], key, ...(chain && { chain }) })));
}
