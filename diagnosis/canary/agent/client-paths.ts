import { type Subject, subjectsOf } from "../../../agent/health/finding.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { vipName } from "../../../l4lb/api/vips.ts";
import type { VipRow } from "../../../l4lb/row.ts";
import { contains, equalIp, formatIp, type Ip, parseIp } from "../../../lib/address.ts";
import { formatEndpoint } from "../../../lib/endpoint.ts";
import type { CaptureRequest } from "../../evidence/model.ts";
import { shortenVip } from "../../traffic/agent/targets.ts";
import type { TableInput } from "../../traffic/table.ts";
import type { Case } from "../clients.ts";
import type { PathTraits } from "../report.ts";

const MAX_SERVERS = 8;
const MAX_PEERS = 4;

/** The node's view of the cluster. */
export interface Surroundings {
  readonly cluster: Cluster;
  readonly self: string;
  readonly local: Pick<TableInput, "containers" | "host">;
  readonly dns: readonly Ip[];
  readonly vips: Iterable<VipRow>;
}

/** The capture of a failing path. */
export interface PathPlan {
  readonly request: CaptureRequest;
  readonly traits: PathTraits;
  /** The destination in findings. */
  readonly name: string;
  /** The ID of the server's node, unless it is this node or unknown. */
  readonly node: string | undefined;
  readonly subjects: readonly Subject[];
}

export function isLocalContainer({ containers, host }: Surroundings["local"], ip: Ip): boolean {
  return containers.some((prefix) => contains(prefix, ip)) && !host.some((own) => equalIp(own, ip));
}

/** Returns undefined if the failure needs no capture, because it cannot lead to a finding. */
export function planCapture(path: Case, around: Surroundings): PathPlan | undefined {
  const { protocol, client, port } = path;
  const destination = parseIp(path.destination);
  const row = findVip(path, destination, around.vips);
  const backends = row?.service.backends ?? [{ ip: destination, port }];
  const chosen = backends.find(({ ip }) => formatIp(ip) === path.backend);
  const target = chosen ?? { ip: destination, port };
  const servers = chosen === undefined ? backends.slice(0, MAX_SERVERS) : [chosen];
  if (servers[0] === undefined) return undefined;
  const server = classifyServer(servers[0].ip, around);
  // The DNS server is not counted, and is meant for all containers.
  const hasWorked = path.worked !== undefined || (server === "dns" && port === 53);
  const traits = { hasWorked, client: classifyClient(parseIp(client), around), server, isVip: row !== undefined };
  if (!isRelevant(path, traits, around)) return undefined;
  const nodes = new Set(servers.flatMap(({ ip }) => findNode(around.cluster, ip) ?? []));
  const peers = [...nodes].filter((node) => node !== around.self).slice(0, MAX_PEERS);
  const flow = { protocol, source: client, destination: formatIp(target.ip), destinationPort: target.port };
  const vip = row && shortenVip(vipName(row.vip));
  // A dropped datagram can have the address of a stale translation, which must not count as the intended server.
  const isUncertain = protocol === "udp" && path.hasDrops && server === "neighbor" && row === undefined;
  return {
    request: { flow, peers, servers: isUncertain ? [] : servers.map(({ ip }) => formatIp(ip)) },
    traits,
    name: `${formatEndpoint({ ip: destination, port })}${protocol === "udp" ? " over UDP" : ""}${vip ? ` (${vip})` : ""}`,
    node: nodes.size === 1 ? peers[0] : undefined,
    subjects: vip === undefined ? subjectsOf("node", around.self) : subjectsOf("vip", vip),
  };
}

function isRelevant(path: Case, { client, server, hasWorked, isVip }: PathTraits, around: Surroundings): boolean {
  // The client's own node sees its TCP attempts, and knows whether they worked before.
  if (client === "elsewhere") return path.protocol === "udp" || !findNode(around.cluster, parseIp(path.client));
  // A destination that was translated before is a virtual IP that has been removed.
  if (server === "outside" && !isVip && (client === "host" || path.worked === "translated")) return false;
  if (hasWorked || path.hasDrops) return true;
  // A closed port and a dead outside host are common, and a local fault on such a path shows as a drop.
  const isDiverted = !isVip && path.backend !== path.destination;
  return isDiverted || (!path.hasResets && server !== "outside");
}

function findVip({ protocol, port }: Case, ip: Ip, rows: Iterable<VipRow>): VipRow | undefined {
  return Iterator.from(rows).find(
    ({ service }) => service.port === port && service.protocol === protocol && equalIp(service.ip, ip),
  );
}

function classifyClient(ip: Ip, { local }: Surroundings): PathTraits["client"] {
  if (isLocalContainer(local, ip)) return "container";
  return local.host.some((own) => equalIp(own, ip)) ? "host" : "elsewhere";
}

function classifyServer(ip: Ip, { cluster, local, dns }: Surroundings): PathTraits["server"] {
  if (dns.some((each) => equalIp(each, ip))) return "dns";
  if (isLocalContainer(local, ip)) return "neighbor";
  if (local.host.some((own) => equalIp(own, ip)) || findHost(cluster, ip) !== undefined) return "node";
  return findNode(cluster, ip) === undefined ? "outside" : "container";
}

function findHost({ nodes }: Cluster, ip: Ip): string | undefined {
  return nodes.find(({ address, address6, vtep }) =>
    [address, address6, vtep.ip.ip, vtep.ip6?.ip].some((own) => own !== undefined && equalIp(own, ip)),
  )?.name;
}

/** Returns the ID of the node that has an address, or whose containers have it. */
function findNode(cluster: Cluster, ip: Ip): string | undefined {
  const owner = cluster.nodes.find(({ subnets }) =>
    subnets.values().some(({ v4, v6 }) => [v4, v6].some((subnet) => subnet !== undefined && contains(subnet, ip))),
  );
  return cluster.staticNodes?.get(formatIp(ip)) ?? owner?.name ?? findHost(cluster, ip);
}
