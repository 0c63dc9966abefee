import type { Kernel } from "../kernel/kernel.ts";
import type { NftRule } from "../kernel/nft/nftables.ts";
import { applyCommands, deleteChain, deleteRule, flushChain } from "../kernel/packet-path/rules/commands.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import { hasErrno } from "../lib/error.ts";
import type { Owner } from "./owner.ts";

// Removes the rules of containers that were attached by the reference plugins or the Mesos port mapper.
// iptables-nft stores its rules in nf_tables, where they can be edited directly. iptables-legacy rules are not removed.

type Container = Pick<Owner, "network" | "containerId">;

const FAMILIES = ["ip", "ip6"] as const;
const TABLE = "nat";
/**
 * The iptables limit on chain names, in characters. The reference plugins truncate their chain names to this length.
 */
const CHAIN_LENGTH = 28;
/** Maps each calling chain to the prefix that follows `CNI-` in the names of its per-container chains. */
const MASQUERADE_CALLERS = { POSTROUTING: "" } as const;
const HOST_PORT_CALLERS = { "CNI-HOSTPORT-DNAT": "DN-", "CNI-HOSTPORT-SNAT": "SN-" } as const;
const NATIVE_TABLE = "cni_hostport";
const NATIVE_CHAINS = ["hostports", "hostip_hostports", "masquerading"];
/** Maximum removal attempts. Another program may delete a rule between listing and removal. */
const TRIES = 5;

/** Removes a container's masquerade rules created by the reference bridge plugin. */
export function removeLegacyMasquerade(kernel: Kernel, container: Container): void {
  removeChains(kernel, container, MASQUERADE_CALLERS);
}

/** Removes a container's host ports created by the reference portmap plugin. */
export function removeLegacyHostPorts(kernel: Kernel, container: Container): void {
  removeChains(kernel, container, HOST_PORT_CALLERS);
}

/** Removes a container's host ports on all networks, if the reference portmap plugin used its nftables backend. */
export function removeNativeHostPorts(kernel: Kernel, containerId: string): void {
  removeRules(kernel, () =>
    FAMILIES.flatMap((family) =>
      NATIVE_CHAINS.flatMap((chain) =>
        kernel.nftables
          .rules(family, NATIVE_TABLE, chain)
          .filter(({ comment }) => comment === containerId)
          .map((rule) => buildDeleteCommand(family, chain, rule, NATIVE_TABLE)),
      ),
    ),
  );
}

/** Removes a container's host ports that the Mesos port mapper created in `chain`. */
export function removeLegacyMappings(kernel: Kernel, chain: string, containerId: string): void {
  const comment = `container_id: ${containerId}`;
  removeRules(kernel, () =>
    listRules(kernel, "ip", chain)
      .filter((rule) => rule.comment === comment)
      .map((rule) => buildDeleteCommand("ip", chain, rule)),
  );
}

function removeChains(kernel: Kernel, container: Container, callers: Readonly<Record<string, string>>): void {
  for (const [caller, prefix] of Object.entries(callers)) {
    const chain = legacyChainName(container, prefix);
    removeRules(kernel, () =>
      FAMILIES.flatMap((family) => {
        if (listRules(kernel, family, chain).length === 0) return [];
        const calls = listRules(kernel, family, caller).filter(({ target }) => target === chain);
        const table = { family, name: TABLE };
        return [
          ...calls.map((rule) => buildDeleteCommand(family, caller, rule)),
          flushChain(table, chain),
          deleteChain(table, chain),
        ];
      }),
    );
  }
}

/** Computes the reference plugins' per-container chain name (containernetworking/plugins, pkg/utils). */
function legacyChainName({ network, containerId }: Container, prefix: string): string {
  const hash = Bun.CryptoHasher.hash("sha512", network + containerId, "hex");
  return `CNI-${prefix}${hash}`.slice(0, CHAIN_LENGTH);
}

function listRules(kernel: Kernel, family: string, chain: string): NftRule[] {
  return kernel.nftables.rules(family, TABLE, chain);
}

function buildDeleteCommand(family: "ip" | "ip6", chain: string, { handle }: NftRule, name = TABLE): Command {
  return deleteRule({ family, name }, chain, handle);
}

function removeRules(kernel: Kernel, find: () => Command[]): void {
  for (let attempt = 1; ; attempt++) {
    const commands = find();
    if (commands.length === 0) return;
    try {
      applyCommands(kernel.nftables, commands);
      return;
    } catch (error) {
      if (attempt === TRIES || !hasErrno(error, "ENOENT")) throw error;
    }
  }
}
