import { formatEndpoint } from "../../gossip/endpoint.ts";
import type { TracedService, VipTraceBody } from "../../l4lb/api/vip-trace.ts";
import { formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { POOL_FRAMEWORK, VIP_ZONE } from "../../lib/dcos/names.ts";
import { explainUnrelated, explainUnshared } from "../../overlay/explain-block.ts";
import type { Explanation } from "../evidence/model.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import {
  type BackendProbe,
  buildBackendHops,
  MAX_PROBED_BACKENDS,
  probeBackends,
  requestRoots,
  traceLocalBackends,
  withoutVerification,
} from "./backends.ts";
import type { QueryAgent } from "./capture.ts";
import { diagnoseClosedNetwork } from "./closed.ts";
import { explainConnection } from "./connect.ts";
import { type TraceContext, takeFirst } from "./context.ts";
import { buildDirectHops } from "./direct.ts";
import { buildEncryptionHops } from "./encryption.ts";
import { asWarning, type Hop, isClean } from "./hop.ts";
import { traceLargeRequest } from "./large-request.ts";
import type { NameTracer } from "./name.ts";
import { listFamilies, type TraceOrigin } from "./origin.ts";
import { noteUntestedSize, tracePings } from "./ping-hop.ts";
import { type Connection, connect } from "./probe.ts";
import { buildFailedHop } from "./reasons.ts";
import { MIN_ATTEMPTS, traceRepeatedly } from "./repeat.ts";
import { traceStaleFlows } from "./stale-flows.ts";

/** With random balancing, a backend then gets no attempt in fewer than 1 of 1,000 traces. */
const ATTEMPTS_PER_BACKEND = 7;
const MAX_ATTEMPTS = ATTEMPTS_PER_BACKEND * MAX_PROBED_BACKENDS;
/** The maximum number of backend addresses per service that are tested with full-size packets. */
const MAX_SIZE_PROBES = 8;

interface VipSelector {
  readonly name: string;
  readonly port: number | string | undefined;
  readonly protocol?: string | undefined;
}

export async function fetchVipTrace(query: QueryAgent, { name, port, protocol }: VipSelector): Promise<VipTraceBody> {
  const parameters = new URLSearchParams({ name });
  if (port !== undefined) parameters.set("port", String(port));
  if (protocol !== undefined) parameters.set("protocol", protocol);
  return (await query(`/v1/vips/trace?${parameters}`)) as VipTraceBody;
}

/** Like {@link traceVipBackends}, but a container must also resolve the name of the virtual IP. */
export async function traceNamedVip(
  context: TraceContext,
  origin: TraceOrigin,
  body: VipTraceBody,
  names: NameTracer,
): Promise<Hop[]> {
  const hops = await traceVipBackends(context, origin, body);
  const usable = body.services.filter(({ family }) => listFamilies(origin).includes(family));
  const name = usable[0]?.name;
  // A missing route also breaks the lookup, and has the more precise fix.
  const isCutOff = hops.some(({ hop, ok }) => hop === "route" && !ok);
  if (!origin.isContainer || !names.hasClusterDns || name === undefined || isCutOff) return hops;
  const { hop, others, addresses } = await names.resolve(name, [...new Set(usable.map(({ family }) => family))].sort());
  const isWrong = hop.ok && !addresses.every((ip) => body.services.some((service) => service.ip === formatIp(ip)));
  const cause = `the virtual IP is ${usable[0]?.ip}`;
  const lookup = isWrong ? buildFailedHop("name", `in ${origin.name}, ${hop.text}`, { cause }) : hop;
  return hops.toSpliced(body.hops.length, 0, lookup, ...others);
}

const KNOWN_CAUSES: readonly (Explanation["kind"] | undefined)[] = ["rule", "drop", "diverted"];
/** The only failed hop of the agent that does not rule out traffic. The tasks themselves may be healthy. */
const UNREACHABLE_NODES = {
  isSymptom: true,
  remedy: "check the backends' nodes and the tunnels to them with `dcos-net node ls` and `dcos-net status`",
} as const;

/**
 * Extends the agent's trace, which ends at the kernel, by probing each backend and then the virtual IP itself. If
 * `requestsRoot` is set, HTTP backends also receive a request for `/`.
 */
export async function traceVipBackends(
  context: TraceContext,
  origin: TraceOrigin,
  { hops, services }: VipTraceBody,
  requestsRoot = true,
): Promise<Hop[]> {
  if (isRuledOut(hops)) return [...hops];
  const probed = await probeServices(context, origin, services, requestsRoot);
  // Backends that count as unreachable can still work, for example if a firewall drops only the agent's probes.
  const works = probed.every(({ ok }) => ok) && probed.some(({ verified }) => verified);
  // The capture of a probe can have the reason why they count as unreachable.
  const hasCause = probed.some(({ ok, explanation }) => !ok && KNOWN_CAUSES.includes(explanation?.kind));
  const judge = (hop: Hop): Hop => (works || hasCause ? asWarning(hop) : { ...hop, ...UNREACHABLE_NODES });
  return [...hops.map((hop) => (hop.ok ? hop : judge(hop))), ...probed];
}

