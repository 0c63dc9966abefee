import { listUsableAddresses, preferServers } from "../../agent/cli/workloads.ts";
import { findNodeByAddress } from "../../agent/http/nodes.ts";
import type { TaskEntry } from "../../agent/http/tasks.ts";
import type { FoundWorkload } from "../../agent/http/workloads.ts";
import { searchHostsFile } from "../../dns/resolv-conf.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { selectReach } from "../../inventory/reach.ts";
import { isReachable, prefer } from "../../inventory/reachable.ts";
import { keyOfTask, type TaskPort } from "../../inventory/task.ts";
import { formatService } from "../../inventory/workload.ts";
import type { VipTraceBody } from "../../l4lb/api/vip-trace.ts";
import { formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { POOL_FRAMEWORK } from "../../lib/dcos/names.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { type Port, type Target, traceTarget } from "./address.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import { preferOpenAddresses } from "./closed.ts";
import { ignoreDisabledVips, type TraceContext, takeFirst } from "./context.ts";
import { allowFallback } from "./fallback.ts";
import { asWarning, type Hop } from "./hop.ts";
import { NameTracer, type Resolution } from "./name.ts";
import { listFamilies, type TraceOrigin } from "./origin.ts";
import type { Protocol } from "./probe.ts";
import { fetchVipTrace, traceNamedVip, traceVipBackends } from "./vip.ts";

/** The maximum numbers to trace in each address family. */
const MAX_ADDRESSES = 4;
const MAX_REPLICAS = 50;
/** A failure takes several seconds, so a trace stops after this many. */
const MAX_FAILED_TARGETS = 8;
const MAX_PORTS = 3;
/** The DNS zone for container addresses. */
const CONTAINER_ZONE = "containerip.dcos.thisdcos.directory";
/** A name that every dcos-net DNS server answers without an upstream. */
const READINESS_NAME = "ready.spartan.";

/** A parsed destination, such as `web.shop`, `9.0.1.7:80` or `https://example.org/`. */
export interface Destination {
  readonly host: string;
  readonly port: number | undefined;
  /** If undefined, the tasks at the destination determine the protocol. */
  readonly protocol: Protocol | undefined;
  readonly url: string | undefined;
}

type Replicas = readonly FoundWorkload[];

export interface Search {
  readonly context: TraceContext;
  readonly origin: TraceOrigin;
  readonly destination: Destination;
  /** Fetches all tasks, which is slow in a large cluster. */
  readonly listTasks: () => Promise<readonly TaskEntry[]>;
  /** Resolves a name with the inventory. Rejects with a NetError if the name is ambiguous or seems misspelled. */
  readonly findWorkloads: (name: string) => Promise<Replicas>;
}

/** Traces the path to a virtual IP, a workload, a node or an external destination. */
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
  if (local?.hop.ok) return traceAddresses(search, [local.hop, ...local.others], local.addresses);
  const selected = await traceVipOrNode(search, names);
  if (selected !== undefined) return selected;
  const found = await search.findWorkloads(host).catch(asNetError);
  const service = found instanceof NetError ? [] : found.filter((replica) => formatService(replica) === host);
  const traced = found instanceof NetError ? undefined : await traceTasks(search, names, preferServers(found));
  if (traced !== undefined) return traced;
  // Findings print `SERVICE.GROUP`, so that form must work whatever DNS returns for it.
  if (service.length > 0) return traceWorkloads(search, [], service);
  const inZone = `${host}.${CONTAINER_ZONE}.`;
  const isInZone = ((await names.queryAgent(inZone))?.records.length ?? 0) > 0;
  const lookup = isInZone ? await names.resolve(inZone) : (local ?? (await names.resolve(host)));
  if (!lookup.hop.ok && !isInZone) return traceUnresolved(search, lookup, found);
  return traceAddresses(search, [lookup.hop, ...lookup.others], lookup.addresses);
}

