import { findNodeByAddress } from "../../api/nodes.ts";
import type { TracedService, VipTraceBody } from "../../api/vip-trace.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { isNoRoute, type ProbeResult } from "../../l4lb/probe.ts";
import { formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { buildNoRouteHop } from "./address.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import type { QueryAgent } from "./capture.ts";
import { diagnoseClosedNetwork, diagnoseUnsharedBackend } from "./closed.ts";
import { type Connection, connect, explainConnection, traceIngress } from "./connect.ts";
import type { TraceContext } from "./context.ts";
import { buildEncryptionHops } from "./encryption.ts";
import type { Hop } from "./hop.ts";
import { listFamilies, type NameTracer } from "./name.ts";
import { createHostOrigin, type TraceOrigin } from "./origin.ts";
import { buildFailedHop } from "./reasons.ts";

/** The maximum number of backends to probe per service. */
const MAX_PROBED_BACKENDS = 50;
/** The maximum number of backends that receive an HTTP request. */
const MAX_HTTP_PROBES = 4;
/** The maximum number of local backends that another node probes. */
const MAX_INGRESS_PROBES = 4;

type Backend = TracedService["backends"][number];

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
  const { hop, addresses } = await names.resolve(name, [...new Set(usable.map(({ family }) => family))].sort());
  const isWrong = hop.ok && !addresses.some((ip) => body.services.some((service) => service.ip === formatIp(ip)));
  const cause = `the virtual IP is ${usable[0]?.ip}`;
  const lookup = isWrong ? buildFailedHop("name", `in ${origin.name}, ${hop.text}`, { cause }) : hop;
  return hops.toSpliced(body.hops.length, 0, lookup);
}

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
  if (hops.some(({ ok }) => !ok)) return [...hops];
  const host = createHostOrigin(context.kernel);
  const probes = (await Promise.all(services.map((service) => probeBackends(context, host, service)))).flat();
  const backendHops = await Promise.all(probes.map((each) => buildBackendHop(context, host, each, probes)));
  const tunnels = probes.flatMap(({ backend }) => buildEncryptionHops(context, origin, backend.ip));
  const all = [...hops, ...new Map(tunnels.map((hop) => [hop.text, hop])).values(), ...backendHops];
  if (all.some(({ ok }) => !ok)) return all;
  const connected = probes.filter(({ first }) => first?.result === "connected");
  const answers = await Promise.all(
    connected
      .filter(({ service, backend }) => requestsRoot && (isHttpPort(service.port) || isHttpPort(backend.port)))
      .slice(0, MAX_HTTP_PROBES)
      .map(({ backend: { ip, port } }) => probeHttp(host, `http://${formatEndpoint(ip, port)}/`, ip)),
  );
  all.push(...answers.map(withoutVerification));
  if (answers.some(({ ok }) => !ok)) return all;
  const served = new Set(
    [...connected, ...probes.filter(({ isRefused }) => isRefused)].map(({ service }) => service.family),
  );
  const serviceHops = await Promise.all(
    services
      .filter(({ family, protocol }) => served.has(family) || protocol === "udp")
      .map((service) => traceService(context, origin, service, services)),
  );
  const local = origin.isContainer
    ? []
    : connected
        .filter(({ backend }) => findNodeByAddress(context.nodes, backend.ip)?.self)
        .slice(0, MAX_INGRESS_PROBES);
  const ingress = await Promise.all(local.map(({ connection }) => traceIngress(context, connection)));
  return [...all, ...serviceHops.flat(), ...ingress.flat().map(withoutVerification)];
}

/** Only a connection to the virtual IP itself shows that the virtual IP works. */
function withoutVerification({ verified: _, ...hop }: Hop): Hop {
  return hop;
}

interface BackendProbe {
  readonly service: TracedService;
  readonly backend: Backend;
  readonly connection: Connection;
  /** Absent for UDP. */
  readonly first?: ProbeResult;
  /** Set if a network policy refused the probe. */
  readonly isRefused?: boolean;
}

