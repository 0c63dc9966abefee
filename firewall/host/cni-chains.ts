import type { Kernel } from "../../kernel/kernel.ts";
import { OTHER_HOOKS } from "../../kernel/packet-path/hooks.ts";
import { addChain, addRule, addTable, applyCommands, insertRule } from "../../kernel/packet-path/rules/commands.ts";
import { INPUT_LINK, OUTPUT_LINK } from "../../kernel/packet-path/rules/fields.ts";
import { accept, counter, is, jump } from "../../kernel/packet-path/rules/statements.ts";
import type { Command } from "../../kernel/packet-path/rules/syntax.ts";
import { buildDockerExemptions, buildJumpCommands, CNI_CHAINS, OWN_CHAINS } from "./iptables-chains.ts";

// The rules of the `firewall` plugin. iptables rejects a whole table that has an nft conntrack match, so the rules
// match only interface names. They have their own chains, because the agent rewrites its chains and need not run.

export interface BridgeAdmission {
  readonly family: "ip" | "ip6";
  readonly bridge: string;
  /** The chain whose rules take precedence over all others. */
  readonly adminChain: string;
}

export function isReservedChain(name: string): boolean {
  return ["OUTPUT", ...Object.entries(OWN_CHAINS).flat(), ...Object.values(CNI_CHAINS)].includes(name);
}

/** Adds the missing rules in one transaction. The caller holds the firewall lock. */
export function admitBridge(kernel: Kernel, admissions: readonly BridgeAdmission[]): void {
  applyCommands(
    kernel.nftables,
    admissions.flatMap((admission) => buildCommands(kernel, admission)),
  );
}

export function isAdmitted(kernel: Kernel, admission: BridgeAdmission): boolean {
  return buildCommands(kernel, admission).length === 0;
}

function buildCommands({ nftables }: Kernel, { family, bridge, adminChain }: BridgeAdmission): Command[] {
  const [admin, accepting] = [CNI_CHAINS.admin, CNI_CHAINS.accept];
  const table = { family, name: "filter" };
  const chains = nftables.chains(family, table.name);
  const listRules = (chain: string) => nftables.rules(family, table.name, chain);
  const [forward, accepted] = [listRules("FORWARD"), listRules(accepting)];
  const commands: Command[] = chains === undefined ? [addTable(table)] : [];
  if (!chains?.includes("FORWARD")) commands.push(addChain(table, "FORWARD", OTHER_HOOKS.iptablesForward));
  for (const chain of [adminChain, admin, accepting])
    if (!chains?.includes(chain)) commands.push(addChain(table, chain));
  if (!listRules(admin).some(({ target }) => target === adminChain))
    commands.push(addRule(table, admin, [counter, jump(adminChain)]));
  // As in the agent's chain, traffic to Docker's bridges remains subject to the policy.
  if (accepted.length === 0) commands.push(...buildDockerExemptions().map((rule) => addRule(table, accepting, rule)));
  for (const [place, link, comment] of [
    [insertRule, OUTPUT_LINK, `to ${bridge}`],
    [addRule, INPUT_LINK, `from ${bridge}`],
  ] as const) {
    if (!accepted.some((rule) => rule.comment === comment))
      commands.push(place(table, accepting, [is(link, bridge), counter, accept], comment));
  }
  if (!forward.some(({ target }) => target === accepting))
    commands.push(...buildJumpCommands(table, "FORWARD", accepting, forward));
  if (!forward.some(({ target }) => target === admin))
    commands.push(insertRule(table, "FORWARD", [counter, jump(admin)]));
  return commands;
}
