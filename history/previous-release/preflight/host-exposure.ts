import { parseNetworkPool } from "../../../agent/config/kinds.ts";
import { followDaemonOptions } from "../../../agent/host/docker-daemon.ts";
import { readDefaultBinding } from "../../../cnm-driver/bridge-defaults.ts";
import { loadEmbeddedMesosDnsConfig } from "../../../dns/agent/agent-mesos-dns.ts";
import { filtersMesosDns } from "../../../dns/agent/mesos-filter/feature.ts";
import { listNodeSources } from "../../../dns/agent/mesos-filter/reconciler.ts";
import { listMesosDnsPorts } from "../../../dns/mesos/client-filter.ts";
import { listLocalClients } from "../../../dns/mesos/local-clients.ts";
import { formatRouterCommand, isDeclaredRouter } from "../../../firewall/forwarding/declared.ts";
import { CNI_CHAINS } from "../../../firewall/host/iptables-chains.ts";
import { isDockerOwner } from "../../../firewall/owner.ts";
import { HOST_PORTS } from "../../../firewall/portmap-rules.ts";
import { IP_KEYWORD } from "../../../kernel/packet-path/rules/fields.ts";
import { contains, FAMILIES, type Family, formatIp } from "../../../lib/address.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { formatList } from "../../../lib/log.ts";
import { isPhysical } from "../../../lib/net/physical-link.ts";
import { listVirtualUplinks } from "../../../overlay/lan-filter.ts";
import { mayHaveEnabledForwarding } from "../forwarding.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";
import { inspectContainers } from "./containers.ts";
import { type HostFlow, LOCAL, readHostTraffic } from "./host-flows.ts";

// The previous release made several things reachable that the host had kept closed.

const MAX_LISTED = 5;
/** The kinds of links behind which a VPN server has its clients. */
const VPN_KINDS: readonly (string | undefined)[] = ["wireguard", "tun"];
const TRANSIT_CHANGE = "the host forwards only the traffic of containers, unless its sysctl files make it a router";
const TRANSIT_REMEDY = `on a router, run \`${formatRouterCommand(4)}\`, and for IPv6 \`${formatRouterCommand(6)}\``;

export const HOST_EXPOSURE_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "connections that this host routes for other machines",
    change: TRANSIT_CHANGE,
    stopsService: true,
    remedy: TRANSIT_REMEDY,
    find: async (context) => listFilteredFamilies(context).flatMap((family) => listTransit(context, family)),
  },
  {
    name: "VPN interfaces",
    change: TRANSIT_CHANGE,
    stopsService: false,
    remedy: TRANSIT_REMEDY,
    async find(context) {
      if (listFilteredFamilies(context).length === 0) return [];
      const { own } = readHostTraffic(context.kernel).links[4];
      const links = context.kernel
        .links()
        .filter(({ kind, master }) => VPN_KINDS.includes(kind) && master === undefined);
      return links.map(({ name }) => name).filter((name) => !own.includes(name));
    },
  },
  {
    name: "clients behind a virtual uplink",
    change: "the LAN filter also covers the links of default routes, such as PPPoE, and a container host's interfaces",
    stopsService: true,
    remedy: "add the clients' subnets to the setting lan_clients",
    async find({ config, kernel }) {
      if (!profileOf(config).nftables) return [];
      const host = { links: kernel.links(), addresses: kernel.addresses(), routes: kernel.routes() };
      const uplinks = listVirtualUplinks(host).flatMap((link) => (isPhysical(link) ? [] : link.name));
      const admitted = parseNetworkPool(config.lan_clients) ?? [];
      const { flows, links } = readHostTraffic(kernel);
      const isRefused = ({ family, from = "", to = "", source }: HostFlow): boolean =>
        uplinks.includes(from) && links[family].own.includes(to) && !admitted.some((each) => contains(each, source));
      return summarize(flows.filter(isRefused), describeServer);
    },
  },
  {
    name: "published ports that get Docker's default address",
    change: "Docker's option ip and its default host_binding_ipv4 also apply on dcos networks",
    stopsService: true,
    remedy: "to keep a port public, publish it with its address, such as 0.0.0.0:8080:80",
    async find(context) {
      const { config, kernel } = context;
      if (config.docker === "off") return [];
      const { family, name } = HOST_PORTS[4];
      const ports = (kernel.nftables.elements(family, name, "ports") ?? []).filter(({ comment }) =>
        isDockerOwner(comment),
      );
      if (ports.length === 0) return [];
      const binding = readDefaultBinding(followDaemonOptions(config.docker_socket)().bridgeDefaults);
      if (binding === undefined) return [];
      // The kernel's entry does not tell a missing address from an explicit 0.0.0.0.
      const explicit = (await inspectContainers(context)).flatMap(({ inspection }) =>
        Object.entries(inspection.HostConfig.PortBindings ?? {}).flatMap(([name, bindings]) =>
          (bindings ?? []).flatMap(({ HostIp, HostPort }) => (HostIp ? `${HostPort}/${name.split("/")[1]}` : [])),
        ),
      );
      const names = ports.map(({ key: [protocol, port] }) => `${port}/${protocol}`);
      return names.filter((name) => !explicit.includes(name)).map((name) => `${name} moves to ${binding}`);
    },
  },
  {
    name: "connections to unpublished ports behind the firewall plugin",
    change: "the plugin admits only replies and published ports",
    stopsService: true,
    remedy: "publish the ports, or accept the clients in the administrator's chain, which is CNI-ADMIN by default",
    find: async (context) => FAMILIES.flatMap((family) => listPluginClients(context, family)),
  },
  {
    name: "clients of Mesos-DNS outside the cluster",
    change: "Mesos-DNS answers only nodes, containers and lan_clients",
    stopsService: true,
    remedy: "add the clients' subnets to the setting lan_clients",
    async find({ config, kernel, view }) {
      if (!filtersMesosDns(config)) return [];
      const ports = listMesosDnsPorts(loadEmbeddedMesosDnsConfig(config, 0));
      const { flows, links } = readHostTraffic(kernel);
      const known = [
        ...listNodeSources((await view()).nodes),
        ...listLocalClients(kernel),
        ...(parseNetworkPool(config.lan_clients) ?? []),
      ];
      const refused = flows.filter(
        ({ family, from = "", to, protocol, source, destinationPort }) =>
          to === LOCAL &&
          ports.some((each) => each.protocol === protocol && each.port === destinationPort) &&
          !links[family].own.includes(from) &&
          !known.some((subnet) => contains(subnet, source)),
      );
      return summarize(refused, ({ protocol, destinationPort }) => `${destinationPort}/${protocol}`);
    },
  },
];

