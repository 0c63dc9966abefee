import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { BackendCounters } from "../../l4lb/dataplane.ts";
import type { VipReport } from "../../l4lb/report.ts";
import { collectBackends, type Member, type VipBackend, type VipRow } from "../../l4lb/row.ts";
import { backendName, serviceName } from "../../l4lb/service.ts";
import { formatIp } from "../../lib/address.ts";
import { compareText } from "../../lib/compare-text.ts";
import { formatCount } from "../../lib/count.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import { buildVipTraceBody } from "../vip-trace.ts";
import { requireVips, vipName } from "../vips.ts";
import { type BackendRow, CONDITIONS, type Condition, type VipRowView, type VipsView, type VipView } from "./shape.ts";
import { findTaskNode } from "./tasks.ts";
import { hasWords, paginateRows, readWindow, toFactSource, WINDOW_KEYS } from "./window.ts";

/** Connection counters, keyed by service and backend. */
type CounterMap = ReadonlyMap<string, BackendCounters>;

/** A virtual IP with one row per address. */
interface Group {
  readonly name: string;
  readonly protocol: string;
  readonly rows: readonly VipRow[];
}

function groupRowsByVip(vips: VipReport): Group[] {
  const groups = new Map<string, { name: string; protocol: string; rows: VipRow[] }>();
  for (const row of vips.rows()) {
    const [name, { protocol }] = [vipName(row.vip), row.vip];
    const group = groups.get(`${protocol} ${name}`);
    if (group === undefined) groups.set(`${protocol} ${name}`, { name, protocol, rows: [row] });
    else group.rows.push(row);
  }
  return [...groups.values()];
}

/** A virtual IP with the fields needed for sorting and filtering. */
export interface ListedVip extends Group {
  readonly condition: Condition;
  /** A short description of the condition. */
  readonly state: string;
}

/** Lists all virtual IPs, failing ones first. */
export function listVips(vips: VipReport): ListedVip[] {
  return groupRowsByVip(vips)
    .map((group) => {
      const [condition, state] = assessVip(group.rows, vips);
      return { ...group, condition, state };
    })
    .sort((a, b) => CONDITIONS.indexOf(a.condition) - CONDITIONS.indexOf(b.condition) || compareText(a.name, b.name));
}

export function groupAddresses({ rows }: Group): string[] {
  return rows.map(({ service }) => formatIp(service.ip));
}

export function countConditions(rows: readonly { readonly condition: Condition }[]): Record<Condition, number> {
  const counts: Record<Condition, number> = { failing: 0, degraded: 0, unknown: 0, ok: 0 };
  for (const { condition } of rows) counts[condition] += 1;
  return counts;
}

export function vipsView(state: ApiState, query: URLSearchParams): VipsView {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const vips = requireVips(state.vips());
  const all = listVips(vips);
  const listSearchTerms = (vip: ListedVip): string[] => [vip.name, vip.protocol, vip.state, ...groupAddresses(vip)];
  const found = window.words.length === 0 ? all : all.filter((vip) => hasWords(window.words, listSearchTerms(vip)));
  const counters = readCounters(vips);
  const { kind, reason } = vips.dataplane;
  return {
    conditions: countConditions(all),
    dataplane: `${kind}: ${reason}`,
    ...paginateRows(found, window, (vip) => toVipRow(vip, counters)),
  };
}

/** Returns the details and trace of the virtual IP selected by `vip` and `protocol`. */
export function vipView(state: ApiState, query: URLSearchParams): VipView {
  const { vip = "", protocol = "tcp" } = readQuery(query, ["vip", "protocol"]);
  const vips = requireVips(state.vips());
  const group = listVips(vips).find((each) => each.name === vip && each.protocol === protocol);
  const { host: name, port } = parseEndpoint(vip);
  const traceQuery = new URLSearchParams({ name, port: String(port), protocol });
  const { hops } = buildVipTraceBody(state, traceQuery);
  const service = group?.rows[0]?.service;
  const counters = readCounters(vips);
  return {
    ...(group && { vip: toVipRow(group, counters) }),
    scheduler: service?.scheduler ?? "",
    affinity: service?.affinity ?? 0,
    problems: group?.rows.flatMap(({ problems }) => problems) ?? [],
    addresses: (group?.rows ?? []).map((row) => ({
      ip: formatIp(row.service.ip),
      ...vips.stateOf(row.service),
      ...(row.vip.host.kind === "name" && { inDns: vips.isNamed(row.vip.host.name, row.service.ip) }),
    })),
    backends: (group?.rows ?? []).flatMap((row) =>
      listEndpoints(row).map((each) => toBackendRow(each, row, state, counters)),
    ),
    hops,
  };
}