/** Returns undefined for any other name. */
async function traceVipOrNode(search: Search, names: NameTracer): Promise<Hop[] | undefined> {
  const { context, origin, destination } = search;
  const { host, url } = destination;
  const vip = url === undefined ? await findVip(search, host) : undefined;
  if (vip !== undefined) return traceNamedVip(context, origin, vip, names);
  const node = context.nodes.find(({ hostname, id }) => hostname === host || id === host);
  return node && traceAddresses(search, [], selectPerFamily(origin, [node.private_ip, ...node.addresses]));
}

/** Traces the tasks of the `replicas` that the name selects, if each replica has a task with that name. */
async function traceTasks(search: Search, names: NameTracer, replicas: Replicas): Promise<Hop[] | undefined> {
  const { origin, destination } = search;
  const { host } = destination;
  const tasks = await search.listTasks();
  const own = new Set(replicas.flatMap((replica) => replica.tasks));
  const named = prefer(
    tasks.filter((task) => isNamed(task, host) && own.has(keyOfTask(task))),
    isReachable,
  );
  const keys = new Set(named.map(keyOfTask));
  if (named.length === 0 || !replicas.every((replica) => replica.tasks.some((key) => keys.has(key)))) return undefined;
  const text = `${host} is ${named.length === 1 ? "a task" : `${named.length} tasks`} in this cluster`;
  const targets = named.flatMap((task) => buildTaskTargets(search, task, tasks));
  // A task's name is not a DNS name, so the lookup only shows that the container reaches a DNS server.
  const lookup = origin.isContainer && names.hasClusterDns ? await names.resolve(READINESS_NAME, [4]) : undefined;
  const dnsHops = lookup === undefined ? [] : lookup.isAnswered ? lookup.others : [lookup.hop];
  return traceTargets(search, [{ hop: "name", ok: targets.length > 0, text }, ...dnsHops], targets);
}

/** Traces the workloads that a word names, after the DNS lookup of the word has failed. */
async function traceUnresolved(search: Search, lookup: Resolution, found: Replicas | NetError): Promise<Hop[]> {
  const { origin, destination } = search;
  const { host } = destination;
  const { hop, isAnswered } = lookup;
  // The name can be an external one, so the failed lookup keeps its own remedy.
  if (found instanceof NetError && found.code === "not-found")
    return [{ ...hop, remedy: [found.remedy, hop.remedy].filter(Boolean).join(" If not, ") }];
  if (found instanceof NetError)
    return [found.code === "invalid" && found.remedy ? { ...hop, remedy: `${found.reason}; ${found.remedy}` } : hop];
  // The container's own programs would use such a name, so its failed lookup is part of the result.
  const isShortName = origin.isContainer && found.some(({ service, instance }) => [service, instance].includes(host));
  if (found.length === 0 || (isShortName && !isAnswered)) return [hop];
  return traceWorkloads(search, isShortName ? [asWarning(hop)] : [], found);
}

async function traceWorkloads(search: Search, hops: readonly Hop[], found: Replicas): Promise<Hop[]> {
  const { destination } = search;
  const replicas = preferServers(found);
  const targets = buildWorkloadTargets(search, replicas, await search.listTasks());
  const count = replicas.length === 1 ? "a container" : `${replicas.length} containers`;
  const text = `${destination.host} is ${count} in this cluster`;
  if (targets.length > 0) return traceTargets(search, [...hops, { hop: "name", ok: true, text }], targets);
  const nodes = formatList([...new Set(replicas.map(({ nodeName }) => nodeName))]);
  const remedy = `run the trace on ${nodes}, or attach the container to a network from \`dcos-net network ls\``;
  return [...hops, { hop: "name", ok: false, text: `${text}, without an address that this node can use`, remedy }];
}

/** Targets the replicas' own addresses, or the node of a task that has none. */
export function buildWorkloadTargets(search: Search, replicas: Replicas, tasks: readonly TaskEntry[]): Target[] {
  const { context, origin } = search;
  const tasksByKey = new Map(tasks.map((task) => [keyOfTask(task), task]));
  return replicas.flatMap((replica) => {
    const task = tasksByKey.get(replica.tasks[0] ?? "");
    if (task !== undefined && task.mode !== "container") return buildTaskTargets(search, task, tasks);
    const ips = selectPerFamily(origin, preferOpenAddresses(context, origin, listUsableAddresses(replica)));
    return ips.map((ip) => buildAddressTarget(search, ip, tasks, replica.ports));
  });
}

