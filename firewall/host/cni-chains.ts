import type { Kernel } from "../../kernel/kernel.ts";
import { OTHER_HOOKS } from "../../kernel/packet-path/hooks.ts";
import {
  addChain,
  addRule,
  addTable,
  applyCommands,
  deleteRule,
  insertRule,
} from "../../kernel/packet-path/rules/commands.ts";
import { INPUT_LINK, OUTPUT_LINK } from "../../kernel/packet-path/rules/fields.ts";
import { hasIptablesState } from "../../kernel/packet-path/rules/iptables-matches.ts";
import { accept, counter, is, jump } from "../../kernel/packet-path/rules/statements.ts";
import type { Command } from "../../kernel/packet-path/rules/syntax.ts";
import { buildDockerExemptions, buildJumpCommands, CNI_CHAINS, OWN_CHAINS, SERVICE_CHAIN } from "./iptables-chains.ts";

// The rules of the `firewall` plugin. They have their own chains, because the agent rewrites its chains and need not
// run.

export interface BridgeAdmission {
  readonly family: "ip" | "ip6";
  readonly bridge: string;
  /** The chain whose rules take precedence over all others. */
  readonly adminChain: string;
}

export function isReservedChain(name: string): boolean {
  return ["OUTPUT", ...Object.entries(OWN_CHAINS).flat(), SERVICE_CHAIN, ...Object.values(CNI_CHAINS)].includes(name);
}

/** Adds the missing rules. The caller holds the firewall lock. */
export function admitBridge(kernel: Kernel, admissions: readonly BridgeAdmission[]): void {
  const commands = admissions.flatMap((admission) => buildCommands(kernel, admission));
  // The conntrack match exists only as a direct command, and the commands with a rule handle only as text.
  const { direct = [], text = [] } = Object.groupBy(commands, ({ isDirect }) => (isDirect ? "direct" : "text"));
  applyCommands(kernel.nftables, direct);
  applyCommands(kernel.nftables, text);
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
  const findRule = (text: string) => accepted.find(({ comment }) => comment === text);
  const [inbound, outbound] = [`replies and published ports to ${bridge}`, `from ${bridge}`];
  const isExpected = [is(OUTPUT_LINK, bridge), hasIptablesState("RELATED", "ESTABLISHED", "DNAT")];
  if (findRule(inbound) === undefined)
    commands.push(insertRule(table, accepting, [...isExpected, counter, accept], inbound));
  if (findRule(outbound) === undefined)
    commands.push(addRule(table, accepting, [is(INPUT_LINK, bridge), counter, accept], outbound));
  // Until the next boot, an upgraded host has a rule that admits all connections.
  const unrestricted = findRule(`to ${bridge}`);
  if (unrestricted !== undefined) commands.push(deleteRule(table, accepting, unrestricted.handle));
  if (!forward.some(({ target }) => target === accepting))
    commands.push(...buildJumpCommands(table, "FORWARD", accepting, forward));
  if (!forward.some(({ target }) => target === admin))
    commands.push(insertRule(table, "FORWARD", [counter, jump(admin)]));
  return commands;
}
