import type { ApiState } from "../../agent/http/state.ts";
import { buildServicePage, type FoundWorkload, type WorkloadPage } from "../../agent/http/workloads.ts";
import { listWorkloadNames } from "../../dns/workload-names.ts";
import { indexDrains } from "../../facts/drained.ts";
import { listIgnoredNames } from "../../inventory/identity.ts";
import type { Task } from "../../inventory/task.ts";
import type { Workload } from "../../inventory/workload.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { vipName } from "../../l4lb/api/vips.ts";
import { L7_STATE } from "../../l7lb/agent/state.ts";
import { isInService, listBackendEntries, type ServerEntry } from "../../l7lb/report.ts";
import { formatIp } from "../../lib/address.ts";
import { listSelectingPolicies, type SelectingPolicy } from "../../policy/api/selecting.ts";

/** An entry of `GET /v1/workloads/inspect`. */
export interface WorkloadDetails extends FoundWorkload {
  readonly dnsNames: readonly string[];
  /** Empty if the responding node's layer 4 load balancer is off. `ports` still has the labels. */
  readonly vips: readonly WorkloadVip[];
  /** The routes of the responding node's layer 7 load balancers. */
  readonly routes: readonly WorkloadRoute[];
  /** The labels from which any node's layer 7 load balancer derives routes. */
  readonly l7Labels: Readonly<Record<string, string>>;
  readonly networkGroups: readonly string[];
  /** The number of labels and network groups that exceeded the limits. */
  readonly omittedLabels: number;
  /** The names of the labels that have no effect, because only the container's image supplies them. */
  readonly ignoredLabels: readonly string[];
  /** The number of further ignored labels, if their names exceeded the limits. */
  readonly moreIgnoredLabels?: number;
  /** When an operator drained the workload or its node (RFC 3339, UTC). */
  readonly drainedSince?: string;
  readonly policies: readonly SelectingPolicy[];
}

export interface WorkloadVip {
  /** `NAME:PORT` or `ADDRESS:PORT`. */
  readonly vip: string;
  readonly protocol: string;
  readonly address: string;
}

export interface WorkloadRoute {
  readonly pool: string;
  readonly backend: string;
  /** The hostnames, paths and ports, such as `shop.example/cart` or `:10101`. */
  readonly reachedBy: readonly string[];
  /** The port to which the load balancer connects. */
  readonly port: number;
  readonly isInService: boolean;
}

/** Describes the replicas that the parameter `name` selects. Throws a NetError if it is unknown or ambiguous. */
export function inspectService(state: ApiState, query: URLSearchParams): WorkloadPage<WorkloadDetails> {
  const { drains, nodes } = state.facts();
  const drained = indexDrains(drains, nodes);
  const findVips = indexVips(state);
  const findRoutes = indexRoutes(state);
  return buildServicePage(state, query, (found, workload) => {
    const { tasks, networkGroups, omittedLabels, ignored = {} } = workload;
    const drainTimes = tasks.flatMap((task) => drained.since(task.key, task) ?? []);
    return {
      ...found,
      dnsNames: listWorkloadNames(workload),
      vips: findVips(workload),
      routes: tasks.flatMap(({ body }) => findRoutes(body)),
      l7Labels: Object.fromEntries(tasks.flatMap(({ body }) => Object.entries(body.l7?.values ?? {}))),
      networkGroups,
      omittedLabels,
      ignoredLabels: listIgnoredNames(ignored),
      ...(ignored.omitted !== undefined && { moreIgnoredLabels: ignored.omitted }),
      ...(drainTimes.length > 0 && { drainedSince: new Date(Math.min(...drainTimes)).toISOString() }),
      policies: listSelectingPolicies(state, workload),
    };
  });
}

/** The indexes last for one request, so that a service with many replicas does not scan the tables for each. */
function indexVips(state: ApiState): (workload: Workload) => WorkloadVip[] {
  const byTask = new Map<string, WorkloadVip[]>();
  for (const { vip, service, members } of VIP_STATE.read(state)?.current()?.rows() ?? []) {
    const entry = { vip: vipName(vip), protocol: vip.protocol, address: formatIp(service.ip) };
    for (const { fact } of members) byTask.getOrInsert(fact.key, []).push(entry);
  }
  return ({ tasks }) => [...new Set(tasks.flatMap(({ key }) => byTask.get(key) ?? []))];
}

function indexRoutes(state: ApiState): (task: Task) => WorkloadRoute[] {
  const byTaskId = new Map<string, (readonly [ServerEntry, WorkloadRoute])[]>();
  for (const pool of L7_STATE.read(state)?.pools() ?? [])
    for (const { name: backend, reachedBy, servers } of listBackendEntries(pool))
      for (const server of servers.filter(({ sharedFrom }) => sharedFrom === undefined)) {
        const route = { pool: pool.name, backend, reachedBy, port: server.port, isInService: isInService(server) };
        byTaskId.getOrInsert(server.task, []).push([server, route]);
      }
  return ({ id, addresses, agent }) => {
    // A task ID is unique only within its framework.
    const own = [...addresses.map(({ address }) => address), ...agent.addresses];
    return (byTaskId.get(id) ?? []).flatMap(([{ ip }, route]) => (own.includes(ip) ? route : []));
  };
}
