import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { type Claim, keyOfClaim } from "../../inventory/claims/claim.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { formatService } from "../../inventory/workload.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { buildVipTraceBody } from "../../l4lb/api/vip-trace.ts";
import { requireVips } from "../../l4lb/api/vips.ts";
import type { BackendCounters, ServiceCounters } from "../../l4lb/dataplane.ts";
import { listVipBids } from "../../l4lb/declare.ts";
import type { VipReport } from "../../l4lb/report.ts";
import { collectBackends, type VipBackend, type VipRow } from "../../l4lb/row.ts";
import { backendName, serviceName } from "../../l4lb/service.ts";
import { formatIp } from "../../lib/address.ts";
import { memoLast, memoWeak } from "../../lib/collections/memo.ts";
import { CLAIMS, listRefusedClaims } from "../../services/claims/api/claims.ts";
import { buildLink } from "./link.ts";
import { toProblems } from "./problems.ts";
import type { BackendRow, Condition, Hop, ServiceLink, VipRowView, VipsView, VipView } from "./shape.ts";
import { type Assessment, assessAs, assessBackends, combine, rankCondition, toVerdict, Verdicts } from "./verdicts.ts";
import { assessServingMembers, countTasks, type ListedVip, listLocalVips } from "./vip-list.ts";
import { hasWords, paginateRows, readWindow, sortRows, toFactSource, WINDOW_KEYS } from "./window.ts";
import { assessReportedState } from "./workloads.ts";

/** Returns the connection counters of a service, keyed by backend. */
type CounterLookup = (service: string) => ReadonlyMap<string, BackendCounters>;

export function linkVip({ name, protocol }: ListedVip): string {
  return buildLink("vips", name, protocol);
}

/** Links the virtual IPs that a task's labels request, but that send it no traffic. */
export function linkRefusedVips(task: RegisteredTask): ServiceLink[] {
  return listVipBids(task, false).flatMap(({ claim, isImplicit }): ServiceLink | [] => {
    if (isImplicit || !task.refusals?.has(keyOfClaim(claim))) return [];
    const { label, name, protocol } = readClaim(claim);
    return { text: `${label} (refused)`, link: buildLink("vips", name, protocol), condition: "failing" };
  });
}

/** Returns the fields by which {@link ListedVip} identifies a claimed virtual IP. */
function readClaim({ name, target }: Claim): Pick<ListedVip, "label" | "name" | "protocol"> {
  const [label = "", protocol = ""] = name.split("/");
  return { label, protocol, name: `${target.split("/")[0]}${label.slice(label.lastIndexOf(":"))}` };
}

function listRefusals(state: ApiState, vip: string, protocol: string): string[] {
  const claims = CLAIMS.read(state);
  return (claims === undefined ? [] : listRefusedClaims(claims, true))
    .filter((claim) => claim.kind === "vip" && readClaim(claim).name === vip && readClaim(claim).protocol === protocol)
    .map(({ service, cause, detail, remedy }) => `${service} is refused: ${cause}${detail}; ${remedy}`);
}

export function groupAddresses({ rows }: ListedVip): string[] {
  return rows.map(({ service }) => formatIp(service.ip));
}

export function countConditions(rows: readonly { readonly condition: Condition }[]): Record<Condition, number> {
  const counts: Record<Condition, number> = { failing: 0, degraded: 0, unknown: 0, ok: 0 };
  for (const { condition } of rows) counts[condition] += 1;
  return counts;
}

export function vipsView(state: ApiState, query: URLSearchParams): VipsView {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const vips = requireVips(VIP_STATE.read(state));
  const verdicts = new Verdicts(state);
  const all = listLocalVips(state, verdicts);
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
    backends: (vip) => countReady(vip, verdicts),
    connections: (vip) => countConnections(vip, counters) ?? 0,
    address: (vip) => groupAddresses(vip)[0] ?? "",
  });
  return {
    conditions: countConditions(all),
    dataplane: `${kind}: ${reason}`,
    ...paginateRows(sorted, window, (vip) => toVipRow(vip, verdicts, counters)),
  };
}