function listFilteredFamilies({ config, kernel, files }: UpgradeContext): Family[] {
  if (config.migration_mode !== "none") return [];
  return FAMILIES.filter((family) => mayHaveEnabledForwarding(kernel, family) && !isDeclaredRouter(files, family));
}

/** Follows the rules of firewall/forwarding/transit-table.ts. */
function listTransit({ kernel }: UpgradeContext, family: Family): string[] {
  const { flows, links } = readHostTraffic(kernel);
  const { own, hostBridges, isDockerFiltering } = links[family];
  const bridges = new Set(kernel.links().flatMap(({ name, kind }) => (kind === "bridge" ? name : [])));
  const isRefused = ({ from = "", to = "" }: HostFlow): boolean => {
    if ([from, to].includes(LOCAL) || own.includes(to) || (from === to && bridges.has(from))) return false;
    const isToDocker = /^(?:docker0$|br-)/.test(to) && !hostBridges.includes(to);
    if (hostBridges.includes(from)) return true;
    if (own.includes(from)) return isToDocker && !isDockerFiltering;
    return !(bridges.has(from) || to.startsWith("virbr") || (isToDocker && isDockerFiltering));
  };
  const refused = flows.filter((flow) => flow.family === family && isRefused(flow));
  return summarize(refused, ({ from, to }) => `IPv${family} from ${from} to ${to}`);
}

function listPluginClients({ config, kernel }: UpgradeContext, family: Family): string[] {
  const { nftables } = kernel;
  const keyword = IP_KEYWORD[family];
  if (config.migration_mode === "dcos") return [];
  if (!nftables.outline(keyword, "filter")?.chains.some(({ name, dropping }) => name === "FORWARD" && dropping))
    return [];
  const rules = nftables.rules(keyword, "filter", CNI_CHAINS.accept);
  const bridges = rules.flatMap(({ comment }) => /^to (\S+)$/.exec(comment ?? "")?.[1] ?? []);
  const { flows, links } = readHostTraffic(kernel);
  // The agent's own chain admits the traffic from and to its links.
  const isAdmitted = (link: string): boolean => config.host_firewall === "on" && links[family].own.includes(link);
  const isRefused = ({ from = "", to = "" }: HostFlow): boolean =>
    bridges.includes(to) && from !== LOCAL && !bridges.includes(from) && ![from, to].some(isAdmitted);
  const refused = flows.filter((flow) => flow.family === family && isRefused(flow));
  return summarize(refused, describeServer);
}

function describeServer({ destination, destinationPort }: HostFlow): string {
  return `port ${destinationPort} of ${formatIp(destination)}`;
}

/** Returns one line for each target, with some of its clients. */
function summarize(flows: readonly HostFlow[], describe: (flow: HostFlow) => string): string[] {
  return [...Map.groupBy(flows, describe)].map(([target, members]) => {
    const clients = [...new Set(members.map(({ source }) => formatIp(source)))].sort();
    return `${target}, used by ${formatList(clients, MAX_LISTED)}`;
  });
}
