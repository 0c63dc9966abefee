import { describeBinding } from "../../lib/net/bindings.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import { formatService } from "../workload.ts";
import { type Bid, type Claim, isTargetOf, type Refusal } from "./claim.ts";

const NOUNS: Readonly<Record<Claim["kind"], string>> = {
  route: "hostname",
  port: "service port",
  vip: "virtual IP",
  name: "task name",
};

export function formatClaim({ kind, name }: Claim): string {
  return `${NOUNS[kind]} ${kind === "route" ? name.replace(/^([^/]*)\/$/, "$1") : name}`;
}

export function explainRefusal(claim: Claim, { binding, owner }: Refusal): string {
  if (binding !== undefined) return describeBinding(binding);
  return `the ${formatClaim(claim)} belongs to ${formatService(owner)}`;
}

/** For example, `dcos-net binding set shop.example.com sales`, in backticks. */
export function formatBindingCommand(action: "add" | "set", target: string, ...groups: string[]): string {
  return `\`dcos-net binding ${[action, target, ...groups].map(quoteWord).join(" ")}\``;
}

/** Names the commands that end a refusal without an effect on other claims. `target` comes from `chooseTarget`. */
export function suggestRemedy({ claim, claimant }: Bid, { binding, owner, share }: Refusal, target: string): string {
  const change = `change the label of ${formatService(claimant)}`;
  if (owner?.team === "pools" || claimant.team === "pools") return `${change}, or rename the pool`;
  if (binding !== undefined && !isTargetOf(claim, binding.target)) {
    // A name below a wildcard route keeps its groups if the route has its own binding.
    const isBelow = claim.target.startsWith("*") && binding.target.endsWith(claim.target.slice(1));
    return `${change}, or admit its group with ${formatBindingCommand("add", isBelow ? target : binding.target, claimant.group)}`;
  }
  const transfer = formatBindingCommand("set", target, claimant.group);
  const both =
    binding === undefined
      ? formatBindingCommand("add", target, share ?? owner.group, claimant.group)
      : formatBindingCommand("add", binding.target, claimant.group);
  return `${change}, transfer the claim with ${transfer}, or share it with ${both}`;
}
