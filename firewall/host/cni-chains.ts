import type { Kernel } from "../../kernel/kernel.ts";
import { buildJumpCommands, CNI_CHAINS, DOCKER_BRIDGES, OWN_CHAINS } from "./iptables.ts";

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
  kernel.nftables.run(admissions.flatMap((admission) => buildCommands(kernel, admission)));
}

export function isAdmitted(kernel: Kernel, admission: BridgeAdmission): boolean {
  return buildCommands(kernel, admission).length === 0;
}

function buildCommands({ nftables }: Kernel, { family, bridge, adminChain }: BridgeAdmission): string[] {
  const { admin, accept } = CNI_CHAINS;
  const table = `${family} filter`;
  const chains = nftables.chains(family, "filter");
  const listRules = (chain: string) => nftables.rules(family, "filter", chain);
  const [forward, accepted] = [listRules("FORWARD"), listRules(accept)];
  const commands = chains === undefined ? [`add table ${table}`] : [];
  if (!chains?.includes("FORWARD"))
    commands.push(`add chain ${table} FORWARD { type filter hook forward priority 0; }`);
  for (const chain of [adminChain, admin, accept])
    if (!chains?.includes(chain)) commands.push(`add chain ${table} ${chain}`);
  if (!listRules(admin).some(({ target }) => target === adminChain))
    commands.push(`add rule ${table} ${admin} counter jump ${adminChain}`);
  // As in the agent's chain, traffic to Docker's bridges remains subject to the policy.
  if (accepted.length === 0)
    commands.push(...DOCKER_BRIDGES.map((name) => `add rule ${table} ${accept} oifname "${name}" counter return`));
  for (const [verb, match, comment] of [
    ["insert", "oifname", `to ${bridge}`],
    ["add", "iifname", `from ${bridge}`],
  ]) {
    if (!accepted.some((rule) => rule.comment === comment))
      commands.push(`${verb} rule ${table} ${accept} ${match} "${bridge}" counter accept comment "${comment}"`);
  }
  if (!forward.some(({ target }) => target === accept))
    commands.push(...buildJumpCommands(`${table} FORWARD`, accept, forward));
  if (!forward.some(({ target }) => target === admin))
    commands.push(`insert rule ${table} FORWARD counter jump ${admin}`);
  return commands;
}
