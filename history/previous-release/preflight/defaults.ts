import { judgeRetired } from "../../../agent/config/retired.ts";
import { listDnsAddresses } from "../../../cluster/networks/name-servers.ts";
import { clusterFromFacts } from "../../../cluster/view/facts-cluster.ts";
import type { RegisteredTask } from "../../../inventory/task.ts";
import { formatService } from "../../../inventory/workload.ts";
import { isMarathonTask } from "../../../l7lb/marathon-lb/application.ts";
import { listL7Bids } from "../../../l7lb/marathon-lb/bids.ts";
import { contains, FAMILIES, formatIp, type Ip, parsePrefix } from "../../../lib/address.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { formatHostPort } from "../../../lib/net/endpoint.ts";
import { splitWords } from "../../../lib/text/words.ts";
import { readContent, tryParseObject } from "../../journal.ts";
import { RETIRED_SETTINGS } from "../../retired-settings.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

/** The previous release's defaults that differ from today's behavior. */
const OLD_DEFAULTS: Readonly<Record<string, string>> = {
  change_majority: "warn",
  dns_reverse_name: "service",
  l7_application_ids: "all",
  l7_forwarded_headers: "all",
  l7_group_label: "required",
  lan_access: "open",
};

export const DEFAULTS_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "retired settings",
    change: "the safe value is the only behavior, and no value is inherited from an earlier release",
    stopsService: false,
    remedy: "follow the steps for the behavior that you rely on",
    find: async (context) => [...listRetired(context), ...listInherited(context)],
  },
  {
    name: "connections from other machines",
    change: "only nodes, containers and lan_clients reach unpublished ports, virtual IPs and the DNS server",
    stopsService: true,
    remedy: "list these clients with `dcos-net config set lan_clients SUBNETS`",
    find: listLanClients,
  },
  {
    name: "hostname labels without a group label",
    change: "outside Mesos, the group external serves them",
    stopsService: false,
    remedy: "label each service that must stay private with HAPROXY_0_ENABLED=false",
    async find(context) {
      if (!usesOldValue(context, "l7_group_label")) return [];
      const isUngrouped = ({ body }: RegisteredTask) =>
        !Object.keys(body.l7?.values ?? {}).some((key) => /GROUP$/.test(key));
      return listServices(await listServed(context), isUngrouped);
    },
  },
  {
    name: "services on the X-Marathon-App-Id port",
    change: "the port serves only Marathon applications",
    stopsService: false,
    remedy: "let their clients use a hostname or a service port",
    async find(context) {
      if (!usesOldValue(context, "l7_application_ids") || context.config.l7_application_port === 0) return [];
      return listServices(await listServed(context), ({ body }) => !isMarathonTask(body));
    },
  },
  {
    name: "nodes that are down",
    change: "a cluster-wide change needs a majority of the nodes",
    stopsService: false,
    remedy: "start these nodes, or run `dcos-net node forget` for those that are lost",
    async find(context) {
      const nodes = [...(await context.view()).nodes.values()];
      const down = nodes.filter(({ liveness }) => liveness === "unreachable").map(({ fact }) => fact.body.name);
      return usesOldValue(context, "change_majority") && 2 * down.length >= nodes.length ? down : [];
    },
  },
  {
    name: "ranges that the nodes file omits",
    change: "this host keeps the DC/OS ranges, but a new host would use private ones",
    stopsService: false,
    remedy: "write the ranges into the nodes file before you add a host",
    async find({ files, config: { nodes_file: path, cluster_secret_file: secretFile } }) {
      const content = secretFile === "" ? readContent(files, path) : undefined;
      const given = content && tryParseObject(content, path);
      return given === undefined ? [] : ["overlays", "vtep_subnet"].filter((key) => given[key] === undefined);
    },
  },
];

function judgeOldValue({ oldValues }: UpgradeContext, key: string) {
  const { value, origin } = oldValues.get(key) ?? { value: OLD_DEFAULTS[key], origin: "default" };
  const setting = RETIRED_SETTINGS[key];
  return setting && value !== undefined ? judgeRetired(setting, key, value, origin) : undefined;
}

