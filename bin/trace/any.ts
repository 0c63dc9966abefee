import { Resolver } from "node:dns/promises";
import type { QueryBody, ZonesBody } from "../../api/dns.ts";
import type { NetworkSpec } from "../../api/networks.ts";
import type { NodeEntry } from "../../api/nodes.ts";
import type { TaskEntry, TaskPage } from "../../api/tasks.ts";
import type { Finding } from "../../diagnosis/finding.ts";
import { formatEndpoint, parseEndpoint } from "../../gossip/endpoint.ts";
import { formatIp, parseIp, tryParseIp } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import type { App } from "../app.ts";
import { type ApiOptions, queryAgent, queryAgentPages } from "../commands/api-option.ts";
import { type Target, traceTarget } from "./address.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { createPolicyLookup } from "./policy.ts";
import type { TraceContext } from "./reasons.ts";

/** The maximum number of task instances or addresses to trace. */
const MAX_TARGETS = 4;
const MAX_PORTS = 3;
const RESOLVE_MS = 2000;
/** The DNS zone for container addresses. */
const CONTAINER_ZONE = "containerip.dcos.thisdcos.directory";

/** A parsed destination, such as `web.shop`, `9.0.1.7:80` or `https://example.org/`. */
export interface Destination {
  readonly host: string;
  readonly port: number | undefined;
  readonly url: string | undefined;
}

/** Fetches the nodes, networks and findings from this node's agent. */
export async function fetchTraceContext(app: App, options: ApiOptions): Promise<TraceContext> {
  const [nodes, findings] = await Promise.all(
    ["/v1/nodes", "/v1/findings"].map((path) => queryAgent(app, options, path)),
  );
  // A node that has no assignment yet cannot list the networks.
  const networks = await queryAgent(app, options, "/v1/networks").catch(() => []);
  const self = (nodes as readonly NodeEntry[]).find((node) => node.self === true);
  return {
    kernel: app.kernel,
    config: app.inspectSettings().config,
    nodes: nodes as readonly NodeEntry[],
    networks: networks as readonly NetworkSpec[],
    findings: findings as readonly Finding[],
    findPolicyRefusal: createPolicyLookup(app, options, self?.id ?? ""),
  };
}

/** Traces the path to a node, a task or an external destination. */
export async function traceAny(
  app: App,
  options: ApiOptions,
  origin: TraceOrigin,
  destination: Destination,
): Promise<Hop[]> {
  const context = await fetchTraceContext(app, options);
  const tasks = await queryAgentPages<TaskPage, TaskEntry>(app, options, "/v1/tasks", {}, (page) => page.tasks);
  const found = await resolveDestination(app, options, { destination, context, tasks, origin });
  const targetHops: Hop[] = [];
  for (const target of found.targets.slice(0, MAX_TARGETS))
    targetHops.push(...(await traceTarget(context, origin, target)));
  const all = [...found.hops, ...targetHops];
  if (all.some(({ ok }) => !ok)) return all;
  return [...all, ...(await probeHttpTargets(origin, destination, found))];
}

interface Search {
  readonly destination: Destination;
  readonly context: TraceContext;
  readonly tasks: readonly TaskEntry[];
  readonly origin: TraceOrigin;
}

interface Resolution {
  readonly hops: readonly Hop[];
  readonly targets: readonly Target[];
  /** The DNS server that resolved the name. */
  readonly resolver?: string;
}

async function resolveDestination(app: App, options: ApiOptions, search: Search): Promise<Resolution> {
  const { destination, context, tasks } = search;
  const { host } = destination;
  if (tryParseIp(host) !== undefined) return { hops: [], targets: [buildAddressTarget(host, destination, tasks)] };
  const node = context.nodes.find(({ hostname, id }) => hostname === host || id === host);
  if (node !== undefined) return { hops: [], targets: [buildAddressTarget(node.private_ip, destination, [])] };
  const named = tasks.filter((task) => isNamed(task, host));
  if (named.length > 0) {
    const text = `${host} is ${named.length === 1 ? "a task" : `${named.length} tasks`} in this cluster`;
    const targets = named.flatMap((task) => buildTaskTargets(task, destination, tasks));
    return { hops: [{ hop: "name", ok: targets.length > 0, text }], targets };
  }
  return resolveWithDns(app, options, search);
}

/** Matches a task's ID, its name (`web`) or its name and framework (`web.shop`). */
function isNamed({ id, name, framework, discovery }: TaskEntry, selector: string): boolean {
  const names = [name, ...(discovery?.name === undefined ? [] : [discovery.name])];
  return [id, ...names, ...names.map((each) => `${each}.${framework.name}`)].includes(selector);
}

