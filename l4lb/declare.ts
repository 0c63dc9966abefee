import { type Bid, type Claim, keyOfClaim } from "../inventory/claims/claim.ts";
import { explainRefusal } from "../inventory/claims/explain.ts";
import { explainUnprotected, type Route, selectBackend } from "../inventory/reach.ts";
import { claimantOf, type RegisteredTask, type Task, type TaskPort } from "../inventory/task.ts";
import { isDefaultNamespace, listNamespaces, weighNamespace } from "../inventory/task-names.ts";
import { equalIp, type Family, formatPrefix, hostPrefix, type Ip, parseIp } from "../lib/address.ts";
import { VIP_ZONE } from "../lib/dcos/names.ts";
import { formatEndpoint } from "../lib/net/endpoint.ts";
import { type BalanceOptions, readBalance } from "./balance.ts";
import { formatVip, type LabelError, readVipLabel, type Vip, type VipHost } from "./label.ts";
import type { VipProtocol } from "./service.ts";

export interface TaskEndpoint {
  readonly ip: Ip;
  readonly port: number;
}

/** A task's membership in one virtual IP. */
export interface Membership {
  /** The virtual IP, formatted by `formatVip`. */
  readonly id: string;
  readonly vip: Vip;
  /** The task's endpoints in the address families that the virtual IP supports. */
  readonly endpoints: readonly TaskEndpoint[];
  readonly balance: BalanceOptions;
}

/** The result of parsing a task's labels. */
export interface TaskVips {
  /** One membership for each virtual IP. */
  readonly memberships: readonly Membership[];
  /** Error messages for unusable labels. */
  readonly problems: readonly string[];
}

/**
 * Parses the VIP labels on a task's ports. Invalid labels are reported and skipped. `families` lists the address
 * families that have a pool. `checkAddress` returns the reason if no label may use an address.
 */
export function parseTaskVips(
  registered: RegisteredTask,
  isOwn: boolean,
  families: ReadonlySet<Family>,
  checkAddress?: (ip: Ip) => string | undefined,
): TaskVips {
  const task = registered.body;
  const memberships = new Map<string, Membership>();
  const problems: string[] = [];
  for (const port of task.ports) {
    if (port.vips.length === 0) continue;
    const { protocol } = port;
    if (protocol === "sctp") {
      problems.push(`VIP labels of port ${formatPort(port)}: virtual IPs support only TCP and UDP`);
      continue;
    }
    const balance = readBalance(port.balance, (label, problem) => problems.push(`label ${label}: ${problem}`));
    const endpoints = taskEndpoints(task, port, { isOwn });
    for (const label of port.vips) {
      const report = (problem: string) => problems.push(`VIP label ${JSON.stringify(label.slice(0, 100))} ${problem}`);
      for (const vip of admitLabel(label, protocol, registered, checkAddress, report)) {
        const usable = filterByFamily(endpoints, vip, families);
        mergeMembership(memberships, { id: formatVip(vip), vip, endpoints: usable, balance });
      }
    }
  }
  for (const membership of memberships.values()) problems.push(...checkBackends(membership, task));
  return { memberships: [...memberships.values()], problems };
}

/** Returns the virtual IPs of one label that the task may join. */
function admitLabel(
  label: string,
  protocol: VipProtocol,
  task: RegisteredTask,
  checkAddress: ((ip: Ip) => string | undefined) | undefined,
  report: (problem: string) => void,
): Vip[] {
  const admitted: Vip[] = [];
  for (const { namespace, vip } of readLabel(label, protocol, task)) {
    if ("problem" in vip) {
      report(vip.problem);
      continue;
    }
    const refusal = task.refusals?.get(keyOfClaim(toClaim(vip)));
    // The label still works in the task's own group.
    if (refusal !== undefined && isDefaultNamespace(task, namespace)) continue;
    const ip = vip.host.kind === "ip" ? vip.host.ip : undefined;
    const reason = refusal === undefined ? ip && checkAddress?.(ip) : explainRefusal(toClaim(vip), refusal);
    const problem = reason === undefined ? findMistypedAddress(label, vip.host) : `is refused: ${reason}`;
    if (problem !== undefined) report(problem);
    if (reason === undefined) admitted.push(vip);
  }
  return admitted;
}

/** Returns the reason if a task is no backend of a virtual IP because of a claim or a binding. */
export function explainRefusedVip({ refusals }: RegisteredTask, vip: Vip): string | undefined {
  const refusal = refusals?.get(keyOfClaim(toClaim(vip)));
  return refusal && explainRefusal(toClaim(vip), refusal);
}

function checkBackends({ id, vip, endpoints }: Membership, task: Task): string[] {
  if (endpoints.length === 0) return [`${id} ${explainNoBackend(vip, task)}`];
  const isBackend = (address: string): boolean => endpoints.some(({ ip }) => equalIp(ip, parseIp(address)));
  if (!task.addresses.some(({ address, path }) => path === "doubtful" && isBackend(address))) return [];
  return [
    `${id} may lead to a local container instead of this task, because both hosts have the same gateway on its ` +
      "network; unless that network is routed, use an overlay or a host port, or set task_reach to detected",
  ];
}

