import { isReachable } from "../inventory/reachable.ts";
import { formatIp, tryParseIp } from "../lib/address.ts";
import { VIP_ZONE } from "../lib/dcos/names.ts";
import { formatAge } from "../lib/text/age.ts";
import { formatCount } from "../lib/text/count.ts";
import { formatVip, type Vip } from "./label.ts";
import { equalServices } from "./plan.ts";
import type { Member, VipRow } from "./row.ts";
import { serviceName } from "./service.ts";
import type { VipTable } from "./table.ts";
import { explainMissingVip } from "./trace-absent.ts";
import {
  fail,
  formatList,
  formatNode,
  type KernelView,
  pass,
  type TraceHop,
  type VipTrace,
  type VipTraceInput,
  type VipTraceQuery,
} from "./trace-types.ts";

/**
 * Traces a virtual IP from task labels to the kernel. The first failed hop locates the problem. The caller probes the
 * backends.
 */
export function traceVip(query: VipTraceQuery, input: VipTraceInput): VipTrace {
  const name = query.name.replace(/\.$/, "").toLowerCase();
  const shortName = name.endsWith(`.${VIP_ZONE}`) ? name.slice(0, -VIP_ZONE.length - 1) : name;
  const rows = [...input.table.rows].filter((row) => isNamed(row, shortName));
  const matching = rows.filter(({ vip }) => matchesQuery(vip, query));
  if (matching.length === 0) return { hops: [explainMissingVip(shortName, query, rows, input)], rows: [] };
  const conflictHops = tryParseIp(shortName) === undefined ? [] : traceConflicts(matching, input.table);
  return {
    hops: sortUniqueHops([...conflictHops, ...matching.flatMap((row) => traceRow(row, input))]),
    rows: matching,
  };
}

/** Reports virtual IPs that lost a conflict with these rows. */
function traceConflicts(rows: readonly VipRow[], table: VipTable): TraceHop[] {
  const services = rows.map(({ service }) => serviceName(service));
  const conflicts = [...table.rows.conflicts()].filter(({ service }) => services.includes(service));
  return conflicts.map(({ message }) => fail("address", message));
}

const ORDER: readonly TraceHop["hop"][] = ["label", "task", "address", "name", "kernel", "route", "backend"];

function sortUniqueHops(hops: readonly TraceHop[]): TraceHop[] {
  const seen = new Set<string>();
  const uniqueHops = hops.filter(({ text }) => !seen.has(text) && seen.add(text));
  return ORDER.flatMap((hop) => uniqueHops.filter((each) => each.hop === hop));
}

function isNamed({ vip: { host }, service }: VipRow, name: string): boolean {
  const ip = tryParseIp(name);
  if (ip !== undefined) return formatIp(ip) === formatIp(service.ip);
  return host.kind === "name" && (host.name === name || host.label === name);
}

function matchesQuery(vip: Vip, { port, protocol }: VipTraceQuery): boolean {
  return (port === undefined || port === vip.port) && (protocol === undefined || protocol === vip.protocol);
}

function traceRow(row: VipRow, input: VipTraceInput): TraceHop[] {
  const labels = row.members.map(({ fact }) => input.formatTask(fact));
  return [
    pass("label", `${formatVip(row.vip)}: VIP label of ${formatCount(labels.length, "task")}: ${formatList(labels)}`),
    ...row.members.map((member) => traceTask(member, input)),
    ...traceService(row, input),
    traceAddress(row, input),
    ...traceDnsName(row, input),
    traceKernel(row, input),
  ];
}

function traceTask({ fact, drain }: Member, input: VipTraceInput): TraceHop {
  const { body, owner, observedAt } = fact;
  const health = body.health === "unknown" ? "" : `, ${body.health}`;
  const reported = `reported by ${formatNode(owner, input.nodeOf)} ${formatAge(input.now - observedAt)} ago`;
  const drained =
    drain === undefined ? "" : `; draining for ${formatAge(input.now - drain.since)} because ${CAUSES[drain.cause]}`;
  const unreachableNote = isReachable(fact) ? "" : "; the task is unreachable from this node";
  return pass(
    "task",
    `task ${input.formatTask(fact)} is ${body.state}${health}, ${reported}${drained}${unreachableNote}`,
  );
}

const CAUSES = {
  killing: "its framework is stopping it",
  unhealthy: "its health check fails",
  drained: "an operator drained it or its node",
} as const;

/** Returns a failed hop if no backend can accept connections. */
function traceService(row: VipRow, input: VipTraceInput): TraceHop[] {
  const { service, members, lost } = row;
  const name = serviceName(service);
  if (lost) {
    const owners = [...new Set(members.map(({ fact }) => formatNode(fact.owner, input.nodeOf)))];
    const text = `${name}: all backend nodes are unreachable (${owners.join(", ")}); keeping the last known backends`;
    return [{ ...fail("task", text), mayWork: true }];
  }
  if (service.backends.some(({ weight }) => weight > 0)) return [];
  const reasons = members.map(({ fact, drain, balance }) => {
    const task = input.formatTask(fact);
    if (drain !== undefined) return `${task}: ${CAUSES[drain.cause]}`;
    return balance.weight === 0 ? `${task}: its label L4LB_WEIGHT is 0` : `${task}: its node is unreachable`;
  });
  return [fail("task", `${name}: no task accepts new connections: ${formatList(reasons)}`)];
}

function traceAddress({ vip: { host }, service }: VipRow, { table, now }: VipTraceInput): TraceHop {
  const name = serviceName(service);
  if (host.kind === "ip") return pass("address", `${name}: the VIP label specifies this address`);
  const since = table.assignment({ name: host.name, family: service.ip.family })?.since;
  const claimed = since === undefined ? "no node has claimed it yet" : `claimed ${formatAge(now - since)} ago`;
  return pass("address", `${name} for ${host.name}, ${claimed}`);
}

function traceDnsName({ vip: { host }, service: { ip } }: VipRow, { hasDns, isNamed }: VipTraceInput): TraceHop[] {
  if (host.kind === "ip") return [];
  const fqdn = `${host.name}.${VIP_ZONE}`;
  if (!hasDns) return [pass("name", "the DNS server is disabled on this node (setting dns)")];
  if (isNamed(host.name, ip)) return [pass("name", `${fqdn} resolves to ${formatIp(ip)} on this node`)];
  return [
    fail(
      "name",
      `${fqdn} does not resolve to ${formatIp(ip)} on this node: a name is published only after its service is in the kernel`,
    ),
  ];
}

function traceKernel({ service }: VipRow, { kernel }: VipTraceInput): TraceHop {
  const name = serviceName(service);
  const have = kernel.services.get(name);
  if (kernel.missing.length > 0)
    return fail("kernel", `restored missing kernel objects: ${formatList(kernel.missing)}`);
  if (have === undefined) return fail("kernel", `service ${name} is not in the kernel${formatCause(kernel)}`);
  if (!equalServices(have, service))
    return fail("kernel", `service ${name} is out of sync in the kernel${formatCause(kernel)}`);
  const unused = have.backends.filter(({ weight }) => weight === 0).length;
  const note = unused === 0 ? "" : `; new connections avoid ${unused} of them`;
  return pass("kernel", `service ${name} with ${formatCount(have.backends.length, "backend")} is in the kernel${note}`);
}

function formatCause({ problem }: KernelView): string {
  return problem === undefined ? "; the agent will restore it within seconds" : `: ${problem}`;
}