/** Returns the trace of a virtual IP, which fails if the virtual IP lacks the port. */
async function findVip(
  { context, destination: { port, protocol } }: Search,
  name: string,
): Promise<VipTraceBody | undefined> {
  if (!context.hasAgent) return undefined;
  const fetch = (wanted?: number) =>
    fetchVipTrace(context.query, { name, port: wanted, protocol }).catch(ignoreDisabledVips);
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
  const all = [...hops];
  const plain: Ip[] = [];
  const vips: (readonly [address: string, body: VipTraceBody])[] = [];
  for (const ip of limitPerFamily(context, ips, MAX_ADDRESSES, (each) => each)) {
    const vip = await findVip(search, formatIp(ip));
    if (vip === undefined) plain.push(ip);
    else vips.push([formatIp(ip), vip]);
  }
  if (vips.length > 0)
    all.push(
      ...(await traceVipBackends(
        context,
        origin,
        mergeVips(vips.map(([, body]) => body)),
        destination.url === undefined,
      )),
    );
  const [address] = vips[0] ?? [];
  if (address !== undefined && destination.url !== undefined && all.every(({ ok }) => ok))
    all.push(await probeHttp(context, origin, destination.url, address));
  if (plain.length === 0) return all;
  const tasks = await search.listTasks();
  return traceTargets(
    search,
    all,
    plain.map((ip) => buildAddressTarget(search, ip, tasks)),
  );
}

/** Combines the address families of a virtual IP. A port can exist in only one of them. */
function mergeVips(bodies: readonly VipTraceBody[]): VipTraceBody {
  const served = bodies.filter(({ services }) => services.length > 0);
  const hops = (served.length > 0 ? served : bodies).flatMap((body) => body.hops);
  return {
    hops: [...new Map(hops.map((hop) => [hop.text, hop])).values()],
    services: served.flatMap(({ services }) => services),
  };
}

/** Returns the first items of each address family, with IPv4 first. */
function limitPerFamily<T>(context: TraceContext, items: readonly T[], max: number, ipOf: (item: T) => Ip): T[] {
  return [4, 6].flatMap((family) => {
    const matching = items.filter((item) => ipOf(item).family === family);
    return takeFirst(context, matching, max, `IPv${family} addresses were traced`);
  });
}

/** Sends an HTTP request last, if the destination is a URL or uses a common HTTP port. */
async function traceTargets(search: Search, hops: readonly Hop[], candidates: readonly Target[]): Promise<Hop[]> {
  const { context, origin, destination } = search;
  const all = [...hops];
  const working: Target[] = [];
  const targets = limitPerFamily(context, candidates, MAX_REPLICAS, ({ ip }) => ip);
  for (const [index, target] of targets.entries()) {
    if (index - working.length >= MAX_FAILED_TARGETS) {
      context.missing.add(`only ${index} of ${targets.length} addresses were traced, because several have failed`);
      break;
    }
    const traced = await traceTarget(context, origin, target);
    const hasFallback = target.ip.family === 6 && working.some(({ ip }) => ip.family === 4);
    all.push(...(hasFallback ? traced.map((hop) => allowFallback(hop, isOnOverlay(context, target))) : traced));
    if (traced.every(({ ok }) => ok)) working.push(target);
  }
  if (all.some(({ ok }) => !ok)) return all;
  const requests = working.flatMap(({ ip, ports, tasks }) => {
    const address = formatIp(ip);
    const guessed = ports
      .filter(({ protocol, port }) => protocol === "tcp" && isHttpPort(port) && !isPoolPort(tasks, port))
      .map(({ port }) => `http://${formatEndpoint(address, port)}/`);
    return (destination.url === undefined ? guessed : [destination.url]).map((url) => ({ url, address }));
  });
  const selected = takeFirst(context, requests, 2 * MAX_REPLICAS, "HTTP requests were sent");
  return [...all, ...(await Promise.all(selected.map(({ url, address }) => probeHttp(context, origin, url, address))))];
}

