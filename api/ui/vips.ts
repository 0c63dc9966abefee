import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { BackendCounters } from "../../l4lb/dataplane.ts";
import type { VipReport } from "../../l4lb/report.ts";
import { collectBackends, type Member, type VipBackend, type VipRow } from "../../l4lb/row.ts";
import { backendName, serviceName } from "../../l4lb/service.ts";
import { formatIp } from "../../lib/address.ts";
import { compareText } from "../../lib/compare-text.ts";
import { formatCount } from "../../lib/count.ts";
import { memoLast } from "../../lib/memo.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import { buildVipTraceBody } from "../vip-trace.ts";
import { requireVips, vipName } from "../vips.ts";
import { buildLink } from "./link.ts";
import { toProblems } from "./problems.ts";
import type { BackendRow, Condition, Hop, VipRowView, VipsView, VipView } from "./shape.ts";
import { findTaskNode } from "./task-node.ts";
import { assessReportedState } from "./tasks.ts";
import {
  type Assessment,
  assessAs,
  assessBackends,
  assessFindings,
  combine,
  rankCondition,
  toVerdict,
  Verdicts,
} from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, toFactSource, WINDOW_KEYS } from "./window.ts";

/** Returns the connection counters of a service, keyed by backend. */
type CounterLookup = (service: string) => ReadonlyMap<string, BackendCounters>;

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
export interface ListedVip extends Group, Assessment {
  /** The name as in a label and in a finding, such as `web.marathon:80`. */
  readonly label: string;
  /** The assessment of each task that receives new connections. */
  readonly serving: readonly Assessment[];
}

/** Lists all virtual IPs, failing ones first. The list is empty if no data plane is running. */
export function listLocalVips(state: ApiState, verdicts: Verdicts): ListedVip[] {
  const vips = state.vips()?.current();
  if (vips === undefined) return [];
  const dataplane = assessFindings(verdicts.ofKind("vips-failing"));
  return groupRowsByVip(vips)
    .map((group) => {
      const label = toLabel(group);
      const serving = listServingMembers(group).map(({ fact }) => verdicts.assessBackend(fact));
      const assessment = combine(
        assessAs(...assessVip(group.rows, vips)),
        assessBackends(serving),
        assessFindings(verdicts.about("vip", label)),
        // After a data plane error, a virtual IP that is still in the kernel may work.
        dataplane.condition === "failing" ? { ...dataplane, condition: "degraded" } : dataplane,
      );
      return { ...group, label, serving, ...assessment };
    })
    .sort((a, b) => rankCondition(a) - rankCondition(b) || compareText(a.name, b.name));
}

function toLabel({ name, rows: [row] }: Group): string {
  if (row === undefined) return name;
  const { host, port } = row.vip;
  return host.kind === "name" ? `${host.name}:${port}` : backendName({ ip: host.ip, port });
}

export function linkVip({ name, protocol }: Group): string {
  return buildLink("vips", name, protocol);
}

/** Lists each task once, although a dual-stack task is a backend in two rows. */
function listServingMembers({ rows }: Group): Member[] {
  const members = rows.flatMap((row) =>
    row.lost ? [] : collectBackends(row).flatMap(({ weight, members }) => (weight > 0 ? members : [])),
  );
  return [...new Map(members.map((member) => [member.fact.key, member])).values()];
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
  const all = listLocalVips(state, new Verdicts(state));
  const listSearchTerms = (vip: ListedVip): string[] => [
    vip.name,
    vip.label,
    vip.protocol,
    vip.state,
    ...groupAddresses(vip),
  ];
  const found = window.words.length === 0 ? all : all.filter((vip) => hasWords(window.words, listSearchTerms(vip)));
  const counters = readCounters(vips);
  const { kind, reason } = vips.dataplane;
  const sorted = sortRows(found, window, {
    name: ({ name }) => name,
    state: rankCondition,
    backends: (vip) => toVipRow(vip, counters).ready,
    connections: (vip) => toVipRow(vip, counters).connections ?? 0,
    address: (vip) => groupAddresses(vip)[0] ?? "",
  });
  return {
    conditions: countConditions(all),
    dataplane: `${kind}: ${reason}`,
    ...paginateRows(sorted, window, (vip) => toVipRow(vip, counters)),
  };
}

