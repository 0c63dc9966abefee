import type { Protocol, RegisteredTask } from "../inventory/task.ts";
import { listNamespaces } from "../inventory/task-names.ts";
import { describeTask, shortenId } from "../inventory/workload.ts";
import { formatIp } from "../lib/address.ts";
import { formatAge } from "../lib/text/age.ts";
import { explainRefusedVip } from "./declare.ts";
import { readVipLabel, type Vip } from "./label.ts";
import type { Member, VipRow } from "./row.ts";
import type { VipTable } from "./table.ts";
import { fail, formatNode, type TraceHop, type VipTraceInput, type VipTraceQuery } from "./trace-types.ts";

/**
 * Returns a failed hop with the most specific reason that a virtual IP is missing. `name` excludes the zone. `others`
 * holds the name's rows for other ports or protocols.
 */
export function explainMissingVip(
  name: string,
  query: VipTraceQuery,
  others: readonly VipRow[],
  input: VipTraceInput,
): TraceHop {
  if (others.length > 0) return explainPortMismatch(name, query, others);
  return (
    explainUnservedVip(name, input) ??
    explainIneligibleTask(name, query, input) ??
    explainInvalidLabel(name, input) ??
    explainUnknownName(name, input)
  );
}

function explainPortMismatch(name: string, { port, protocol }: VipTraceQuery, others: readonly VipRow[]): TraceHop {
  const available = [...new Set(others.map(({ vip }) => `${vip.protocol} port ${vip.port}`))].join(", ");
  const requested = [protocol, port === undefined ? undefined : `port ${port}`].flatMap((word) => word ?? []).join(" ");
  return fail("label", `${name} has ${available}, but not ${requested}: no task has a matching VIP label`);
}

/** Explains a virtual IP that has running tasks but no backend, no address or a conflict. */
function explainUnservedVip(name: string, { table }: VipTraceInput): TraceHop | undefined {
  for (const { id, vip, members } of table.unserved()) {
    if (!vipHostNames(vip).includes(name)) continue;
    const conflict = [...table.rows.conflicts()].find((each) => each.vip === id);
    if (conflict !== undefined) return fail("address", conflict.message);
    if (members.every(({ endpoints }) => endpoints.length === 0))
      return fail("task", `${id} gets no backend: ${formatReasons(members, table)}`);
    return fail("address", `${id} has no address: the address pool is full`);
  }
  return undefined;
}

function formatReasons(members: readonly Member[], table: VipTable): string {
  const reasons = members.flatMap(({ fact: { key, body } }) => {
    return table.problemsOf(key).map((problem) => `${shortenId(body.id)}: ${problem}`);
  });
  return reasons.join("; ") || "its tasks have no address";
}

/** Explains a matching label on a task that is not running or uses an unsupported protocol. */
function explainIneligibleTask(name: string, { port }: VipTraceQuery, input: VipTraceInput): TraceHop | undefined {
  for (const fact of input.tasks) {
    const { body, owner, observedAt } = fact;
    const match = parseLabels(fact).find(
      ({ vip }) => vip && vipHostNames(vip).includes(name) && (port ?? vip.port) === vip.port,
    );
    if (match === undefined) continue;
    if (match.protocol === "sctp")
      return fail(
        "label",
        `${describeTask(fact)} has that VIP label on an SCTP port; virtual IPs support only TCP and UDP`,
      );
    const refusal = input.table.problemsOf(fact.key).find((problem) => problem.includes(JSON.stringify(match.label)));
    if (refusal !== undefined) return fail("label", `${describeTask(fact)}: ${refusal}`);
    // A name that no label has asked for is refused without a problem.
    const claim = match.vip && explainRefusedVip(fact, { ...match.vip, protocol: match.protocol });
    if (claim !== undefined) return fail("label", `${describeTask(fact)} is refused: ${claim}`);
    const reported = `reported by ${formatNode(owner, input.nodeOf)} ${formatAge(input.now - observedAt)} ago`;
    return fail("task", `${describeTask(fact)} is ${body.state}, ${reported}`);
  }
  return undefined;
}

/** Finds an invalid label that resembles the requested name. */
function explainInvalidLabel(name: string, { tasks }: VipTraceInput): TraceHop | undefined {
  const [first = name] = name.split(".");
  for (const fact of tasks) {
    const bad = parseLabels(fact).find(({ label, problem }) => problem && label.toLowerCase().includes(first));
    if (bad !== undefined)
      return fail(
        "label",
        `${describeTask(fact)}: VIP label ${JSON.stringify(bad.label.slice(0, 100))} ${bad.problem}`,
      );
  }
  return undefined;
}

function explainUnknownName(name: string, { tasks, suggest }: VipTraceInput): TraceHop {
  const names = new Set<string>();
  for (const task of tasks)
    for (const { vip } of parseLabels(task)) for (const each of vip ? vipHostNames(vip) : []) names.add(each);
  const suggestion = suggest(name, names);
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  return fail("label", `no task known to this node has a VIP label for ${name}${hint}`);
}

interface ParsedLabel {
  readonly label: string;
  readonly protocol: Protocol;
  readonly vip?: Pick<Vip, "host" | "port">;
  readonly problem?: string;
}

function parseLabels(task: RegisteredTask): ParsedLabel[] {
  const labels = task.body.ports.flatMap(({ vips, protocol }) => vips.map((label) => ({ label, protocol })));
  return labels.flatMap((entry) =>
    listNamespaces(task).map((namespace) => {
      const found = readVipLabel(entry.label, namespace);
      return "problem" in found ? { ...entry, problem: found.problem } : { ...entry, vip: found };
    }),
  );
}

/** Returns the names by which a virtual IP can be queried. */
function vipHostNames({ host }: Pick<Vip, "host">): string[] {
  return host.kind === "name" ? [host.name, host.label] : [formatIp(host.ip)];
}