/** Returns true if the agent's trace shows that probes cannot succeed. */
export function isRuledOut(hops: VipTraceBody["hops"]): boolean {
  return hops.some(({ ok, mayWork }) => !ok && mayWork !== true);
}

async function probeServices(
  context: TraceContext,
  origin: TraceOrigin,
  services: readonly TracedService[],
  requestsRoot: boolean,
): Promise<Hop[]> {
  // A client with one address family uses only that family of a dual-stack virtual IP.
  const families = listFamilies(origin);
  const matching = services.filter(({ family }) => families.includes(family));
  const usable = matching.length > 0 ? matching : services;
  const probes = (await Promise.all(usable.map((service) => probeBackends(context, service)))).flat();
  const backendHops = await buildBackendHops(context, probes);
  const tunnels = probes.flatMap(({ backend }) => [
    ...buildEncryptionHops(context, origin, backend.ip),
    ...buildDirectHops(context.kernel, origin, parseIp(backend.ip)),
  ]);
  const all = [...new Map(tunnels.map((hop) => [hop.text, hop])).values(), ...backendHops];
  for (const service of services.filter((each) => !usable.includes(each))) {
    const text = `${nameService(service)} is skipped: ${origin.name} has no IPv${service.family} address`;
    all.push({ hop: "route", ok: true, text });
  }
  if (all.some(({ ok }) => !ok)) return all;
  // A layer 7 pool answers 503 to a request without the hostname of an application.
  const sendsRequests = requestsRoot && !services.some(({ name }) => name?.includes(`.${POOL_FRAMEWORK}.${VIP_ZONE}`));
  if (sendsRequests) all.push(...(await requestRoots(context, probes)));
  if (all.some(({ ok }) => !ok)) return all;
  // The virtual IP would only repeat the refusal of a backend that serves IPv4 only.
  const refusing = new Set(
    probes.filter((_, index) => backendHops[index]?.result === "ECONNREFUSED").map(({ service }) => service),
  );
  const serviceHops = await Promise.all(
    [...Map.groupBy(probes, ({ service }) => service)]
      .filter(([service]) => !refusing.has(service))
      .map(([service, own]) => traceService(context, origin, service, own)),
  );
  all.push(...serviceHops.flat());
  if (sendsRequests && all.every(isClean)) all.push(...(await requestThroughVips(context, origin, usable)));
  return [...all, ...(origin.isContainer ? [] : await traceLocalBackends(context, probes))];
}

/** The responses take another path than the responses to the host. Returns only the failures. */
async function requestThroughVips(context: TraceContext, origin: TraceOrigin, services: readonly TracedService[]) {
  const requests = services
    .filter(({ protocol, port }) => origin.isContainer && protocol === "tcp" && isHttpPort(port))
    .map(({ ip, port }) => probeHttp(context, origin, `http://${formatEndpoint(ip, port)}/`, ip));
  return (await Promise.all(requests)).filter(({ ok }) => !ok);
}

function nameService({ protocol, ip, port }: TracedService): string {
  return `${protocol} ${formatEndpoint(ip, port)}`;
}

async function traceService(
  context: TraceContext,
  origin: TraceOrigin,
  service: TracedService,
  probes: readonly BackendProbe[],
): Promise<Hop[]> {
  const { ip, port } = service;
  const protocol = service.protocol === "udp" ? "udp" : "tcp";
  const name = nameService(service);
  // A probe can succeed by chance if a policy refuses only some of the backends.
  const refusal = await context.findPolicyRefusal(origin, ip, `${protocol}/${port}`);
  if (refusal !== undefined) return [refusal];
  const findUnshared = (dialed?: Ip): Hop | undefined => {
    const [reason] = service.backends
      .filter(({ weight, shared }) => weight > 0 && shared !== true)
      .slice(0, MAX_PROBED_BACKENDS)
      .flatMap((backend) => diagnoseClosedNetwork(context, origin, parseIp(backend.ip), explainUnshared, dialed) ?? []);
    return reason && buildFailedHop("filter", name, reason);
  };
  const findUnrelated = (result: string): Hop | undefined => {
    const [backend] = service.backends;
    // The rules answer with the ICMP error "administratively prohibited".
    if (backend === undefined || !["EHOSTUNREACH", "EACCES"].includes(result)) return undefined;
    const reason = diagnoseClosedNetwork(context, origin, parseIp(backend.ip), explainUnrelated, parseIp(ip));
    return reason && buildFailedHop("filter", name, reason);
  };
  // This check needs no probe, which could succeed by chance if only some backends are blocked.
  const unshared = findUnshared();
  if (unshared !== undefined) return [unshared];
  const listServers = (backends: TracedService["backends"]) =>
    backends.flatMap((backend) => [backend.ip, ...(backend.container?.addresses ?? [])]);
  const servers = listServers(service.backends.filter(({ weight }) => weight > 0));
  const connection: Connection = { hop: "backend", name, protocol, ip: parseIp(ip), port, servers, isVirtual: true };
  const first = await connect(origin, connection);
  // A container on several networks can route the virtual IP through another network than the backend.
  const block =
    first.result === "connected"
      ? undefined
      : (diagnoseSocketDataplane(context, origin, service) ?? findUnshared(parseIp(ip)) ?? findUnrelated(first.result));
  if (block !== undefined) return [block];
  const hop = await explainConnection(context, origin, connection, first);
  // The kernel limits the rate of ICMP errors, so only the repeated attempt may have received one.
  if (!isClean(hop)) return [findUnrelated(hop.result ?? first.result) ?? hop];
  const loss = await traceEachBackend(context, origin, connection, probes, first.result === "connected");
  // A draining backend keeps its flows.
  const stale = await traceStaleFlows(context, { ...connection, servers: listServers(service.backends) });
  // A stale flow can cause the loss, if a probe happens to use its source port.
  if (loss !== undefined) return [hop, ...stale, loss];
  return [hop, ...stale, ...(await traceFullSize(context, origin, connection, probes))];
}