/** A layer 7 pool answers 503 to a request without the hostname of an application. */
function isPoolPort(tasks: readonly TaskEntry[], port: number): boolean {
  return tasks.some(
    ({ framework, ports }) => framework.name === POOL_FRAMEWORK && ports.some(({ container }) => container === port),
  );
}

function isOnOverlay({ nodes }: TraceContext, { ip }: Target): boolean {
  return findNodeByAddress(nodes, formatIp(ip))?.addresses.includes(formatIp(ip)) === false;
}

/** Matches the spellings that take precedence over DNS: a task's ID, its name (`web`), or both names (`web.shop`). */
function isNamed({ id, name, framework, discovery }: TaskEntry, selector: string): boolean {
  const names = [name, ...(discovery?.name === undefined ? [] : [discovery.name])];
  return [id, ...names, ...names.map((each) => `${each}.${framework.name}`)].includes(selector);
}

/** Returns the first address of each family that the origin can use, or else the first address. */
function selectPerFamily(origin: TraceOrigin, addresses: readonly string[]): Ip[] {
  const ips = addresses.flatMap((address) => tryParseIp(address) ?? []);
  const usable = listFamilies(origin).flatMap((family) => ips.find((ip) => ip.family === family) ?? []);
  return usable.length > 0 ? usable : ips.slice(0, 1);
}

/** Targets the task's own addresses if it is on an overlay, or else its node's addresses. */
function buildTaskTargets(search: Search, task: TaskEntry, tasks: readonly TaskEntry[]): Target[] {
  const { mode, ports } = task;
  const ips = selectPerFamily(
    search.origin,
    selectReach(task, undefined, mode === "container" ? "container" : "node").addresses,
  );
  return ips.map((ip) => {
    const target = buildAddressTarget(search, ip, tasks);
    if (mode === "container") return target;
    const hostPorts = ports.map(({ protocol, host, container }) => ({
      protocol,
      port: mode === "host" ? (host ?? container) : host,
    }));
    return { ...target, ports: selectPorts(search, hostPorts), tasks: [task] };
  });
}

/** `known` adds the ports of a workload, which may have no task. */
function buildAddressTarget(
  search: Search,
  ip: Ip,
  all: readonly TaskEntry[],
  known: readonly TaskPort[] = [],
): Target {
  const address = formatIp(ip);
  const tasks = prefer(
    all.filter(({ addresses }) => addresses.some((each) => each.address === address)),
    isReachable,
  );
  const hosted = all.filter(({ agent, state }) => state === "running" && agent.addresses.includes(address));
  const ownPorts = [...tasks.flatMap(({ ports }) => ports), ...known];
  const own = ownPorts.map(({ protocol, container }) => ({ protocol, port: container }));
  const published = hosted.flatMap(({ ports }) => ports.map(({ protocol, host }) => ({ protocol, port: host })));
  const declared = search.destination.port === undefined ? own : [...own, ...published];
  return { ip, ports: selectPorts(search, declared), tasks, hosted };
}

/** Selects the ports that match the destination. A port that no task declares uses TCP by default. */
function selectPorts(
  { context, destination }: Search,
  declared: readonly { readonly protocol: string; readonly port: number | undefined }[],
): Port[] {
  const matching = new Map<string, Port>();
  for (const { protocol, port } of declared) {
    if (port === undefined || (protocol !== "tcp" && protocol !== "udp")) continue;
    if (port === (destination.port ?? port) && protocol === (destination.protocol ?? protocol))
      matching.set(`${port}/${protocol}`, { protocol, port });
  }
  if (matching.size === 0 && destination.port !== undefined)
    return [{ protocol: destination.protocol ?? "tcp", port: destination.port }];
  return takeFirst(context, [...matching.values()], MAX_PORTS, "ports were probed");
}
