import { type Route, selectReach } from "../inventory/reach.ts";
import type { Task, TaskPort } from "../inventory/task.ts";
import { equalIp, type Family, type Ip, parseIp } from "../lib/address.ts";
import { type BalanceOptions, readBalance } from "./balance.ts";
import { formatVip, readVipLabel, type Vip, type VipHost } from "./label.ts";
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
 * families that have a pool. `check` returns the reason if the task may not use an address or name.
 */
export function parseTaskVips(
  task: Task,
  isOwn: boolean,
  families: ReadonlySet<Family>,
  check?: (host: VipHost) => string | undefined,
): TaskVips {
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
      const parsed = parseVip(label, protocol, task.framework.name, check);
      const problem = "problem" in parsed ? parsed.problem : findMistypedAddress(label, parsed.host);
      if (problem !== undefined) problems.push(`VIP label ${JSON.stringify(label.slice(0, 100))} ${problem}`);
      if (!("problem" in parsed))
        mergeMembership(memberships, {
          id: formatVip(parsed),
          vip: parsed,
          endpoints: filterByFamily(endpoints, parsed, families),
          balance,
        });
    }
  }
  for (const membership of memberships.values()) problems.push(...checkBackends(membership, task));
  return { memberships: [...memberships.values()], problems };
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
  const { addresses, port } = selectReach(task, taskPort, route);
  return port === undefined ? [] : addresses.map((address) => ({ ip: parseIp(address), port }));
}

/** Returns every virtual IP that a task's labels name, even if the task may not join it. */
export function listDeclaredVips({ ports, framework }: Task): Vip[] {
  const declared: Vip[] = [];
  for (const { protocol, vips } of ports) {
    if (protocol === "sctp") continue;
    for (const label of vips) {
      const parsed = parseVip(label, protocol, framework.name, undefined);
      if (!("problem" in parsed)) declared.push(parsed);
    }
  }
  return declared;
}

function parseVip(
  label: string,
  protocol: VipProtocol,
  framework: string,
  check: ((host: VipHost) => string | undefined) | undefined,
): Vip | { readonly problem: string } {
  const parsed = readVipLabel(label, framework);
  if ("problem" in parsed) return parsed;
  const refusal = check?.(parsed.host);
  return refusal === undefined
    ? { protocol, host: parsed.host, port: parsed.port }
    : { problem: `is refused: ${refusal}` };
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
  readonly task: Task;
  readonly ip: Ip;
  readonly port: number;
}

export function listLiteralClaims(task: Task): LiteralClaim[] {
  return listDeclaredVips(task).flatMap(({ host, port }) => (host.kind === "ip" ? { task, ip: host.ip, port } : []));
}
