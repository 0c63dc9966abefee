import { SERVER } from "../../kernel/packet-path/rules/agent-fields.ts";
import { FAMILIES, type Family } from "../../lib/address.ts";
import type { Policy } from "../model.ts";
import type { Selection } from "../selection.ts";
import { RANK } from "../selector.ts";
import { listRequiredServices } from "../service-selector.ts";
import type { Chain, Statement, TableRule } from "./objects.ts";
import { defineSubjectSets, KNOWN, NOT_REMOTE } from "./sets.ts";
import { accept, goto, inSet, jump, notInSet } from "./statements.ts";
import type { VerdictChains } from "./verdict-chains.ts";

// This node applies the ingress rules of remote workloads to the clients that it masquerades. A broad policy can select
// most of the cluster, so it has rules in chains with fixed names instead of one map element for each workload.

type Step = "allow" | "decide";

/** The chains that precede and follow the lookup of the server's other policies. */
export interface BroadChains {
  readonly before: Chain;
  readonly after: Chain;
  /** The targets of {@link jumpToBroad}, which must always exist. */
  readonly steps: readonly Chain[];
}

/** Returns true if a policy selects by no service, name or label value. */
export function isBroad({ tasks }: Policy): boolean {
  const { name, labels = {} } = tasks;
  if (listRequiredServices(tasks) !== undefined) return false;
  return name?.negated !== false && Object.values(labels).every(({ negated }) => negated);
}

/** Returns true if the broad chains apply the policy to the workload. They omit fallbacks, which have ranks. */
export function isInBroadChains({ policy, rank }: Selection): boolean {
  return rank === RANK.firm && isBroad(policy);
}

export function admitsAddresses({ ingress = [] }: Policy): boolean {
  return ingress.some(({ peers = [] }) => peers.some(({ kind }) => kind !== "tasks"));
}

/**
 * `allow` accepts the packets that a broad policy allows. `decide` gives the verdict for all other packets to a server
 * that a broad policy selects. The statement refers to the chain by name, so it stays valid when the policies change.
 */
export function jumpToBroad(step: Step, mode: Policy["mode"]): Statement {
  return jump({ name: nameStep(step, mode), rules: [] });
}

function nameStep(step: Step, mode: Policy["mode"]): string {
  return `broad_${step}_${mode}`;
}

/** `policies` are the broad policies that affect other nodes, and `compile` returns their rules for such clients. */
export function buildBroadChains(
  policies: readonly Policy[],
  { discard, audit }: VerdictChains,
  compile: (policy: Policy, family: Family) => Chain,
): BroadChains {
  const buildSteps = (mode: Policy["mode"], otherwise: Chain): Record<Step, Chain> => {
    const listed = policies.filter((policy) => policy.mode === mode);
    const allow = buildRules(listed, (policy, family) => {
      const chain = compile(policy, family);
      return chain.rules.length > 0 ? jump(chain) : undefined;
    });
    const decide = [
      ...buildRules(listed, (policy) => (admitsAddresses(policy) ? goto(otherwise) : undefined)),
      // If no rule admits nodes or addresses, the server's node reaches the right verdict.
      ...buildRules(listed, (policy) => (admitsAddresses(policy) ? undefined : accept)),
    ];
    return {
      allow: { name: nameStep("allow", mode), rules: allow },
      decide: { name: nameStep("decide", mode), rules: decide },
    };
  };
  const [enforced, audited] = [buildSteps("enforce", discard), buildSteps("audit", audit)];
  return {
    before: buildRemoteOnlyChain("broad_before", [enforced.allow]),
    after: buildRemoteOnlyChain("broad_after", [enforced.decide, audited.allow, audited.decide]),
    steps: [enforced.allow, enforced.decide, audited.allow, audited.decide],
  };
}

function buildRules(
  policies: readonly Policy[],
  chooseVerdict: (policy: Policy, family: Family) => Statement | undefined,
): TableRule[] {
  return policies.flatMap((policy) =>
    FAMILIES.flatMap((family) => {
      const verdict = chooseVerdict(policy, family);
      return verdict ? [[inSet([SERVER[family]], defineSubjectSets(policy.tasks)[family]), verdict]] : [];
    }),
  );
}

/** Applies the steps if the server is a workload on an overlay of another node. */
function buildRemoteOnlyChain(name: string, steps: readonly Chain[]): Chain {
  const rules = steps
    .filter((step) => step.rules.length > 0)
    .flatMap((step) =>
      FAMILIES.map((family) => {
        const key = [SERVER[family]];
        return [inSet(key, KNOWN[family]), notInSet(key, NOT_REMOTE[family]), jump(step)];
      }),
    );
  return { name, rules };
}