/** Returns the details and trace of the virtual IP selected by `vip` and `protocol`. */
export function vipView(state: ApiState, query: URLSearchParams): VipView {
  const { vip = "", protocol = "tcp" } = readQuery(query, ["vip", "protocol"]);
  const vips = requireVips(state.vips());
  const verdicts = new Verdicts(state);
  const group = listLocalVips(state, verdicts).find((each) => each.name === vip && each.protocol === protocol);
  const { host: name, port } = parseEndpoint(vip);
  const traceQuery = new URLSearchParams({ name, port: String(port), protocol });
  const { hops } = buildVipTraceBody(state, traceQuery);
  const service = group?.rows[0]?.service;
  const counters = readCounters(vips);
  return {
    ...(group && { vip: toVipRow(group, counters) }),
    scheduler: service?.scheduler ?? "",
    affinity: service?.affinity ?? 0,
    findings: toProblems(group?.findings ?? [], state),
    problems: group?.rows.flatMap(({ problems }) => problems) ?? [],
    addresses: (group?.rows ?? []).map((row) => ({
      ip: formatIp(row.service.ip),
      ...vips.stateOf(row.service),
      ...(row.vip.host.kind === "name" && { inDns: vips.isNamed(row.vip.host.name, row.service.ip) }),
    })),
    backends: (group?.rows ?? []).flatMap((row) =>
      listEndpoints(row).map((each) => toBackendRow(each, row, state, verdicts, counters)),
    ),
    hops: [...hops, ...traceBackends(group?.serving ?? [])],
  };
}

/** The agent's trace ends at the kernel. Findings can show a fault beyond it, but cannot prove that there is none. */
function traceBackends(serving: readonly Assessment[]): Hop[] {
  const { condition, state } = assessBackends(serving);
  return condition === "failing" ? [{ hop: "backend", ok: false, text: state }] : [];
}

/** Indexes a service's backends only on demand, because a page shows few of the services. */
function readCounters(vips: VipReport): CounterLookup {
  const byService = new Map(vips.cachedCounters().map(({ key, backends }) => [serviceName(key), backends]));
  return memoLast((service: string) => new Map(byService.get(service)?.map((each) => [backendName(each), each])));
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

function getActiveConnections({ service }: VipRow, backend: VipBackend, counters: CounterLookup): number | undefined {
  return counters(serviceName(service)).get(backendName(backend))?.active;
}

function toVipRow(vip: ListedVip, counters: CounterLookup): VipRowView {
  const { name, protocol, rows, serving } = vip;
  const backends = rows.flatMap((row) => listEndpoints(row).map((backend) => ({ row, backend })));
  const connections = backends.flatMap(({ row, backend }) => getActiveConnections(row, backend, counters) ?? []);
  return {
    vip: name,
    protocol,
    ...toVerdict(vip),
    addresses: rows.map(({ service }) => formatIp(service.ip)),
    ready: serving.filter(({ condition }) => condition !== "failing").length,
    backends: new Set(rows.flatMap(({ members }) => members.map(({ fact }) => fact.key))).size,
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
  if (rows.some(({ service }) => service.backends.every(({ weight }) => weight === 0)))
    return ["failing", members.every(isUnhealthy) ? "all backends unhealthy" : "no available backends"];
  // The kept backends may still work. A finding reports the failure if their hosts are down.
  if (rows.some((row) => row.lost)) return ["degraded", "backend nodes unreachable"];
  if (found === "differs") return ["degraded", "kernel out of sync"];
  const unnamed = rows.some(({ vip, service }) => vip.host.kind === "name" && !vips.isNamed(vip.host.name, service.ip));
  if (unnamed) return ["degraded", "not in DNS"];
  if (rows.some(({ problems }) => problems.length > 0)) return ["degraded", "conflicting labels"];
  const unhealthy = new Set(members.filter(isUnhealthy).map(({ fact }) => fact.key)).size;
  if (unhealthy > 0) return ["degraded", `${formatCount(unhealthy, "backend")} unhealthy`];
  if (kernel.includes("unknown")) return ["unknown", "not reconciled yet"];
  return ["ok", "ok"];
}

function isUnhealthy({ drain }: Member): boolean {
  return drain?.cause === "unhealthy";
}

function assessEndpoint({ members: [member], weight }: VipBackend, verdicts: Verdicts): Assessment {
  if (member === undefined) return assessAs("unknown", "unknown");
  const { fact, lost, drain } = member;
  if (lost) return verdicts.assessLostTask(fact);
  if (drain !== undefined)
    return assessAs(drain.cause === "unhealthy" ? "failing" : "degraded", `${drain.cause}, no new connections`);
  const own = weight > 0 ? assessReportedState(fact.body) : assessAs("degraded", "no new connections");
  return combine(own, verdicts.assessBackend(fact));
}

function toBackendRow(
  backend: VipBackend,
  row: VipRow,
  state: ApiState,
  verdicts: Verdicts,
  counters: CounterLookup,
): BackendRow {
  const snapshot = state.facts();
  const connections = getActiveConnections(row, backend, counters);
  return {
    address: backendName(backend),
    weight: backend.weight,
    ...toVerdict(assessEndpoint(backend, verdicts)),
    ...(connections !== undefined && { connections }),
    tasks: backend.members.map(({ fact }) => {
      const node = findTaskNode(fact, snapshot.nodes);
      return {
        key: fact.key,
        name: fact.body.name,
        node: snapshot.nodes.get(node)?.fact.body.name ?? node,
        nodeId: node,
        fact: toFactSource(fact, snapshot),
      };
    }),
  };
}
