import type { FirewallTable } from "../../firewall/commands.ts";
import { MAC_SPOOF } from "../../firewall/macspoof.ts";
import { MASQUERADE } from "../../firewall/masquerade.ts";
import { HOST_PORTS } from "../../firewall/portmap-rules.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { NftOutline } from "../../kernel/nft/nftables.ts";
import { formatCount } from "../output.ts";
import type { Host } from "./host.ts";
import type { ManagedResource } from "./resource.ts";

/** Tables shared by the CNI plugins and the Docker driver. They outlive individual containers. */
const SHARED_TABLES: readonly FirewallTable[] = [MASQUERADE[4], MASQUERADE[6], HOST_PORTS[4], HOST_PORTS[6], MAC_SPOOF];

/** The nftables tables for masquerading, host ports and MAC spoof checks. A table with entries counts as in use. */
export function tableResources({ kernel }: Host): ManagedResource[] {
  return SHARED_TABLES.flatMap(({ family, name }) => {
    const outline = readTableOutline(kernel, family, name);
    if (outline === undefined) return [];
    const elements = outline.sets.map((set) => kernel.nftables.elements(family, name, set)?.length ?? 0);
    const entries = elements.reduce((sum, each) => sum + each, 0);
    return {
      what: `table ${family} ${name}`,
      ...(entries === 0 ? {} : { inUse: `contains ${formatCount(entries, "container rule")}` }),
      remove: () => kernel.nftables.run([`delete table ${family} ${name}`]),
    };
  });
}

/** Returns a table's structure, or undefined if the table does not exist or nftables is unavailable. */
export function readTableOutline(kernel: Kernel, family: string, table: string): NftOutline | undefined {
  try {
    return kernel.nftables.outline(family, table);
  } catch {
    return undefined;
  }
}