/** Targets the task's own address if it is on an overlay, or else its node's address. */
function buildTaskTargets(task: TaskEntry, destination: Destination, tasks: readonly TaskEntry[]): Target[] {
  const { mode, addresses, agent, ports } = task;
  const hasOwnAddress = mode === "container";
  const address = hasOwnAddress ? addresses.find((each) => !each.address.includes(":"))?.address : agent.addresses[0];
  if (address === undefined) return [];
  if (hasOwnAddress || mode === "host") return [buildAddressTarget(address, destination, tasks)];
  const hostPorts = ports.flatMap(({ protocol, host }) => (protocol === "tcp" && host !== undefined ? host : []));
  return [{ ip: parseIp(address), ports: selectPorts(destination, hostPorts), tasks: [task] }];
}

function buildAddressTarget(address: string, destination: Destination, tasks: readonly TaskEntry[]): Target {
  const tasksAtAddress = tasks.filter(({ addresses }) => addresses.some((each) => each.address === address));
  const ports = tasksAtAddress.flatMap((task) =>
    task.ports.flatMap(({ protocol, container }) => (protocol === "tcp" ? (container ?? []) : [])),
  );
  return { ip: parseIp(address), ports: selectPorts(destination, ports), tasks: tasksAtAddress };
}

function selectPorts({ port }: Destination, others: readonly number[]): number[] {
  return port === undefined ? [...new Set(others)].slice(0, MAX_PORTS) : [port];
}

/** Looks the name up in the local zones, then queries the container's or this node's resolver. */
async function resolveWithDns(
  app: App,
  options: ApiOptions,
  { destination, context, origin, tasks }: Search,
): Promise<Resolution> {
  const { host } = destination;
  for (const name of [host, `${host}.${CONTAINER_ZONE}`]) {
    const path = `/v1/dns/query?${new URLSearchParams({ name })}`;
    const body = (await queryAgent(app, options, path).catch(() => undefined)) as QueryBody | undefined;
    const addresses = (body?.records ?? []).flatMap(({ type, data }) => (type === "A" ? data : []));
    if (addresses.length === 0) continue;
    const text = `${name} resolves to ${addresses.join(", ")} in a local zone`;
    return {
      hops: [{ hop: "name", ok: true, text }],
      targets: addresses.map((each) => buildAddressTarget(each, destination, tasks)),
    };
  }
  const server = origin.resolver ?? (await findLocalDnsServer(app, options));
  const resolver = new Resolver({ timeout: RESOLVE_MS, tries: 1 });
  if (server !== undefined) resolver.setServers([server]);
  const resolverName = server ?? "this host's resolver";
  try {
    const addresses = await resolver.resolve4(host);
    const targets = addresses.slice(0, 1).map((each) => buildAddressTarget(each, destination, tasks));
    const text = `${host} resolves to ${addresses.join(", ")} using ${resolverName}`;
    return { hops: [{ hop: "name", ok: true, text }], targets, ...(server !== undefined && { resolver: server }) };
  } catch (error) {
    const cause = context.findings.find(({ kind }) => /^(?:upstream|dns)/.test(kind));
    const explanation = cause === undefined ? messageOf(error) : `${cause.object}: ${cause.cause}`;
    const remedy = cause?.remedy ?? `inspect the lookup: \`dcos-net dns query ${host}\``;
    return {
      hops: [{ hop: "name", ok: false, text: `cannot resolve ${host} using ${resolverName}: ${explanation}`, remedy }],
      targets: [],
    };
  }
}

async function findLocalDnsServer(app: App, options: ApiOptions): Promise<string | undefined> {
  const body = (await queryAgent(app, options, "/v1/dns/zones").catch(() => undefined)) as ZonesBody | undefined;
  const [first] = body?.listening ?? [];
  return first === undefined ? undefined : parseEndpoint(first).host;
}

/** Sends an HTTP request if the destination is a URL or uses a common HTTP port. */
async function probeHttpTargets(
  origin: TraceOrigin,
  { url }: Destination,
  { targets, resolver }: Resolution,
): Promise<Hop[]> {
  if (url !== undefined) return [await probeHttp(origin, url, resolver)];
  const urls = targets.flatMap(({ ip, ports }) =>
    ports.filter(isHttpPort).map((port) => `http://${formatEndpoint(formatIp(ip), port)}/`),
  );
  return Promise.all(urls.slice(0, MAX_TARGETS).map((each) => probeHttp(origin, each, undefined)));
}
