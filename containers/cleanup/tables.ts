import { readTableOutline } from "../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { formatCount } from "../../agent/cli/output.ts";
import { Holders } from "../../firewall/holder.ts";
import { isCanaryOwner, isDockerOwner } from "../../firewall/owner.ts";
import { FirewallRecords } from "../../firewall/records.ts";
import { CONTAINER_TABLES } from "../../firewall/tables.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";

/**
 * The nftables tables for masquerading, host ports and MAC spoof checks. A table counts as in use if it has entries,
 * except for those that a crashed runtime left behind. Set `isDockerUnused` if no Docker network is in use: the links
 * of Docker's dead containers can outlive them, so the kernel cannot show that their entries are stale.
 */
export function tableResources({ kernel, files }: Host, isDockerUnused = false): ManagedResource[] {
  const records = new FirewallRecords(kernel, files);
  const holders = new Holders(kernel);
  const isGone: Holders["isGone"] = (owner, elements) =>
    isCanaryOwner(owner) || (isDockerUnused && isDockerOwner(owner)) || holders.isGone(owner, elements);
  return CONTAINER_TABLES.flatMap((table) => {
    const { family, name } = table;
    const removeRecords = () => records.removeWhere([table], () => true);
    const outline = readTableOutline(kernel, family, name);
    if (outline === undefined) {
      const owners = records.owners(table);
      if (owners.length === 0) return [];
      const isNeeded = owners.some((owner) => !isGone(owner, records.read(table, owner)?.elements ?? []));
      const inUse = isNeeded && { inUse: "needed to restore the rules of running containers" };
      return { what: `records of table ${family} ${name}`, ...inUse, remove: removeRecords };
    }
    const elements = outline.sets.flatMap((set) =>
      (kernel.nftables.elements(family, name, set) ?? []).map((element) => ({ ...element, set })),
    );
    const entries = [...Map.groupBy(elements, ({ comment }) => comment)].flatMap(([owner, owned]) =>
      isGone(owner, owned) ? [] : owned,
    ).length;
    return {
      what: `table ${family} ${name}`,
      ...(entries === 0 ? {} : { inUse: `contains ${formatCount(entries, "container rule")}` }),
      remove() {
        removeRecords();
        new ManagedTable(kernel.nftables, name, { family }).remove();
      },
    };
  });
}