function readCounters(vips: VipReport): CounterMap {
  return new Map(
    vips
      .cachedCounters()
      .flatMap(({ key, backends }) => backends.map((each) => [`${serviceName(key)} ${backendName(each)}`, each])),
  );
}

/** Returns the row's backends, plus task endpoints that are currently excluded from load balancing. */
function listEndpoints(row: VipRow): readonly VipBackend[] {
  const { members, service } = row;
  const endpoints = new Map(collectBackends(row).map((backend) => [backendName(backend), backend]));
  for (const member of members)
    for (const endpoint of member.endpoints) {
      const name = backendName(endpoint);
      const existing = endpoints.get(name);
      if (endpoint.ip.family !== service.ip.family || existing?.members.includes(member)) continue;
      endpoints.set(name, { ...endpoint, weight: 0, ...existing, members: [...(existing?.members ?? []), member] });
    }
  return [...endpoints.values()];
}

function getActiveConnections({ service }: VipRow, backend: VipBackend, counters: CounterMap): number | undefined {
  return counters.get(`${serviceName(service)} ${backendName(backend)}`)?.active;
}

function toVipRow({ name, protocol, rows, condition, state }: ListedVip, counters: CounterMap): VipRowView {
  const backends = rows.flatMap((row) => listEndpoints(row).map((backend) => ({ row, backend })));
  const connections = backends.flatMap(({ row, backend }) => getActiveConnections(row, backend, counters) ?? []);
  return {
    vip: name,
    protocol,
    condition,
    state,
    addresses: rows.map(({ service }) => formatIp(service.ip)),
    ready: backends.filter(({ backend }) => backend.weight > 0).length,
    backends: backends.length,
    ...(connections.length > 0 && { connections: connections.reduce((sum, each) => sum + each, 0) }),
  };
}

/** Returns the worst condition among a virtual IP's addresses, with a short description. */
function assessVip(rows: readonly VipRow[], vips: VipReport): readonly [Condition, string] {
  const kernel = rows.map(({ service }) => vips.stateOf(service).kernel);
  const found = (["refused", "missing", "differs"] as const).find((each) => kernel.includes(each));
  const members = rows.flatMap((row) => row.members);
  if (found === "refused") return ["failing", "rejected by the kernel"];
  if (found === "missing") return ["failing", "not in the kernel"];
  if (rows.some((row) => row.lost)) return ["failing", "backend nodes unreachable"];
  if (rows.some(({ service }) => service.backends.every(({ weight }) => weight === 0)))
    return ["failing", members.every(isUnhealthy) ? "all backends unhealthy" : "no available backends"];
  if (found === "differs") return ["degraded", "kernel out of sync"];
  const unnamed = rows.some(({ vip, service }) => vip.host.kind === "name" && !vips.isNamed(vip.host.name, service.ip));
  if (unnamed) return ["degraded", "not in DNS"];
  if (rows.some(({ problems }) => problems.length > 0)) return ["degraded", "conflicting labels"];
  const unhealthy = new Set(members.filter(isUnhealthy).map(({ task }) => task)).size;
  if (unhealthy > 0) return ["degraded", `${formatCount(unhealthy, "backend")} unhealthy`];
  if (kernel.includes("unknown")) return ["unknown", "not reconciled yet"];
  return ["ok", "ok"];
}

function isUnhealthy({ drain }: Member): boolean {
  return drain?.cause === "unhealthy";
}

function toBackendRow(backend: VipBackend, row: VipRow, state: ApiState, counters: CounterMap): BackendRow {
  const snapshot = state.facts();
  const connections = getActiveConnections(row, backend, counters);
  return {
    address: backendName(backend),
    weight: backend.weight,
    ...(connections !== undefined && { connections }),
    tasks: backend.members.map(({ fact, lost, drain }) => {
      const node = findTaskNode(fact, snapshot.nodes);
      return {
        key: fact.key,
        name: fact.body.name,
        node: snapshot.nodes.get(node)?.fact.body.name ?? node,
        nodeId: node,
        state: fact.body.state,
        health: fact.body.health,
        lost,
        ...(drain && { drain: drain.cause }),
        fact: toFactSource(fact, snapshot),
      };
    }),
  };
}
