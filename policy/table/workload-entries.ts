import type { Family } from "../../lib/address.ts";
import { memoByItems, memoWeak } from "../../lib/memo.ts";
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

const MAX_CACHED_CHAINS = 8192;

/** The ingress rules that this node applies for a workload of another node. */
interface RemoteRules {
  readonly deciding: readonly Policy[];
  readonly otherwise: Chain;
  /** Undefined if this node applies no rules. */
  readonly chain: Chain | undefined;
}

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
  // Many workloads have the same policies, and a policy for all tasks changes the lists of thousands at once.
  readonly #local = {
    ingress: memoByItems(MAX_CACHED_CHAINS, (policies: readonly Policy[]) => this.#buildLocal("ingress", policies)),
    egress: memoByItems(MAX_CACHED_CHAINS, (policies: readonly Policy[]) => this.#buildLocal("egress", policies)),
  };
  readonly #remote = memoWeak((policies: readonly Policy[]) => this.#buildRemote(policies));
  /** Caches the chains of remote workloads by the names of the chains that they combine. */
  readonly #remoteChains = new Map<string, Chain>();

  constructor(
    private readonly family: Family,
    private readonly verdicts: Readonly<Record<Direction, VerdictChains>>,
  ) {
    this.#rules = new RuleChains(family);
  }

  /** `policies` select the workload, and are sorted by name. Equal lists should be the same object. */
  compile(member: Member, policies: readonly Policy[]): Entry[] {
    const keys = member.keys[this.family];
    if (member.network === undefined || keys.length === 0) return [];
    if (!member.isLocal) return this.#compileRemote(member, this.#remote(policies));
    return [
      ...keys.map((key) => ({ set: SELF[this.family], key: key + key })),
      ...DIRECTIONS.flatMap((direction) => this.#compileLocal(member, direction, listDeciding(policies, direction))),
    ];
  }

  /** Returns true if both lists lead to the same elements for a remote workload without host ports. */
  hasSameRemoteChain(one: readonly Policy[], other: readonly Policy[]): boolean {
    return this.#remote(one).chain?.name === this.#remote(other).chain?.name;
  }

  #compileLocal({ keys, network }: Member, direction: Direction, policies: readonly Policy[]): Entry[] {
    const elements = keys[this.family].map((key) => ({ set: LOCAL[direction][this.family], key }));
    if (policies.length === 0) return elements;
    const chain = this.#local[direction](policies);
    const bridges = policies[0]?.mode === "enforce" ? (network?.bridges ?? []) : [];
    return [
      ...elements.map((element) => ({ ...element, chain })),
      ...bridges.map((bridge) => ({ set: RESTRICTED[direction], key: linkKey(bridge) })),
    ];
  }

  #buildLocal(direction: Direction, policies: readonly Policy[]): Chain {
    const otherwise = this.verdicts[direction][policies[0]?.mode === "enforce" ? "refuse" : "audit"];
    const hostPorts = direction === "egress" ? [this.#buildHostPortRule(policies, otherwise)] : [];
    return sharedChain(`task_${direction}`, [
      ...hostPorts,
      ...buildJumps(policies.map(this.#rules[direction]), otherwise),
    ]);
  }

  /** A connection to a host port of another node is judged as a connection to the workload behind that port. */
  #buildHostPortRule(policies: readonly Policy[], otherwise: Chain): TableRule {
    const { family } = this;
    const judge = goto(sharedChain("task_host_ports", buildJumps(policies.map(this.#rules.hostPortEgress), otherwise)));
    const rules = buildServiceRules(family, (key) => [inSet(key, HOST_PORTS[family]), judge]);
    return [inSet([SERVER[family]], NODES[family]), jump(sharedChain("task_to_node", rules))];
  }

  /** If no rule admits nodes or addresses, the server's node reaches the right verdict for a masqueraded client. */
  #buildRemote(policies: readonly Policy[]): RemoteRules {
    const deciding = listDeciding(policies, "ingress");
    const otherwise = this.verdicts.ingress[deciding[0]?.mode === "enforce" ? "discard" : "audit"];
    if (!deciding.some(admitsAddresses)) return { deciding, otherwise, chain: undefined };
    return { deciding, otherwise, chain: this.#combineRemote(deciding.map(this.#rules.masqueradedIngress), otherwise) };
  }

  #compileRemote(member: Member, { deciding, otherwise, chain }: RemoteRules): Entry[] {
    if (chain === undefined) return [];
    const { family } = this;
    const entries: Entry[] = member.keys[family].map((key) => ({ set: REMOTE[family], key, chain }));
    for (const port of member.hostPorts) {
      if (port.family !== family) continue;
      const chains = deciding.map((policy) => this.#rules.masqueradedHostPort(policy, member, port));
      entries.push({ set: REMOTE_HOST_PORTS[family], key: port.key, chain: this.#combineRemote(chains, otherwise) });
    }
    return entries;
  }

  #combineRemote(chains: readonly Chain[], otherwise: Chain): Chain {
    const key = [...chains.filter(({ rules }) => rules.length > 0), otherwise].map(({ name }) => name).join();
    const chain = this.#remoteChains.get(key) ?? sharedChain("remote_task", buildJumps(chains, otherwise));
    if (this.#remoteChains.size >= MAX_CACHED_CHAINS) this.#remoteChains.clear();
    this.#remoteChains.set(key, chain);
    return chain;
  }
}

function buildJumps(chains: readonly Chain[], otherwise: Chain): TableRule[] {
  return [...chains.filter(({ rules }) => rules.length > 0).map((chain) => [jump(chain)]), [goto(otherwise)]];
}
