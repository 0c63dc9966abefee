import { isPoolTask } from "../facts/task.ts";
import { formatIp } from "../lib/address.ts";
import { type Bindings, formatClaimants, type SharedClaim } from "../lib/bindings.ts";
import { VIP_ZONE } from "../lib/dcos-names.ts";
import { memoWeak } from "../lib/memo.ts";
import type { VipRow } from "./row.ts";
import { serviceName } from "./service.ts";

/** Stands in for the framework of a pool, because a task can choose the framework name `dcos-net` too. */
const POOLS = "dcos-net (pools)";

/** Returns the first task of each framework. Rows are immutable, so only changed rows are read again. */
const listClaimants = memoWeak(({ members }: VipRow): ReadonlyMap<string, string> => {
  const claimants = new Map<string, string>();
  for (const { body } of members.map(({ fact }) => fact)) {
    const framework = isPoolTask(body) ? POOLS : body.framework.name;
    if (!claimants.has(framework)) claimants.set(framework, `task ${body.id}`);
  }
  return claimants;
});

const nameOf = ({ vip: { host } }: VipRow): string => (host.kind === "name" ? host.name : "");

/** Selects the rows whose name several frameworks use. Allocates little, because it reads all rows after a change. */
function selectContested(named: readonly VipRow[]): VipRow[] {
  const frameworks = new Map<string, string>();
  const contested = new Set<string>();
  for (const row of named) {
    const name = nameOf(row);
    for (const framework of listClaimants(row).keys()) {
      const first = frameworks.get(name);
      if (first === undefined) frameworks.set(name, framework);
      else if (first !== framework) contested.add(name);
    }
  }
  return contested.size === 0 ? [] : named.filter((row) => contested.has(nameOf(row)));
}

/** Finds the names and addresses that several frameworks use without a binding. */
export function findSharedVips(rows: readonly VipRow[], bindings: Bindings): SharedClaim[] {
  const claims = new Map<string, string>();
  const check = (target: string, subject: string, group: readonly VipRow[]): void => {
    const claimants = new Map(group.flatMap((row) => [...listClaimants(row)]));
    if (claimants.size > 1) claims.set(target, `several frameworks use ${subject}: ${formatClaimants(claimants)}`);
  };
  const named = rows.filter(({ vip }) => vip.host.kind === "name");
  for (const [name, group] of Map.groupBy(selectContested(named), nameOf)) {
    if (bindings.findForVipName(name) === undefined) check(`${name}.${VIP_ZONE}`, "this virtual IP name", group);
  }
  const literal = rows.filter(({ vip: { host } }) => host.kind === "ip" && !bindings.findForAddress(host.ip));
  const namedByAddress = Map.groupBy(literal.length === 0 ? [] : named, ({ service }) => formatIp(service.ip));
  for (const row of literal) {
    const address = formatIp(row.service.ip);
    // Literal virtual IPs on different ports are independent, but clients of a name reach every port of its address.
    const [first, ...others] = namedByAddress.get(address) ?? [];
    if (first === undefined) check(address, `the virtual IP ${serviceName(row.service)}`, [row]);
    else check(address, `the address of the virtual IP ${nameOf(first)}`, [row, first, ...others]);
  }
  return [...claims].sort(([a], [b]) => (a < b ? -1 : 1)).map(([target, cause]) => ({ target, cause }));
}
