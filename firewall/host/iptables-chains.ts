import type { NftRule } from "../../kernel/nft/nftables.ts";
import { addRule, deleteRule, insertRuleBefore } from "../../kernel/packet-path/rules/commands.ts";
import { OUTPUT_LINK } from "../../kernel/packet-path/rules/fields.ts";
import { counter, is, jump, leaveChain } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";

// The parts of the iptables `filter` table that the agent and the `firewall` plugin have in common.

/** Maps built-in chains to the chains that dcos-net adds, which follow iptables naming conventions. */
export const OWN_CHAINS = { FORWARD: "DCOS-NET", INPUT: "DCOS-NET-INPUT" } as const;
/** The chain of the host's ports that containers may reach. */
export const SERVICE_CHAIN = "DCOS-NET-SERVICES";
/** The chains of the `firewall` plugin, which FORWARD calls first and last. */
export const CNI_CHAINS = { admin: "DCOS-NET-CNI-ADMIN", accept: "DCOS-NET-CNI" } as const;
/** Docker's bridge names. */
export const DOCKER_BRIDGES = ["docker0", "br-*"];
/** The final ufw chains, which log and reject unmatched packets. */
const UFW_END = /^ufw6?-(?:after-logging|reject|track)-/;

/** Places the jump after all rules except ufw's final chains. */
export function buildJumpCommands(table: Table, caller: string, name: string, rules: readonly NftRule[]): Command[] {
  const jumpIndex = rules.findLastIndex(({ target }) => target === name);
  const isEnd = ({ target }: NftRule): boolean => target !== undefined && UFW_END.test(target);
  if (jumpIndex >= 0 && rules.slice(jumpIndex + 1).every(isEnd)) return [];
  const end = rules.slice(rules.findLastIndex((rule) => !isEnd(rule)) + 1)[0];
  const existingJump = rules[jumpIndex];
  const rule = [counter, jump(name)];
  return [
    ...(existingJump === undefined ? [] : [deleteRule(table, caller, existingJump.handle)]),
    end === undefined ? addRule(table, caller, rule) : insertRuleBefore(table, caller, end.handle, rule),
  ];
}

export function buildDockerExemptions(): Rule[] {
  return DOCKER_BRIDGES.map((bridge) => [is(OUTPUT_LINK, bridge), counter, leaveChain]);
}
