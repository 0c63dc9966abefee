import { isPoolTask, type Task } from "../inventory/task.ts";
import { shortenId } from "../inventory/workload.ts";
import { formatIp } from "../lib/address.ts";
import { VIP_ZONE } from "../lib/dcos/names.ts";
import { type Bindings, formatClaimants, type SharedClaim } from "../lib/net/bindings.ts";
import type { VipRow } from "./row.ts";
import { serviceName } from "./service.ts";

/** Stands in for the framework of a pool, because a task can choose the framework name `dcos-net` too. */
const POOLS = "dcos-net (pools)";

const frameworkOf = (task: Task): string => (isPoolTask(task) ? POOLS : task.framework.name);
const nameOf = ({ vip: { host } }: VipRow): string => (host.kind === "name" ? host.name : "");

export function hasSeveralFrameworks(rows: readonly VipRow[]): boolean {
  let first: string | undefined;
  for (const { members } of rows) {
    for (const { fact } of members) {
      const framework = frameworkOf(fact.body);
      first ??= framework;
      if (framework !== first) return true;
    }
  }
  return false;
}

/** Returns a row's first task of each framework. */
function listClaimants({ members }: VipRow): [string, string][] {
  const claimants = new Map<string, string>();
  for (const { fact } of members) {
    const framework = frameworkOf(fact.body);
    if (!claimants.has(framework)) claimants.set(framework, `task ${shortenId(fact.body.id)}`);
  }
  return [...claimants];
}

/** The rows that can have a shared claim. */
export interface SharingCandidates {
  /** The rows of each name that several frameworks use. */
  readonly names: Iterable<readonly VipRow[]>;
  /** The rows of all virtual IPs with a literal address. */
  readonly literal: readonly VipRow[];
  /** Read only if a literal address has no binding. */
  readonly all: Iterable<VipRow>;
}

/** Finds the names and addresses that several frameworks use without a binding. */
export function findSharedVips(candidates: SharingCandidates, bindings: Bindings): SharedClaim[] {
  const claims = new Map<string, string>();
  const report = (target: string, subject: string, group: readonly VipRow[]): void => {
    claims.set(target, `several frameworks use ${subject}: ${formatClaimants(new Map(group.flatMap(listClaimants)))}`);
  };
  for (const group of candidates.names) {
    const name = group[0] && nameOf(group[0]);
    if (name && !bindings.findForVipName(name)) report(`${name}.${VIP_ZONE}`, "this virtual IP name", group);
  }
  const literal = candidates.literal.filter(({ service }) => !bindings.findForAddress(service.ip));
  const addresses = new Set(literal.map(({ service }) => service.ip.value));
  const isNamedThere = ({ vip, service }: VipRow) => vip.host.kind === "name" && addresses.has(service.ip.value);
  const named = literal.length === 0 ? [] : [...candidates.all].filter(isNamedThere);
  const namedByAddress = Map.groupBy(named, ({ service }) => formatIp(service.ip));
  for (const row of literal) {
    const address = formatIp(row.service.ip);
    // Literal virtual IPs on different ports are independent, but clients of a name reach every port of its address.
    const others = namedByAddress.get(address) ?? [];
    const group = [row, ...others];
    if (!hasSeveralFrameworks(group)) continue;
    const subject = others[0] && `the address of the virtual IP ${nameOf(others[0])}`;
    report(address, subject ?? `the virtual IP ${serviceName(row.service)}`, group);
  }
  return [...claims].sort(([a], [b]) => (a < b ? -1 : 1)).map(([target, cause]) => ({ target, cause }));
}