/** Returns the details and trace of the virtual IP selected by `vip` and `protocol`. */
export function vipView(state: ApiState, query: URLSearchParams): VipView {
  const { vip = "", protocol = "tcp" } = readQuery(query, ["vip", "protocol"]);
  const vips = requireVips(VIP_STATE.read(state));
  const verdicts = new Verdicts(state);
  const group = listLocalVips(state, verdicts).find((each) => each.name === vip && each.protocol === protocol);
  const { host: name, port } = parseEndpoint(vip);
  const traceQuery = new URLSearchParams({ name, port: String(port), protocol });
  const { hops } = buildVipTraceBody(state, traceQuery);
  const service = group?.rows[0]?.service;
  const counters = readCounters(vips);
  return {
    ...(group && { vip: toVipRow(group, verdicts, counters) }),
    scheduler: service?.scheduler ?? "",
    affinity: service?.affinity ?? 0,
    findings: toProblems(group?.findings ?? [], state),
    problems: [...(group?.rows.flatMap(({ problems }) => problems) ?? []), ...listRefusals(state, vip, protocol)],
    addresses: (group?.rows ?? []).map((row) => ({
      ip: formatIp(row.service.ip),
      ...vips.stateOf(row.service),
      ...(row.vip.host.kind === "name" && { inDns: vips.isNamed(row.vip.host.name, row.service.ip) }),
    })),
    backends: (group?.rows ?? []).flatMap((row) =>
      listEndpoints(row).map((each) => toBackendRow(each, row, state, verdicts, counters)),
    ),
    hops: [...hops, ...traceBackends(group === undefined ? [] : assessServingMembers(group, verdicts))],
  };
}

/** The agent's trace ends at the kernel. Findings can show a fault beyond it, but cannot prove that there is none. */
function traceBackends(serving: readonly Assessment[]): Hop[] {
  const { condition, state } = assessBackends(serving);
  return condition === "failing" ? [{ hop: "backend", ok: false, text: state }] : [];
}

/** The counters are read less often than a view is refreshed. */
const indexByService = memoWeak(
  (counters: readonly ServiceCounters[]): ReadonlyMap<string, ServiceCounters["backends"]> =>
    new Map(counters.map(({ key, backends }) => [serviceName(key), backends])),
);

/** Indexes a service's backends only on demand, because a page shows few of the services. */
function readCounters(vips: VipReport): CounterLookup {
  const byService = indexByService(vips.cachedCounters());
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

/** Includes endpoints that receive no new connections. Returns undefined if no endpoint has a counter. */
function countConnections({ rows }: ListedVip, counters: CounterLookup): number | undefined {
  let total: number | undefined;
  for (const { service, members } of rows) {
    const byBackend = counters(serviceName(service));
    if (byBackend.size === 0) continue;
    const endpoints = members.flatMap(({ endpoints }) => endpoints).filter(({ ip }) => ip.family === service.ip.family);
    for (const name of new Set(endpoints.map(backendName))) {
      const active = byBackend.get(name)?.active;
      if (active !== undefined) total = (total ?? 0) + active;
    }
  }
  return total;
}

function countReady(group: ListedVip, verdicts: Verdicts): number {
  return assessServingMembers(group, verdicts).filter(({ condition }) => condition !== "failing").length;
}

function toVipRow(vip: ListedVip, verdicts: Verdicts, counters: CounterLookup): VipRowView {
  const connections = countConnections(vip, counters);
  return {
    vip: vip.name,
    protocol: vip.protocol,
    ...toVerdict(vip),
    addresses: groupAddresses(vip),
    ready: countReady(vip, verdicts),
    backends: countTasks(vip.rows),
    ...(connections !== undefined && { connections }),
  };
}

function assessEndpoint({ members: [member], weight }: VipBackend, verdicts: Verdicts): Assessment {
  if (member === undefined) return assessAs("unknown", "unknown");
  const { fact, drain } = member;
  if (!isReachable(fact)) return verdicts.assessUnreachable(verdicts.findNode(fact));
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
      const node = snapshot.inventory.ofTask(fact).node;
      return {
        key: fact.key,
        name: formatService(fact),
        node: snapshot.nodes.get(node)?.fact.body.name ?? node,
        nodeId: node,
        fact: toFactSource(fact, snapshot),
      };
    }),
  };
}
