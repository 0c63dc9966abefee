import type { TaskFact } from "../facts/fact.ts";
import type { Ip } from "../lib/address.ts";
import type { Membership } from "./declare.ts";
import type { Drain } from "./drain.ts";
import type { Vip } from "./label.ts";
import { type Backend, backendName, compareBackends, type Scheduler, type Service } from "./service.ts";

/** A task that belongs to a virtual IP. */
export interface Member extends Membership {
  /** The task key. */
  readonly task: string;
  readonly fact: TaskFact;
  /** The task's node is unreachable. */
  readonly lost: boolean;
  readonly drain: Drain | undefined;
}

/** A backend and the tasks that provide it. */
export interface VipBackend extends Backend {
  readonly members: readonly Member[];
}

/** The table entry for one virtual IP in one address family. */
export interface VipRow {
  readonly vip: Vip;
  readonly service: Service;
  /** All member tasks, including those that are not currently backends. */
  readonly members: readonly Member[];
  /** All backend nodes are unreachable, so the last known backends are kept. */
  readonly lost: boolean;
  /** Messages about conflicting labels. */
  readonly problems: readonly string[];
}

/** By default, each connection is balanced independently. */
const NO_AFFINITY = 0;
const NO_PROBLEMS: readonly string[] = [];

/**
 * Builds the row for a virtual IP at `ip`, or returns undefined if no task has an endpoint in that family. Tasks on
 * unreachable nodes are used only if no task is on a reachable node.
 */
export function buildRow(vip: Vip, ip: Ip, all: Iterable<Member>): VipRow | undefined {
  const members = [...all]
    .filter(({ endpoints }) => endpoints.some((endpoint) => endpoint.ip.family === ip.family))
    .sort((a, b) => (a.task < b.task ? -1 : 1));
  if (members.length === 0) return undefined;
  const lost = members.every((member) => member.lost);
  const problems: string[] = [];
  const scheduler =
    resolveOption<Scheduler>("L4LB_SCHEDULER", members, ({ scheduler }) => scheduler, problems) ?? "wlc";
  const affinity = resolveOption<number>("L4LB_AFFINITY", members, ({ affinity }) => affinity, problems) ?? NO_AFFINITY;
  const { protocol, port } = vip;
  const serviceBackends = collectBackends({ members, lost, service: { protocol, ip } }).map(({ ip, port, weight }) => ({
    ip,
    port,
    weight,
  }));
  return {
    vip,
    service: { protocol, ip, port, scheduler, affinity, backends: serviceBackends },
    members,
    lost,
    problems: problems.length === 0 ? NO_PROBLEMS : problems,
  };
}

/** Returns a row's sorted backends with their tasks. */
export function collectBackends({
  members,
  lost,
  service,
}: Pick<VipRow, "members" | "lost"> & { readonly service: Pick<Service, "protocol" | "ip"> }): VipBackend[] {
  const backends = new Map<string, VipBackend>();
  for (const member of members) {
    const { drain, balance } = member;
    if (member.lost && !lost) continue;
    // UDP has no connections to wait for, so remove draining backends immediately.
    if (drain !== undefined && (service.protocol === "udp" || drain.isOver)) continue;
    const weight = drain === undefined ? balance.weight : 0;
    for (const endpoint of member.endpoints) {
      if (endpoint.ip.family !== service.ip.family) continue;
      const name = backendName(endpoint);
      const existing = backends.get(name);
      backends.set(name, {
        ...endpoint,
        weight: Math.max(weight, existing?.weight ?? 0),
        members: [...(existing?.members ?? []), member],
      });
    }
  }
  return [...backends.values()].sort(compareBackends);
}

/** Resolves a service-wide option. The first task in key order that sets it wins, so all nodes agree. */
function resolveOption<T extends string | number>(
  label: string,
  members: readonly Member[],
  select: (balance: Membership["balance"]) => T | undefined,
  problems: string[],
): T | undefined {
  const distinct = [...new Set(members.flatMap(({ balance }) => select(balance) ?? []))];
  const [first] = distinct;
  if (distinct.length > 1)
    problems.push(`tasks have conflicting ${label} values: ${distinct.join(", ")}; using ${first}`);
  return first;
}
