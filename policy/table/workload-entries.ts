import { SERVER } from "../../kernel/packet-path/rules/agent-fields.ts";
import type { Family } from "../../lib/address.ts";
import { memoByItems, memoWeak } from "../../lib/collections/memo.ts";
import { DIRECTIONS, type Direction, type Policy } from "../model.ts";
import { listDeciding, narrowToDeciding, type Selection } from "../selection.ts";
import { RANK } from "../selector.ts";
import { buildServiceRules } from "./base-chains.ts";
import { admitsAddresses, isInBroadChains, jumpToBroad } from "./broad-chains.ts";
import { linkKey } from "./keys.ts";
import type { Member } from "./member.ts";
import { type Chain, type Entry, formatRules, type Statement, sharedChain, type TableRule } from "./objects.ts";
import { listMasqueradedRules, RuleChains } from "./rule-chains.ts";
import { HOST_PORTS, LOCAL, NODES, REMOTE, REMOTE_HOST_PORTS, RESTRICTED, SELF } from "./sets.ts";
import { accept, goto, inSet, jump } from "./statements.ts";
import type { VerdictChains } from "./verdict-chains.ts";

const MAX_CACHED_CHAINS = 8192;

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

/** Compiles the elements that lead from a workload's addresses of one family to the rules that apply to it. */
export class WorkloadEntries {
  readonly rules: RuleChains;
  // Many workloads have the same policies, and a policy for all tasks changes the lists of thousands at once.
  readonly #local = {
    ingress: memoByItems(MAX_CACHED_CHAINS, (policies: readonly Policy[]) => this.#buildLocal("ingress", policies)),
    egress: memoByItems(MAX_CACHED_CHAINS, (policies: readonly Policy[]) => this.#buildLocal("egress", policies)),
  };
  readonly #remote = memoWeak((selections: readonly Selection[]) => ({ chain: this.#buildRemote(selections) }));
  /** Caches the chains of remote workloads by their rules, which saves a digest for each workload. */
  readonly #remoteChains = new Map<string, Chain>();

  constructor(
    private readonly family: Family,
    private readonly verdicts: Readonly<Record<Direction, VerdictChains>>,
  ) {
    this.rules = new RuleChains(family);
  }

  /** `selections` are sorted by the names of their policies. Equal lists should be the same object. */
  compile(member: Member, selections: readonly Selection[]): Entry[] {
    const keys = member.keys[this.family];
    if (member.network === undefined || keys.length === 0) return [];
    if (!member.isLocal) return this.#compileRemote(member, selections);
    return [
      ...keys.map((key) => ({ set: SELF[this.family], key: key + key })),
      ...DIRECTIONS.flatMap((direction) => this.#compileLocal(member, direction, listDeciding(selections, direction))),
    ];
  }

  /** Returns true if both lists lead to the same elements for a remote workload without host ports. */
  hasSameRemoteChain(one: readonly Selection[], other: readonly Selection[]): boolean {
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
    const { ingress, egressToTasks, egressToOthers } = this.rules;
    if (direction === "ingress") return sharedChain("task_ingress", buildJumps(policies.map(ingress), otherwise));
    // The rules for tasks come first, so that their connections need no lookup of the nodes.
    return sharedChain("task_egress", [
      ...listJumps(policies.map(egressToTasks)).map((verdict) => [verdict]),
      this.#buildHostPortRule(policies, otherwise),
      ...buildJumps(policies.map(egressToOthers), otherwise),
    ]);
  }

  /** A connection to a host port of another node is judged as a connection to the workload behind that port. */
  #buildHostPortRule(policies: readonly Policy[], otherwise: Chain): TableRule {
    const { family } = this;
    const denials = buildServiceRules(family, (key) => [inSet(key, HOST_PORTS[family]), goto(otherwise)]);
    const chains = [...policies.map(this.rules.hostPortEgress), sharedChain("other_host_ports", denials)];
    const rules = listJumps(chains).map((verdict) => [verdict]);
    return [inSet([SERVER[family]], NODES[family]), jump(sharedChain("task_to_node", rules))];
  }

  /** Returns undefined if only broad policies apply, which need no element. */
  #buildRemote(selections: readonly Selection[]): Chain | undefined {
    const narrow = narrowToDeciding(
      selections.filter((each) => !isInBroadChains(each)),
      "ingress",
    );
    if (narrow[0] === undefined) return undefined;
    const deciding = narrow.map(({ policy }) => policy);
    const [{ mode }, isFallback] = [narrow[0].policy, narrow[0].rank !== RANK.firm];
    // A packet that an enforced broad policy allows does not reach this chain.
    const overriding = [
      ...(mode === "audit" || isFallback ? [jumpToBroad("decide", "enforce")] : []),
      ...(mode === "audit" ? [jumpToBroad("allow", "audit")] : []),
      ...(mode === "audit" && isFallback ? [jumpToBroad("decide", "audit")] : []),
    ];
    // If no rule admits nodes or addresses, the server's node reaches the right verdict.
    const last = deciding.some(admitsAddresses) ? [this.#deny(mode)] : [jumpToBroad("decide", mode), accept];
    return this.#combineRemote([...overriding, ...listJumps(deciding.map(this.rules.masqueradedIngress)), ...last]);
  }

  #compileRemote(member: Member, selections: readonly Selection[]): Entry[] {
    const { family } = this;
    const { chain } = this.#remote(selections);
    const entries: Entry[] = chain ? member.keys[family].map((key) => ({ set: REMOTE[family], key, chain })) : [];
    const deciding = member.hostPorts.length > 0 ? listDeciding(selections, "ingress") : [];
    const mode = deciding.find(admitsAddresses)?.mode;
    if (mode === undefined) return entries;
    for (const port of member.hostPorts) {
      if (port.family !== family) continue;
      const jumps = listJumps(deciding.map((policy) => this.rules.masqueradedHostPort(policy, member, port)));
      const chain = this.#combineRemote([...jumps, this.#deny(mode)]);
      entries.push({ set: REMOTE_HOST_PORTS[family], key: port.key, chain });
    }
    return entries;
  }

  #deny(mode: Policy["mode"]): Statement {
    return goto(this.verdicts.ingress[mode === "enforce" ? "discard" : "audit"]);
  }

  #combineRemote(verdicts: readonly Statement[]): Chain {
    const rules = verdicts.map((verdict) => [verdict]);
    const key = formatRules(rules);
    const chain = this.#remoteChains.get(key) ?? sharedChain("remote_task", rules);
    if (this.#remoteChains.size >= MAX_CACHED_CHAINS) this.#remoteChains.clear();
    this.#remoteChains.set(key, chain);
    return chain;
  }
}

export function listJumps(chains: readonly Chain[]): Statement[] {
  return chains.filter(({ rules }) => rules.length > 0).map(jump);
}

function buildJumps(chains: readonly Chain[], otherwise: Chain): TableRule[] {
  return [...listJumps(chains), goto(otherwise)].map((verdict) => [verdict]);
}
