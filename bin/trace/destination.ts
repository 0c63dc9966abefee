import type { TaskEntry } from "../../api/tasks.ts";
import type { VipTraceBody } from "../../api/vip-trace.ts";
import { searchHostsFile } from "../../dns/resolv-conf.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { formatIp, type Ip, parseIp, tryParseIp } from "../../lib/address.ts";
import { type Target, traceTarget } from "./address.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import { ignoreDisabledVips, type TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";
import { NameTracer } from "./name.ts";
import type { TraceOrigin } from "./origin.ts";
import { fetchVipTrace, traceNamedVip, traceVipBackends } from "./vip.ts";

/** The maximum number of task instances or addresses to trace. */
const MAX_TARGETS = 4;
const MAX_PORTS = 3;
/** The DNS zone for container addresses. */
const CONTAINER_ZONE = "containerip.dcos.thisdcos.directory";
/** A name that every dcos-net DNS server answers without an upstream. */
const READINESS_NAME = "ready.spartan.";

/** A parsed destination, such as `web.shop`, `9.0.1.7:80` or `https://example.org/`. */
export interface Destination {
  readonly host: string;
  readonly port: number | undefined;
  readonly url: string | undefined;
}

export interface Search {
  readonly context: TraceContext;
  readonly origin: TraceOrigin;
  readonly destination: Destination;
  /** Fetches all tasks, which is slow in a large cluster. */
  readonly listTasks: () => Promise<readonly TaskEntry[]>;
}

/** Traces the path to a virtual IP, a task, a node or an external destination. */
export async function traceDestination(search: Search): Promise<Hop[]> {
  const { context, origin, destination } = search;
  const { host } = destination;
  const ip = tryParseIp(host);
  if (ip !== undefined) return traceAddresses(search, [], [ip]);
  const names = await NameTracer.open(context, origin);
  // A container can give a name another meaning than the cluster does, by its hosts file or its search list.
  const { resolvConf, hosts } = origin.files;
  const isLocalName = resolvConf !== undefined && (!host.includes(".") || searchHostsFile(hosts, host).length > 0);
  const local = isLocalName ? await names.resolve(host) : undefined;
  if (local?.hop.ok) return traceAddresses(search, [local.hop], local.addresses);
  const selected = await traceSelector(search, names);
  if (selected !== undefined) return selected;
  const inZone = `${host}.${CONTAINER_ZONE}.`;
  const isInZone = ((await names.queryAgent(inZone))?.records.length ?? 0) > 0;
  const { hop, addresses } = isInZone ? await names.resolve(inZone) : (local ?? (await names.resolve(host)));
  const isInCluster = addresses.length > 1 && (isInZone || (await names.queryAgent(host))?.zone !== undefined);
  return traceAddresses(search, [hop], isInCluster ? addresses : addresses.slice(0, 1));
}

/** Traces the name of a virtual IP, a node or a task. Returns undefined for any other name. */
async function traceSelector(search: Search, names: NameTracer): Promise<Hop[] | undefined> {
  const { context, origin, destination } = search;
  const { host, url } = destination;
  const vip = url === undefined ? await findVip(search, host) : undefined;
  if (vip !== undefined) return traceNamedVip(context, origin, vip, names);
  const node = context.nodes.find(({ hostname, id }) => hostname === host || id === host);
  if (node !== undefined) return traceAddresses(search, [], [parseIp(node.private_ip)]);
  const tasks = await search.listTasks();
  const named = tasks.filter((task) => isNamed(task, host));
  if (named.length === 0) return undefined;
  const text = `${host} is ${named.length === 1 ? "a task" : `${named.length} tasks`} in this cluster`;
  const targets = named.flatMap((task) => buildTaskTargets(search, task, tasks));
  // A task's name is not a DNS name, so the lookup only shows that the container reaches a DNS server.
  const lookup = origin.isContainer && names.hasClusterDns ? await names.resolve(READINESS_NAME, [4]) : undefined;
  const dnsHops = lookup === undefined || lookup.isAnswered ? [] : [lookup.hop];
  return traceTargets(search, [{ hop: "name", ok: targets.length > 0, text }, ...dnsHops], targets);
}

