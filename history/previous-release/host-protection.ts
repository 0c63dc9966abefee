import { listTable } from "../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { MESOS_DNS_TABLE } from "../../dns/mesos/table-name.ts";
import { ForwardingRecord, TRANSIT_TABLE } from "../../firewall/forwarding/record.ts";
import {
  closeFirewalld,
  firewalldMarkerDir,
  listFirewalldEntries,
  OWN_ZONE,
  podmanMarkerDir,
  trustLinks,
} from "../../firewall/host/firewalld.ts";
import { IP_KEYWORD } from "../../kernel/packet-path/rules/fields.ts";
import { FAMILIES } from "../../lib/address.ts";
import { openDBus } from "../../lib/clients/dbus.ts";

/** Lists the filters that the previous release would not update for new nodes, networks and services. */
export function listHostProtections(host: Host): ManagedResource[] {
  return [...listTransitFilters(host), ...listTable(host, MESOS_DNS_TABLE), ...listZone(host)];
}

/** Forwarding stays enabled, because the containers keep running. */
function listTransitFilters(host: Host): ManagedResource[] {
  const { kernel, files } = host;
  return FAMILIES.flatMap((family) =>
    listTable(host, TRANSIT_TABLE, {}, IP_KEYWORD[family]).map(({ what, remove }) => ({
      what,
      async remove() {
        await remove();
        files.remove(new ForwardingRecord(kernel, files, family).path);
      },
    })),
  );
}

function listZone({ config, files }: Host): ManagedResource[] {
  const directories = [firewalldMarkerDir(config.state_dir), podmanMarkerDir(config.state_dir)];
  const entries = directories.flatMap((directory) => listFirewalldEntries(files, directory));
  if (entries.every(({ zone }) => zone !== OWN_ZONE.name)) return [];
  const remove = async (): Promise<void> => {
    const bus = await openDBus();
    try {
      // The previous release adds its entries again when firewalld runs.
      if (bus === undefined || !(await trustLinks(bus, files, directories)))
        await closeFirewalld(bus, files, directories);
    } finally {
      bus?.close();
    }
  };
  return [{ what: `firewalld zone ${OWN_ZONE.name}`, remove }];
}
