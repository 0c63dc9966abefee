import type { TracedService, VipTraceBody } from "../../api/vip-trace.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { isNoRoute, type ProbeResult, probe } from "../../l4lb/probe.ts";
import { type Ip, parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import type { App } from "../app.ts";
import type { ApiOptions } from "../commands/api-option.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import { fetchTraceContext } from "./any.ts";
import { diagnoseClosedNetwork, diagnoseUnsharedBackend } from "./closed.ts";
import { buildEncryptionHops } from "./encryption.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { explainFailure, type TraceContext } from "./reasons.ts";

/** The connection timeout per backend. */
const PROBE_MS = 2000;
/** The maximum number of backends to probe per service. */
const MAX_PROBED_BACKENDS = 50;
/** The maximum number of backends that receive an HTTP request. */
const MAX_HTTP_PROBES = 4;

type Backend = TracedService["backends"][number];

/** Extends the agent's trace, which ends at the kernel, by probing each backend and then the virtual IP itself. */
export async function traceVipBackends(
  app: App,
  options: ApiOptions,
  origin: TraceOrigin,
  body: VipTraceBody,
): Promise<Hop[]> {
  const { hops, services } = body;
  if (hops.some(({ ok }) => !ok)) return [...hops];
  const context = await fetchTraceContext(app, options);
  const probes = (await Promise.all(services.map((service) => probeBackends(context, service)))).flat();
  const results = tolerateIpv4Only(probes);
  const tunnels = probes.flatMap(({ backend }) => buildEncryptionHops(context, origin, backend.ip));
  const all = [...hops, ...new Map(tunnels.map((hop) => [hop.text, hop])).values(), ...results.map(({ hop }) => hop)];
  if (all.some(({ ok }) => !ok)) return all;
  const httpBackends = services.flatMap(({ protocol, port, backends }) =>
    protocol === "tcp" ? backends.filter((backend) => isHttpPort(port) || isHttpPort(backend.port)) : [],
  );
  const connectedBackends = results.filter(({ isConnected }) => isConnected).map(({ backend }) => backend);
  const httpTargets = httpBackends.filter((backend) => connectedBackends.includes(backend)).slice(0, MAX_HTTP_PROBES);
  const host: TraceOrigin = { name: "this node", kernel: app.kernel, close: () => {} };
  const answers = await Promise.all(
    httpTargets.map(({ ip, port }) => probeHttp(host, `http://${formatEndpoint(ip, port)}/`, undefined)),
  );
  if (answers.some(({ ok }) => !ok)) return [...all, ...answers];
  const served = new Set(
    results.flatMap(({ isConnected, isRefused, family }) => (isConnected || isRefused ? family : [])),
  );
  // A container with one address family uses only that family of a dual-stack virtual IP.
  const hasFamily = ({ family }: TracedService): boolean =>
    origin.kernel === app.kernel ||
    origin.kernel.addresses().some(({ scope, address }) => scope === "global" && address.ip.family === family);
  const traceService = async (service: TracedService): Promise<Hop[]> => {
    if (!hasFamily(service) && services.some(hasFamily)) {
      const name = `${service.protocol} ${formatEndpoint(service.ip, service.port)}`;
      return [
        { hop: "route", ok: true, text: `${name} is skipped: ${origin.name} has no IPv${service.family} address` },
      ];
    }
    // A probe can succeed by chance if a policy refuses only some of the backends.
    const refusal = await context.findPolicyRefusal(origin, service.ip, `${service.protocol}/${service.port}`);
    return refusal === undefined ? probeService(context, origin, service) : [refusal];
  };
  const serviceHops = await Promise.all(
    services.filter(({ family, protocol }) => served.has(family) || protocol === "udp").map(traceService),
  );
  return [...all, ...answers, ...serviceHops.flat()];
}

interface BackendProbe {
  readonly backend: Backend;
  readonly family: number;
  readonly isConnected: boolean;
  /** Set if a network policy refused the probe. */
  readonly isRefused?: boolean;
  readonly hop: Hop;
}

async function probeBackends(
  context: TraceContext,
  { protocol, family, backends }: TracedService,
): Promise<BackendProbe[]> {
  const live = backends.filter(({ weight }) => weight > 0).slice(0, MAX_PROBED_BACKENDS);
  return Promise.all(
    live.map(async (backend): Promise<BackendProbe> => {
      const { ip, port, task } = backend;
      const name = `backend ${formatEndpoint(ip, port)} (${task})`;
      const result = (hop: Hop, isConnected: boolean): BackendProbe => ({ backend, family, isConnected, hop });
      if (protocol === "udp")
        return result({ hop: "backend", ok: true, text: `${name} uses UDP and cannot be probed` }, false);
      const probed = await probe({ kernel: context.kernel, clock: systemClock }, parseIp(ip), port, PROBE_MS);
      if (probed.result === "connected")
        return result({ hop: "backend", ok: true, text: `${name} ${describeProbe(probed, "this node")}` }, true);
      if ((await context.findPolicyRefusal(undefined, ip, `tcp/${port}`)) !== undefined) {
        const text = `${name} cannot be probed, because network policy refuses connections from this node`;
        return { ...result({ hop: "backend", ok: true, text }, false), isRefused: true };
      }
      const reason = explainFailure(context, ip, port);
      const hop = isNoRoute(probed.result) ? "route" : "backend";
      const text = reason === undefined ? `${name} ${describeProbe(probed, "this node")}` : `${name}: ${reason.cause}`;
      return result({ hop, ok: false, text, ...(reason && { remedy: reason.remedy }) }, false);
    }),
  );
}

/**
 * Marks a failed IPv6 probe as successful if the same task accepts IPv4 connections, because dual-stack clients fall
 * back to IPv4. A failed IPv4 probe remains a failure, because most clients have no IPv6.
 */
function tolerateIpv4Only(probes: readonly BackendProbe[]): BackendProbe[] {
  const serving = new Set(probes.flatMap(({ isConnected, backend }) => (isConnected ? backend.task : [])));
  return probes.map((each) => {
    const { hop, backend, family } = each;
    if (hop.ok || family === 4 || !serving.has(backend.task)) return each;
    const text = `backend ${formatEndpoint(backend.ip, backend.port)} (${backend.task}) serves IPv4 only, so clients fall back to IPv4`;
    return { ...each, hop: { hop: "backend", ok: true, text } };
  });
}

/** Describes a probe result as a phrase that follows the target's name. */
function describeProbe({ result, milliseconds }: ProbeResult, from: string): string {
  switch (result) {
    case "connected":
      return `accepted a connection from ${from} in ${milliseconds.toFixed(1)} ms`;
    case "ECONNREFUSED":
      return "refuses connections: the host is reachable, but nothing listens on that port";
    case "EHOSTUNREACH":
      return "is unreachable: no host on its network has that address";
    case "no answer":
      return "does not respond: the host is down, or a firewall drops the traffic";
    case "ENETUNREACH":
      return "is unreachable: this node has no route to it";
    default:
      return `is unreachable: ${result}`;
  }
}

async function probeService(context: TraceContext, origin: TraceOrigin, service: TracedService): Promise<Hop[]> {
  const { protocol, ip, port } = service;
  const name = `${protocol} ${formatEndpoint(ip, port)}`;
  const findUnshared = (dialed?: Ip): Hop | undefined => {
    const [reason] = service.backends
      .filter(({ weight, shared }) => weight > 0 && shared !== true)
      .slice(0, MAX_PROBED_BACKENDS)
      .flatMap((backend) => diagnoseUnsharedBackend(context, origin, parseIp(backend.ip), dialed) ?? []);
    return reason && { hop: "filter", ok: false, text: `${name}: ${reason.cause}`, remedy: reason.remedy };
  };
  // This check needs no probe, which could succeed by chance if only some backends are blocked.
  const unshared = findUnshared();
  if (unshared !== undefined) return [unshared];
  if (protocol === "udp") return [];
  const probed = await probe({ kernel: origin.kernel, clock: systemClock }, parseIp(ip), port, PROBE_MS);
  const { result } = probed;
  // A container on several networks can route the virtual IP through another network than the backend.
  const block =
    result === "connected"
      ? undefined
      : (diagnoseSocketDataplane(context, origin, service) ?? findUnshared(parseIp(ip)));
  if (block !== undefined) return [block];
  if (isNoRoute(result))
    return [{ hop: "route", ok: false, text: `${origin.name} has no route to ${name}: add a default route` }];
  if (result === "connected")
    return [{ hop: "backend", ok: true, text: `${name} ${describeProbe(probed, origin.name)}` }];
  const outcome = result === "no answer" ? result : `refused with ${result}`;
  const text = `${name}, probed from ${origin.name}: ${outcome}, although this node can reach the backends`;
  return [{ hop: "backend", ok: false, text }];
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
