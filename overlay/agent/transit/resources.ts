import type { Host } from "../../../agent/cleanup/host.ts";
import { type ManagedResource, PROTECTS_CONTAINERS } from "../../../agent/cleanup/resource.ts";
import { isAgentPort } from "../../../firewall/agent-ports.ts";
import { ForwardingRecord, type OwnForwarding, TRANSIT_TABLE } from "../../../firewall/forwarding/record.ts";
import { FORWARDING } from "../../../firewall/forwarding/sysctls.ts";
import { classifyLinks } from "../../../firewall/forwarding/transit-table.ts";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import { IP_KEYWORD } from "../../../kernel/packet-path/rules/fields.ts";
import { FAMILIES, type Family } from "../../../lib/address.ts";

/**
 * Lists the forwarding that dcos-net has enabled. Removing only the filter would leave a router, so the removal also
 * disables forwarding. If another runtime has come to depend on forwarding, both stay until the next boot.
 */
export function transitResources(host: Host): ManagedResource[] {
  const { kernel, files } = host;
  return FAMILIES.flatMap((family): ManagedResource[] => {
    const record = new ForwardingRecord(kernel, files, family);
    const owner = record.read();
    if (typeof owner !== "object") return [];
    const keyword = IP_KEYWORD[family];
    const table = `table ${keyword} ${TRANSIT_TABLE}`;
    const common = { isProtection: true, ...(hasPluginContainers(host, owner) && { inUse: PROTECTS_CONTAINERS }) };
    const users = listOtherUsers(host, family, owner).join(", ");
    if (users !== "") {
      const followUp = `IPv${family} forwarding stays enabled for ${users}, so ${table} filters it until the next boot`;
      return [
        {
          ...common,
          what: `the record of IPv${family} forwarding`,
          followUp,
          remove: () => void files.remove(record.path),
        },
      ];
    }
    const disable = (): void => {
      kernel.setSysctl(FORWARDING[family], "0");
      for (const link of owner.routedLinks.filter((name) => kernel.link(name) !== undefined))
        kernel.setSysctl(`net/ipv4/conf/${link}/forwarding`, "1");
    };
    const removeTable = (): void => {
      new ManagedTable(kernel.nftables, TRANSIT_TABLE, { family: keyword }).remove();
      files.remove(record.path);
    };
    return [
      { ...common, what: `IPv${family} forwarding`, remove: disable },
      { ...common, what: table, remove: removeTable },
    ];
  });
}

function hasPluginContainers({ kernel }: Host, { pluginLinks }: OwnForwarding): boolean {
  const links = kernel.links();
  const bridges = new Set(links.flatMap(({ name, index }) => (pluginLinks.includes(name) ? index : [])));
  return links.some(
    (link) => link.master !== undefined && bridges.has(link.master) && link.kind === "veth" && !isAgentPort(link),
  );
}

/** Lists the gateways of other runtimes. */
function listOtherUsers({ kernel }: Host, family: Family, owner: OwnForwarding): string[] {
  const { own, hostBridges } = classifyLinks(kernel, family, owner);
  const addresses = kernel
    .addresses()
    .filter(({ address, scope }) => address.ip.family === family && scope === "global");
  return kernel
    .links()
    .filter(({ name, kind }) => kind === "bridge" && addresses.some(({ dev }) => dev === name))
    .map(({ name }) => name)
    .filter((name) => !own.includes(name) && !hostBridges.includes(name));
}
