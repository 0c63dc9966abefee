import { formatPolicyNames } from "../lib/text/policies.ts";
import { formatRule } from "./format.ts";
import { type Decision, DIRECTIONS, type Direction, type Policy, type Verdict } from "./model.ts";

const EXEMPTIONS = {
  "own-node": "a task always accepts connections from its own node",
  self: "a task can always connect to itself",
  dns: "a task can always query its node's DNS server",
  "mesos-agent": "a task can connect to its node's Mesos agent, because mesos_agent_access is open",
} as const;

/** Describes one direction of a verdict, including the deciding rule. */
export function explainDecision(policies: readonly Policy[], direction: Direction, decision: Decision): string {
  switch (decision.outcome) {
    case "open":
      return `no policy restricts the ${direction === "egress" ? "client's egress" : "server's ingress"}`;
    case "exempt":
      return EXEMPTIONS[decision.reason];
    case "allowed": {
      const rule = policies.find(({ name }) => name === decision.policy)?.[direction]?.[decision.rule];
      const policy = `${decision.mode === "audit" ? "audit policy" : "policy"} ${decision.policy}`;
      return `${direction} rule ${decision.rule + 1} of ${policy} matches: ${formatRule(rule ?? {}, direction)}`;
    }
    case "refused":
      return `no ${direction} rule of ${formatPolicyNames(decision.policies)} matches`;
    case "audited":
      return `no ${direction} rule of audit ${formatPolicyNames(decision.policies)} matches, so enforcement would refuse it`;
  }
}

/** Describes the directions that decide a verdict. */
export function explainVerdict(policies: readonly Policy[], verdict: Verdict): string {
  const decides = ({ outcome }: Decision): boolean => (verdict.allowed ? outcome !== "open" : outcome === "refused");
  const reasons = DIRECTIONS.filter((direction) => decides(verdict[direction])).map((direction) =>
    explainDecision(policies, direction, verdict[direction]),
  );
  return reasons.length === 0 ? "no policy applies" : [...new Set(reasons)].join(", and ");
}