function taskEndpoints(task: Task, taskPort: TaskPort, route: Route): TaskEndpoint[] {
  const { addresses, port } = selectBackend(task, taskPort, route);
  return port === undefined ? [] : addresses.map((address) => ({ ip: parseIp(address), port }));
}

/** Returns every virtual IP that a task's labels name, even if the task may not join it. */
export function listDeclaredVips(task: NamedTask): Vip[] {
  return listLabeledVips(task).map(({ vip }) => vip);
}

/** With `joinsMesos`, all Mesos tasks count as one owner. */
export function listVipBids(task: RegisteredTask, joinsMesos: boolean): Bid[] {
  return listLabeledVips(task).map(({ namespace, vip }) => {
    const [claim, claimant] = [toClaim(vip), claimantOf(task, joinsMesos)];
    if (vip.host.kind === "ip") return { claim, claimant };
    // Only a container's labels can put a name into another group's namespace.
    const isCommon = task.runtime === "mesos" || task.runtime === "file";
    const isImplicit = isDefaultNamespace(task, namespace);
    return { claim, claimant, weight: weighNamespace(task, namespace), isImplicit, isCommon };
  });
}

type NamedTask = Pick<RegisteredTask, "body" | "group">;

interface LabeledVip<V = Vip> {
  readonly namespace: string;
  readonly vip: V;
}

function listLabeledVips(task: NamedTask): LabeledVip[] {
  const declared: LabeledVip[] = [];
  for (const { protocol, vips } of task.body.ports) {
    if (protocol === "sctp") continue;
    for (const label of vips)
      for (const { namespace, vip } of readLabel(label, protocol, task))
        if (!("problem" in vip)) declared.push({ namespace, vip });
  }
  return declared;
}

/** A name yields one virtual IP in each of the task's namespaces. An address or an error yields a single entry. */
function readLabel(label: string, protocol: VipProtocol, task: NamedTask): LabeledVip<Vip | LabelError>[] {
  const entries: LabeledVip<Vip | LabelError>[] = [];
  let previous: string | undefined;
  for (const namespace of listNamespaces(task)) {
    const parsed = readVipLabel(label, namespace);
    const vip = "problem" in parsed ? parsed : { protocol, host: parsed.host, port: parsed.port };
    const identity = "problem" in vip ? vip.problem : vip.host.kind === "name" ? vip.host.name : "";
    if (identity !== previous) entries.push({ namespace, vip });
    previous = identity;
  }
  return entries;
}

function toClaim({ protocol, host, port }: Vip): Claim {
  if (host.kind === "name")
    return { kind: "vip", name: `${host.name}:${port}/${protocol}`, target: `${host.name}.${VIP_ZONE}` };
  const name = `${formatEndpoint({ ip: host.ip, port })}/${protocol}`;
  return { kind: "vip", name, target: formatPrefix(hostPrefix(host.ip)) };
}

/** As in DC/OS, a malformed address is a valid name, so the label stays in effect. */
function findMistypedAddress(label: string, host: VipHost): string | undefined {
  if (host.kind === "ip" || !/^(?:\d+(?:\.\d+){2,}|\[.*\]|[\da-f]*:[\da-f]*:[\da-f:]*):\d+$/i.test(label))
    return undefined;
  return `is not a valid address, so it declares the name ${host.name}`;
}

/** If two ports share a virtual IP, both become backends and the first port's options apply. */
function mergeMembership(memberships: Map<string, Membership>, membership: Membership): void {
  const existing = memberships.get(membership.id);
  memberships.set(
    membership.id,
    existing === undefined ? membership : { ...existing, endpoints: [...existing.endpoints, ...membership.endpoints] },
  );
}

function filterByFamily(
  endpoints: readonly TaskEndpoint[],
  { host }: Vip,
  families: ReadonlySet<Family>,
): TaskEndpoint[] {
  return endpoints.filter(({ ip }) => (host.kind === "ip" ? ip.family === host.ip.family : families.has(ip.family)));
}

function explainNoBackend({ host }: Vip, task: Task): string {
  if (task.addresses.length === 0 && task.agent.addresses.length === 0)
    return "gets no backend from this task: neither the task nor its node has a known address";
  if (task.addresses.length === 0 && task.mode === "container")
    return "gets no backend from this task: the task has no address; check that it is connected to a network";
  const [refusal] = task.ports.flatMap((port) => explainUnprotected(task, port, { isOwn: false }) ?? []);
  if (refusal !== undefined) return `gets no backend from this task: ${refusal.problem}; ${refusal.remedy}`;
  if (task.addresses.some(({ path }) => path === "conflict"))
    return "gets no backend from this task: its network exists only on its own host; use an overlay or a host port";
  return host.kind === "ip"
    ? `gets no backend from this task: the task has no IPv${host.ip.family} address`
    : "gets no backend from this task: no virtual IP pool matches the task's address family";
}

function formatPort({ protocol, host, container, name }: TaskPort): string {
  return name ?? `${container ?? host}/${protocol}`;
}

/** A task's label that specifies an address. */
export interface LiteralClaim {
  readonly task: RegisteredTask;
  readonly ip: Ip;
  readonly port: number;
}

export function listLiteralClaims(task: RegisteredTask): LiteralClaim[] {
  return listDeclaredVips(task).flatMap(({ host, port }) => (host.kind === "ip" ? { task, ip: host.ip, port } : []));
}