function probeBackends(context: TraceContext, host: TraceOrigin, service: TracedService): Promise<BackendProbe[]> {
  const live = service.backends.filter(({ weight }) => weight > 0).slice(0, MAX_PROBED_BACKENDS);
  return Promise.all(
    live.map(async (backend): Promise<BackendProbe> => {
      const { ip, port, task, container } = backend;
      const connection = {
        hop: "backend",
        name: `backend ${formatEndpoint(ip, port)} (${task})`,
        ip: parseIp(ip),
        port,
        servers: container?.addresses,
        containerPort: container?.port,
      };
      if (service.protocol === "udp") return { service, backend, connection };
      const first = await connect(host, connection);
      const refusal =
        first.result === "connected" ? undefined : await context.findPolicyRefusal(host, ip, `tcp/${port}`);
      return { service, backend, connection, first, isRefused: refusal !== undefined };
    }),
  );
}

async function buildBackendHop(
  context: TraceContext,
  host: TraceOrigin,
  { backend, connection, first, isRefused }: BackendProbe,
  all: readonly BackendProbe[],
): Promise<Hop> {
  const pass = (text: string): Hop => ({ hop: "backend", ok: true, text: `${connection.name} ${text}` });
  if (first === undefined) return pass("uses UDP and cannot be probed");
  if (isRefused) return pass("cannot be probed, because network policy refuses connections from this node");
  // Dual-stack clients fall back to IPv4. The reverse does not hold, because most clients have no IPv6.
  const isServing = all.some((other) => other.backend.task === backend.task && other.first?.result === "connected");
  if (first.result !== "connected" && connection.ip.family === 6 && isServing)
    return pass("serves IPv4 only, so clients fall back to IPv4");
  if (isNoRoute(first.result)) return buildNoRouteHop(context, host, connection.ip, connection.name);
  return withoutVerification(await explainConnection(context, host, connection, first));
}

async function traceService(
  context: TraceContext,
  origin: TraceOrigin,
  service: TracedService,
  services: readonly TracedService[],
): Promise<Hop[]> {
  const { protocol, ip, port } = service;
  const name = `${protocol} ${formatEndpoint(ip, port)}`;
  // A container with one address family uses only that family of a dual-stack virtual IP.
  const families = listFamilies(origin);
  if (!families.includes(service.family) && services.some(({ family }) => families.includes(family)))
    return [{ hop: "route", ok: true, text: `${name} is skipped: ${origin.name} has no IPv${service.family} address` }];
  // A probe can succeed by chance if a policy refuses only some of the backends.
  const refusal = await context.findPolicyRefusal(origin, ip, `${protocol}/${port}`);
  if (refusal !== undefined) return [refusal];
  const findUnshared = (dialed?: Ip): Hop | undefined => {
    const [reason] = service.backends
      .filter(({ weight, shared }) => weight > 0 && shared !== true)
      .slice(0, MAX_PROBED_BACKENDS)
      .flatMap((backend) => diagnoseUnsharedBackend(context, origin, parseIp(backend.ip), dialed) ?? []);
    return reason && buildFailedHop("filter", name, reason);
  };
  // This check needs no probe, which could succeed by chance if only some backends are blocked.
  const unshared = findUnshared();
  if (unshared !== undefined) return [unshared];
  if (protocol === "udp") return [];
  const servers = service.backends
    .filter(({ weight }) => weight > 0)
    .flatMap((backend) => [backend.ip, ...(backend.container?.addresses ?? [])]);
  const connection = { hop: "backend", name, ip: parseIp(ip), port, servers };
  const first = await connect(origin, connection);
  const { result } = first;
  // A container on several networks can route the virtual IP through another network than the backend.
  const block =
    result === "connected"
      ? undefined
      : (diagnoseSocketDataplane(context, origin, service) ?? findUnshared(parseIp(ip)));
  if (block !== undefined) return [block];
  if (isNoRoute(result)) return [buildNoRouteHop(context, origin, connection.ip, name)];
  return [await explainConnection(context, origin, connection, first)];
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
