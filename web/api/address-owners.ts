import type { ApiState } from "../../agent/http/state.ts";
import type { OverlayEntry } from "../../cluster/allocation/overlay-entries.ts";
import { DNS_STATE } from "../../dns/agent/state.ts";
import type { Snapshot } from "../../facts/view.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { compareWorkloads } from "../../inventory/find.ts";
import type { Workload } from "../../inventory/workload.ts";
import { contains, equalIp, formatIp, halves, type Ip, offsetIp, parsePrefix, tryParseIp } from "../../lib/address.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { buildLink, workloadKey } from "./link.ts";
import { listOverlays } from "./overlays.ts";
import type { SearchResult } from "./shape.ts";
import type { ListedVip } from "./vip-list.ts";
import { linkVip } from "./vips.ts";
import { getWorkloadIndex } from "./workload-index.ts";

export interface AddressQuery {
  readonly ip: Ip;
  readonly port?: number;
}

/** Parses `IP`, `IP:PORT` or `[IP]:PORT`. */
export function parseAddressQuery(text: string): AddressQuery | undefined {
  const bare = tryParseIp(text.replace(/^\[(.*)\]$/, "$1"));
  if (bare !== undefined) return { ip: bare };
  if (!/:\d{1,5}$/.test(text)) return undefined;
  const { host, port } = parseEndpoint(text);
  const ip = tryParseIp(host);
  return ip && { ip, port };
}

/** Lists the objects that have or had an address, most specific first. */
export function listAddressOwners(state: ApiState, vips: readonly ListedVip[], query: AddressQuery): SearchResult[] {
  const snapshot = state.facts();
  const address = formatIp(query.ip);
  const results = [...matchContainers(address, query.port, snapshot), ...matchHostPort(address, query.port, state)];
  const served = vips.filter(({ rows }) => rows.some(({ service }) => equalIp(service.ip, query.ip)));
  const onPort = served.filter(({ rows }) => rows[0]?.service.port === query.port);
  for (const vip of onPort.length > 0 ? onPort : served)
    results.push({ kind: "vip", name: vip.name, text: `${address}, ${vip.state}`, link: linkVip(vip) });
  results.push(...matchNodes(address, snapshot));
  const listening = DNS_STATE.read(state)?.report().listening ?? [];
  if (listening.some((endpoint) => parseEndpoint(endpoint).host === address))
    results.push({ kind: "dns", name: address, text: "this node's DNS server", link: "names" });
  for (const { key, name, addresses, where, at } of HISTORY_STATE.get(state).endedWorkloads())
    if (addresses.includes(address))
      results.push({ kind: "ended", name, text: `had ${address} on ${where}`, link: buildLink("tasks", key), at });
  return [...results, ...matchOverlays(query.ip, snapshot)];
}

/** Lists the holder first. Nodes reuse the addresses of their local networks, so several workloads can have one. */
function matchContainers(address: string, port: number | undefined, { inventory }: Snapshot): SearchResult[] {
  const holder = inventory.at(address)?.id;
  const claimants = inventory
    .claimants(address)
    .toSorted((a, b) => Number(b.id === holder) - Number(a.id === holder) || compareWorkloads(a, b));
  return claimants.map((workload) => {
    const isDeclared = workload.ports.some(({ container }) => container === port);
    const portText =
      port === undefined ? "" : isDeclared ? `, port ${port}` : `; the workload declares no port ${port}`;
    return toResult(workload, `${address} on ${workload.nodeName}${portText}`);
  });
}

function matchHostPort(address: string, port: number | undefined, state: ApiState): SearchResult[] {
  if (port === undefined) return [];
  const { inventory, nodes } = state.facts();
  const index = getWorkloadIndex(state);
  const isPublisher = ({ node, ports, usesHostNetwork, tasks }: Workload): boolean =>
    ports.some(({ host, container }) => (usesHostNetwork ? container : host) === port) &&
    [nodes.get(node)?.fact.body, tasks[0]?.body.agent].some((host) => host?.addresses.includes(address));
  return index.sorted
    .filter((entry) => `${index.readSearchText(entry)}\n`.includes(`\n${port}\n`))
    .flatMap(({ id }) => inventory.get(id) ?? [])
    .filter(isPublisher)
    .map((workload) => toResult(workload, `host port ${port} on ${workload.nodeName}`));
}

function toResult(workload: Workload, text: string): SearchResult {
  const link = buildLink("tasks", workloadKey(workload));
  return { kind: "task", name: workload.service, text: `${text}; group ${workload.group}`, link };
}

function* matchNodes(address: string, { nodes, assignments }: Snapshot): Generator<SearchResult> {
  for (const [id, { fact }] of nodes) {
    const { name, addresses, publicAddresses = [] } = fact.body;
    const node = { kind: "node", name, link: buildLink("nodes", id) } as const;
    if (addresses.includes(address)) yield { ...node, text: "underlay address" };
    else if (publicAddresses.includes(address)) yield { ...node, text: "public address" };
    const vtep = assignments.get(id)?.body.vtep;
    if ([vtep?.ip, vtep?.ip6].some((each) => each?.split("/")[0] === address))
      yield { ...node, text: "tunnel endpoint" };
  }
}

function* matchOverlays(ip: Ip, { nodes, assignments }: Snapshot): Generator<SearchResult> {
  for (const { name, ranges, any, parts } of listOverlays(assignments)) {
    if (!ranges.some((range) => range.ip.family === ip.family && contains(range, ip))) continue;
    const network = { kind: "network", name, link: buildLink("networks", name) } as const;
    const subnetOf = ({ subnet, subnet6 }: OverlayEntry) => (ip.family === 4 ? subnet : subnet6);
    const part = parts.find(({ overlay }) => {
      const subnet = subnetOf(overlay);
      return subnet !== undefined && contains(parsePrefix(subnet), ip);
    });
    const subnet = part && subnetOf(part.overlay);
    if (any.gateway === formatIp(ip)) yield { ...network, text: "gateway on every node" };
    else if (part === undefined || subnet === undefined) yield { ...network, text: "in no node's subnet" };
    else {
      const node = nodes.get(part.fact.key)?.fact.body.name ?? part.fact.key;
      const role = any.gateway === undefined ? describeHalf(subnet, ip) : "in";
      yield { ...network, text: `${role} subnet ${subnet} on ${node}` };
    }
  }
}

function describeHalf(subnet: string, ip: Ip): string {
  const [lower, upper] = halves(parsePrefix(subnet));
  const [runtime, half] = contains(lower, ip) ? ["CNI", lower] : ["Docker", upper];
  return offsetIp(half.ip, 1)?.value === ip.value ? `${runtime} gateway of` : `in the ${runtime} half of`;
}