function usesOldValue(context: UpgradeContext, key: string): boolean {
  return judgeOldValue(context, key)?.isHarmless === false;
}

/** An open LAN has its own check, and stays open if an operator has asked for that. */
function listRetired(context: UpgradeContext): string[] {
  const isRelevant = (key: string): boolean =>
    key !== "lan_access" && (context.config.l7 === "on" || !key.startsWith("l7_"));
  const judged = Object.keys(RETIRED_SETTINGS).flatMap((key) => (isRelevant(key) && judgeOldValue(context, key)) || []);
  return judged.filter(({ isHarmless }) => !isHarmless).map(({ explanation }) => explanation);
}

function listInherited({ oldValues, config }: UpgradeContext): string[] {
  return Object.entries(config).flatMap(([key, current]) => {
    const { value, origin = "" } = oldValues.get(key) ?? {};
    if (!origin.startsWith("release ") || value === current) return [];
    return `${key} changes from ${JSON.stringify(value)} to ${JSON.stringify(current)}; to keep the value, set it`;
  });
}

/** Connection tracking shows only the recent clients. */
async function listLanClients(context: UpgradeContext): Promise<string[]> {
  const { config, kernel, node, oldValues } = context;
  if (!profileOf(config).nftables || oldValues.has("lan_access")) return [];
  const view = await context.view();
  const cluster = clusterFromFacts(view, node, undefined);
  const overlays = cluster?.overlays.flatMap(({ v4, v6 }) => [v4, v6].flatMap((range) => range?.subnet ?? [])) ?? [];
  const own = kernel.addresses().map(({ address }) => formatIp(address.ip));
  const members = new Set([...own, ...view.nodes.values().flatMap(({ fact }) => fact.body.addresses)]);
  const services = new Set([
    ...listDnsAddresses(config).map(formatIp),
    ...view.vips.values().map(({ body }) => body.address),
  ]);
  const admitted = [...overlays, ...splitWords(config.lan_clients).map(parsePrefix)];
  const isProtected = (ip: Ip): boolean => services.has(formatIp(ip)) || overlays.some((range) => contains(range, ip));
  // Containers on local networks and the tunnel's addresses are behind a bridge or a tunnel device.
  const virtual = new Set(
    kernel.links().flatMap(({ name, kind }) => (/^(?:bridge|vxlan|wireguard|tun)$/.test(kind ?? "") ? name : [])),
  );
  const internal = kernel
    .addresses()
    .filter(({ dev, address }) => virtual.has(dev) && !cluster?.nodes.some((each) => contains(address, each.address)));
  const isStranger = (ip: Ip): boolean =>
    !members.has(formatIp(ip)) &&
    ![...admitted, ...internal.map(({ address }) => address)].some((range) => contains(range, ip));
  const flows = FAMILIES.flatMap((family) => kernel.conntrack.list(family));
  const lines = flows
    .filter(({ source, destination, isUnanswered }) => !isUnanswered && isProtected(destination) && isStranger(source))
    .map(
      ({ source, destination, destinationPort }) =>
        `${formatIp(source)} to ${formatHostPort(formatIp(destination), destinationPort)}`,
    );
  return [...new Set(lines)].sort();
}

export async function listServed({ config, view }: UpgradeContext): Promise<RegisteredTask[]> {
  const groups = splitWords(config.l7 === "on" ? config.l7_groups : "");
  const isServed = (task: RegisteredTask): boolean =>
    listL7Bids(task).some(({ claim }) => groups.includes("*") || groups.includes(claim.scope ?? ""));
  return [...(await view()).inventory.registrations.values()].filter(isServed);
}

function listServices(tasks: readonly RegisteredTask[], isAffected: (task: RegisteredTask) => boolean): string[] {
  return [...new Set(tasks.filter(isAffected).map(formatService))].sort();
}
