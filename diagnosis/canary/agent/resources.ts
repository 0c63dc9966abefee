import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { removeLink } from "../../../agent/host/remove-link.ts";
import { CANARY_NAME } from "../../../firewall/agent-ports.ts";
import { readTable } from "../../../firewall/commands.ts";
import { removeFirewallWhere } from "../../../firewall/firewall.ts";
import { wasFirewallUsed } from "../../../firewall/lock.ts";
import { isCanaryOwner } from "../../../firewall/owner.ts";
import { FirewallRecords } from "../../../firewall/records.ts";
import { CONTAINER_TABLES } from "../../../firewall/tables.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";

/** The link normally disappears with the agent, but the firewall entries outlive a killed agent. */
export function listCanaryResources(host: Host): ManagedResource[] {
  const resources: ManagedResource[] = [];
  if (hasFirewallEntries(host))
    resources.push({
      what: "firewall entries of the canary",
      remove: () => removeCanaryFirewall(host),
    });
  if (host.kernel.link(CANARY_NAME) !== undefined)
    resources.push({ what: `link ${CANARY_NAME}`, remove: () => removeLink(host.kernel, CANARY_NAME) });
  return resources;
}

export function removeCanaryFirewall({ kernel, files }: Pick<Host, "kernel" | "files">): void {
  if (!wasFirewallUsed(files)) return;
  removeFirewallWhere(kernel, files, CONTAINER_TABLES, ({ comment }) => isCanaryOwner(comment));
}

/** Without nftables, only the records count. */
function hasFirewallEntries({ config, kernel, files }: Host): boolean {
  if (!wasFirewallUsed(files)) return false;
  const records = new FirewallRecords(kernel, files);
  return CONTAINER_TABLES.some((table) => {
    if (records.owners(table).some(isCanaryOwner)) return true;
    const chains = profileOf(config).nftables ? kernel.nftables.chains(table.family, table.name) : undefined;
    return (
      chains !== undefined && readTable(kernel.nftables, table, chains).some((each) => isCanaryOwner(each.comment))
    );
  });
}
