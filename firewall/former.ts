import type { Kernel } from "../kernel/kernel.ts";
import type { NftRule } from "../kernel/nft/nftables.ts";
import { hasErrno } from "../lib/error.ts";
import type { Owner } from "./owner.ts";

// What the reference plugins, and the port mapper of Mesos, have made with iptables for a container that they connected
// and that we disconnect. iptables keeps its rules in tables of nf_tables, which we read and change without it; those
// of iptables-legacy are elsewhere in the kernel and stay.

type Container = Pick<Owner, "network" | "containerId">;

const FAMILIES = ["ip", "ip6"] as const;
const TABLE = "nat";
/** What iptables takes as a chain's name, and what the reference cuts its own to. */
const CHAIN_LENGTH = 28;
/** Chains with a rule for each container, and what begins the name of the chain to which it leads, after `CNI-`. */
const MASQUERADE_CALLERS = { POSTROUTING: "" } as const;
const HOST_PORT_CALLERS = { "CNI-HOSTPORT-DNAT": "DN-", "CNI-HOSTPORT-SNAT": "SN-" } as const;
/** Others may change the same tables meanwhile, so that a rule is gone when we come to it. */
const TRIES = 5;

/** Removes the masquerading that the reference bridge plugin has made for a container. */
export function removeFormerMasquerade(kernel: Kernel, container: Container): void {
  removeChains(kernel, container, MASQUERADE_CALLERS);
}

/** Removes the host ports that the reference portmap plugin has made for a container. */
export function removeFormerHostPorts(kernel: Kernel, container: Container): void {
  removeChains(kernel, container, HOST_PORT_CALLERS);
}

/** Removes the host ports that Mesos' own port mapper has made for a container in `chain`. */
export function removeFormerMappings(kernel: Kernel, chain: string, containerId: string): void {
  const comment = `container_id: ${containerId}`;
  removeRules(kernel, () =>
    rulesOf(kernel, "ip", chain)
      .filter((rule) => rule.comment === comment)
      .map((rule) => deletion("ip", chain, rule)),
  );
}

function removeChains(kernel: Kernel, container: Container, callers: Readonly<Record<string, string>>): void {
  for (const [caller, prefix] of Object.entries(callers)) {
    const chain = formerChain(container, prefix);
    removeRules(kernel, () =>
      FAMILIES.flatMap((family) => {
        if (rulesOf(kernel, family, chain).length === 0) return [];
        const calls = rulesOf(kernel, family, caller).filter(({ target }) => target === chain);
        const place = `chain ${family} ${TABLE} ${chain}`;
        return [...calls.map((rule) => deletion(family, caller, rule)), `flush ${place}`, `delete ${place}`];
      }),
    );
  }
}

/** The name that the reference gives to a container's chain (containernetworking/plugins, pkg/utils). */
function formerChain({ network, containerId }: Container, prefix: string): string {
  const hash = Bun.CryptoHasher.hash("sha512", network + containerId, "hex");
  return `CNI-${prefix}${hash}`.slice(0, CHAIN_LENGTH);
}

function rulesOf(kernel: Kernel, family: string, chain: string): NftRule[] {
  return kernel.nftables.rules(family, TABLE, chain);
}

function deletion(family: string, chain: string, { handle }: NftRule): string {
  return `delete rule ${family} ${TABLE} ${chain} handle ${handle}`;
}

function removeRules(kernel: Kernel, find: () => string[]): void {
  for (let attempt = 1; ; attempt++) {
    const commands = find();
    if (commands.length === 0) return;
    try {
      kernel.nftables.run(commands);
      return;
    } catch (error) {
      if (attempt === TRIES || !hasErrno(error, "ENOENT")) throw error;
    }
  }
}
