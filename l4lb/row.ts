import { isReachable, prefer } from "../inventory/reachable.ts";
import type { RegisteredTask } from "../inventory/task.ts";
import type { Family, Ip } from "../lib/address.ts";
import type { BalanceOptions } from "./balance.ts";
import type { Drain } from "./drain.ts";
import type { Vip } from "./label.ts";
import {
  type Backend,
  backendName,
  compareBackends,
  type Scheduler,
  type Service,
  type VipProtocol,
} from "./service.ts";

/** A task that belongs to a virtual IP. */
export interface Member {
  readonly fact: RegisteredTask;
  /** The task's endpoints with the weight from its label. The service shares these objects. */
  readonly endpoints: readonly Backend[];
  readonly balance: BalanceOptions;
  /** The task became unreachable only recently, so its TCP connections stay open. */
  readonly keepsConnections: boolean;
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
  /** No usable task is reachable, so the unreachable tasks get the new connections. */
  readonly lost: boolean;
  /** Messages about conflicting labels. */
  readonly problems: readonly string[];
}

/** By default, each connection is balanced independently. */
const NO_AFFINITY = 0;
const NO_PROBLEMS: readonly string[] = [];

/**
 * Builds the row for a virtual IP at `ip`, or returns undefined if no task has an endpoint in that family. `all` must be
 * sorted by task key, and must not change afterward.
 */
export function buildRow(vip: Vip, ip: Ip, all: readonly Member[]): VipRow | undefined {
  const isInFamily = (member: Member): boolean => hasEndpoint(member, ip.family);
  const members = all.every(isInFamily) ? all : all.filter(isInFamily);
  if (members.length === 0) return undefined;
  const lost = !prefer(members, isActive).some(({ fact }) => isReachable(fact));
  const problems: string[] = [];
  const scheduler =
    resolveOption<Scheduler>("L4LB_SCHEDULER", members, ({ scheduler }) => scheduler, problems) ?? "wlc";
  const affinity = resolveOption<number>("L4LB_AFFINITY", members, ({ affinity }) => affinity, problems) ?? NO_AFFINITY;
  const { protocol, port } = vip;
  return {
    vip,
    service: { protocol, ip, port, scheduler, affinity, backends: buildBackends(members, lost, protocol, ip.family) },
    members,
    lost,
    problems: problems.length === 0 ? NO_PROBLEMS : problems,
  };
}

function isActive({ drain, balance }: Member): boolean {
  return drain === undefined && balance.weight > 0;
}

export function hasEndpoint({ endpoints }: Member, family: Family): boolean {
  return endpoints.some(({ ip }) => ip.family === family);
}

/** Returns the weight of a member's backends, or undefined if the service omits them. */
function findWeight(member: Member, isRowLost: boolean, protocol: VipProtocol): number | undefined {
  const { drain, balance } = member;
  const isBypassed = !isRowLost && !isReachable(member.fact);
  if (drain === undefined && !isBypassed) return balance.weight;
  // UDP has no connections to wait for, so its flows move immediately.
  return protocol === "udp" || drain?.isOver || (isBypassed && !member.keepsConnections) ? undefined : 0;
}

function buildBackends(members: readonly Member[], lost: boolean, protocol: VipProtocol, family: Family): Backend[] {
  const backends: Backend[] = [];
  for (const member of members) {
    const weight = findWeight(member, lost, protocol);
    if (weight === undefined) continue;
    for (const endpoint of member.endpoints) {
      const { ip, port } = endpoint;
      if (ip.family === family) backends.push(endpoint.weight === weight ? endpoint : { ip, port, weight });
    }
  }
  // If several tasks have the same endpoint, the highest weight applies.
  backends.sort((a, b) => compareBackends(a, b) || b.weight - a.weight);
  return backends.filter((backend, index) => index === 0 || compareBackends(backends[index - 1] ?? backend, backend));
}

/** Returns a row's sorted backends with their tasks. Omits the unreachable backends that the row bypasses. */
export function collectBackends({ members, lost, service }: VipRow): VipBackend[] {
  const backends = new Map<string, VipBackend>();
  for (const member of members) {
    const weight = findWeight(member, lost, service.protocol);
    if (weight === undefined || !(lost || isReachable(member.fact))) continue;
    for (const { ip, port } of member.endpoints) {
      if (ip.family !== service.ip.family) continue;
      const name = backendName({ ip, port });
      const existing = backends.get(name);
      backends.set(name, {
        ip,
        port,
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
  select: (balance: BalanceOptions) => T | undefined,
  problems: string[],
): T | undefined {
  if (members.every(({ balance }) => select(balance) === undefined)) return undefined;
  const distinct = [...new Set(members.flatMap(({ balance }) => select(balance) ?? []))];
  const [first] = distinct;
  if (distinct.length > 1)
    problems.push(`tasks have conflicting ${label} values: ${distinct.join(", ")}; using ${first}`);
  return first;
}
