import { describeBinding } from "../../lib/net/bindings.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import { formatService } from "../workload.ts";
import type { Bid, Claim, Refusal } from "./claim.ts";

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
  return `the ${formatClaim(claim)} belongs to ${formatService(owner)}, whose group claimed it first`;
}

/** Names the commands that end a refusal. */
export function suggestRemedy({ claim: { target }, claimant }: Bid, refusal: Refusal): string {
  const command = (...words: string[]): string => `\`dcos-net binding ${words.map(quoteWord).join(" ")}\``;
  const admit = command("add", refusal.binding?.target ?? target, claimant.group);
  if (refusal.owner === undefined) return `change the label, or admit the group with ${admit}`;
  const { owner, share } = refusal;
  if (owner.team === "pools" || claimant.team === "pools") return "change the label, or rename the pool";
  if (share !== undefined)
    return `change the label, or share the claim with ${admit}; to transfer it, then run ${command("rm", target, share)}`;
  const both = command("add", target, owner.group, claimant.group);
  return `change the label, transfer the claim with ${admit}, or share it with ${both}`;
}