/** Repeats the probe of the virtual IP until every backend is likely to have received one. */
async function traceEachBackend(
  context: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
  probes: readonly BackendProbe[],
  isAnswered: boolean,
): Promise<Hop | undefined> {
  const weights = probes.map(({ backend }) => backend.weight);
  const needed = Math.ceil((ATTEMPTS_PER_BACKEND * weights.reduce((a, b) => a + b)) / Math.min(...weights));
  // Silence is no failure if a UDP backend ignores the probes.
  const canRepeat = isAnswered && probes.every(({ first, refusal }) => first.result === "connected" || refusal);
  if (canRepeat ? needed > MAX_ATTEMPTS : probes.length > 1)
    context.missing.add(`the probes of ${connection.name} may not have reached every backend`);
  const count = Math.max(MIN_ATTEMPTS, Math.min(needed, MAX_ATTEMPTS));
  return canRepeat ? traceRepeatedly(context, origin, connection, { count }) : undefined;
}

/** A virtual IP answers no pings, so the origin pings the backends. Returns only the hops that show a problem. */
async function traceFullSize(
  context: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
  probes: readonly BackendProbe[],
): Promise<Hop[]> {
  const isHttp = probes.some(({ backend }) => isHttpPort(backend.port)) || isHttpPort(connection.port);
  const large =
    isHttp && connection.protocol === "tcp" ? await traceLargeRequest(context, origin, connection) : undefined;
  if (large?.ok === false) return [large];
  const passesLargeRequest = large !== undefined;
  // The repeated probes of the virtual IP have already shown that no connections are lost.
  const confirmLoss = probes.some(({ first, refusal }) => first.result !== "connected" && !refusal)
    ? undefined
    : async () => undefined;
  const addresses = [...new Set(probes.map(({ backend }) => backend.ip))];
  const selected = takeFirst(context, addresses, MAX_SIZE_PROBES, "backends were tested with full-size packets");
  const hops = selected.map(async (address) => {
    const ip = parseIp(address);
    // A refused ping would appear as a policy denial.
    const block =
      diagnoseClosedNetwork(context, origin, ip) ?? (await context.findPolicyRefusal(origin, address, "icmp"));
    if (block === undefined)
      return tracePings(context, origin, {
        ip,
        ports: "reached",
        passesLargeRequest,
        confirmLoss,
      });
    if (!passesLargeRequest) noteUntestedSize(context, address);
    return [];
  });
  return (await Promise.all(hops))
    .flat()
    .filter((hop) => !isClean(hop))
    .map(withoutVerification);
}

/** The socket data plane connects clients directly to backends, so closed networks can block the connections. */
function diagnoseSocketDataplane(context: TraceContext, origin: TraceOrigin, service: TracedService): Hop | undefined {
  const finding = context.findings.find(({ kind, owner }) => kind === "vip-closed" && owner === undefined);
  if (finding === undefined) return undefined;
  // Isolated overlays let the connections of the socket data plane pass.
  const closedOnly = { ...context, networks: context.networks.map((network) => ({ ...network, isolated: false })) };
  const [block] = service.backends
    .slice(0, MAX_PROBED_BACKENDS)
    .flatMap(({ ip }) => diagnoseClosedNetwork(closedOnly, origin, parseIp(ip)) ?? []);
  return block && { hop: "filter", ok: false, text: `${finding.cause}, and ${block.cause}`, remedy: finding.remedy };
}