/** Returns the trace of a virtual IP, which fails if the virtual IP lacks the port. */
async function findVip({ context, destination: { port } }: Search, name: string): Promise<VipTraceBody | undefined> {
  if (!context.hasAgent) return undefined;
  const fetch = (wanted?: number) => fetchVipTrace(context.query, { name, port: wanted }).catch(ignoreDisabledVips);
  const body = await fetch(port);
  if (body === undefined || body.services.length > 0) return body;
  // A name can also select a task that has the port.
  const isVipAddress = port !== undefined && tryParseIp(name) !== undefined && (await fetch())?.services.length;
  return isVipAddress && !isKnownAddress(context, name) ? body : undefined;
}

function isKnownAddress({ nodes }: TraceContext, address: string): boolean {
  return nodes.some(({ addresses }) => addresses.includes(address));
}

async function traceAddresses(search: Search, hops: readonly Hop[], ips: readonly Ip[]): Promise<Hop[]> {
  const { context, origin, destination } = search;
  const [first] = ips.map(formatIp);
  if (first === undefined) return [...hops];
  const vip = await findVip(search, first);
  if (vip === undefined) {
    const tasks = await search.listTasks();
    return traceTargets(
      search,
      hops,
      ips.map((ip) => buildAddressTarget(search, ip, tasks)),
    );
  }
  const all = [...hops, ...(await traceVipBackends(context, origin, vip, destination.url === undefined))];
  if (destination.url === undefined || all.some(({ ok }) => !ok)) return all;
  return [...all, await probeHttp(origin, destination.url, first)];
}

/** Sends an HTTP request last, if the destination is a URL or uses a common HTTP port. */
async function traceTargets(search: Search, hops: readonly Hop[], candidates: readonly Target[]): Promise<Hop[]> {
  const { context, origin, destination } = search;
  const targets = candidates.slice(0, MAX_TARGETS);
  const all = [...hops];
  for (const target of targets) all.push(...(await traceTarget(context, origin, target)));
  if (all.some(({ ok }) => !ok)) return all;
  const requests = targets.flatMap(({ ip, ports }) => {
    const address = formatIp(ip);
    const guessed = ports.filter(isHttpPort).map((port) => `http://${formatEndpoint(address, port)}/`);
    return (destination.url === undefined ? guessed : [destination.url]).map((url) => ({ url, address }));
  });
  const selected = requests.slice(0, destination.url === undefined ? MAX_TARGETS : 1);
  return [...all, ...(await Promise.all(selected.map(({ url, address }) => probeHttp(origin, url, address))))];
}

/** Matches a task's ID, its name (`web`) or its name and framework (`web.shop`). */
function isNamed({ id, name, framework, discovery }: TaskEntry, selector: string): boolean {
  const names = [name, ...(discovery?.name === undefined ? [] : [discovery.name])];
  return [id, ...names, ...names.map((each) => `${each}.${framework.name}`)].includes(selector);
}

/** Targets the task's own address if it is on an overlay, or else its node's address. */
function buildTaskTargets(search: Search, task: TaskEntry, tasks: readonly TaskEntry[]): Target[] {
  const { mode, addresses, agent, ports } = task;
  const hasOwnAddress = mode === "container";
  const address = hasOwnAddress ? addresses.find((each) => !each.address.includes(":"))?.address : agent.addresses[0];
  if (address === undefined) return [];
  const target = buildAddressTarget(search, parseIp(address), tasks);
  if (hasOwnAddress || mode === "host") return [target];
  const hostPorts = ports.flatMap(({ protocol, host }) => (protocol === "tcp" && host !== undefined ? host : []));
  return [{ ...target, ports: selectPorts(search.destination, hostPorts), tasks: [task] }];
}

function buildAddressTarget({ destination }: Search, ip: Ip, all: readonly TaskEntry[]): Target {
  const address = formatIp(ip);
  const tasks = all.filter(({ addresses }) => addresses.some((each) => each.address === address));
  const ports = tasks.flatMap((task) =>
    task.ports.flatMap(({ protocol, container }) => (protocol === "tcp" ? (container ?? []) : [])),
  );
  const hosted = all.filter(({ agent, state }) => state === "running" && agent.addresses.includes(address));
  return { ip, ports: selectPorts(destination, ports), tasks, hosted };
}

function selectPorts({ port }: Destination, others: readonly number[]): number[] {
  return port === undefined ? [...new Set(others)].slice(0, MAX_PORTS) : [port];
}
