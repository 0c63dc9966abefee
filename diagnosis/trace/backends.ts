import { findNodeByAddress } from "../../agent/http/nodes.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import type { ProbeResult } from "../../kernel/sockets/probe.ts";
import type { TracedService } from "../../l4lb/api/vip-trace.ts";
import { parseIp } from "../../lib/address.ts";
import { isHttpPort, probeHttp } from "./answer.ts";
import { explainConnection, traceIngress } from "./connect.ts";
import { type TraceContext, takeFirst } from "./context.ts";
import { allowFallback } from "./fallback.ts";
import type { Hop } from "./hop.ts";
import { createHostOrigin } from "./origin.ts";
import { describeRefused } from "./policy.ts";
import { type Connection, connect } from "./probe.ts";

// Probes the backends of a virtual IP directly from the host.

/** The maximum number of backends to probe per service. */
export const MAX_PROBED_BACKENDS = 50;
/** The maximum number of tasks that receive an HTTP request. */
const MAX_HTTP_PROBES = 8;
/** The maximum number of local backends that another node probes. */
const MAX_INGRESS_PROBES = 8;

export interface BackendProbe {
  readonly service: TracedService;
  readonly backend: TracedService["backends"][number];
  readonly connection: Connection;
  readonly first: ProbeResult;
  /** Set if a network policy refused the probe. */
  readonly refusal: Hop | undefined;
}

export function probeBackends(context: TraceContext, service: TracedService): Promise<BackendProbe[]> {
  const host = createHostOrigin(context.kernel);
  const protocol = service.protocol === "udp" ? "udp" : "tcp";
  const live = service.backends.filter(({ weight }) => weight > 0);
  return Promise.all(
    takeFirst(context, live, MAX_PROBED_BACKENDS, "backends were probed").map(async (backend) => {
      const { ip, port, task, workload = task, container } = backend;
      const connection: Connection = {
        hop: "backend",
        name: `backend ${formatEndpoint(ip, port)}${protocol === "udp" ? "/udp" : ""} (${workload})`,
        protocol,
        ip: parseIp(ip),
        port,
        servers: container?.addresses,
        containerPort: container?.port,
      };
      const first = await connect(host, connection);
      const refusal =
        first.result === "connected" ? undefined : await context.findPolicyRefusal(host, ip, `${protocol}/${port}`);
      return { service, backend, connection, first, refusal };
    }),
  );
}

/** Returns one hop for each probe, in order. */
export async function buildBackendHops(context: TraceContext, probes: readonly BackendProbe[]): Promise<Hop[]> {
  const hops = await Promise.all(probes.map((probe) => buildBackendHop(context, probe)));
  const servingIpv4 = new Set(
    probes.flatMap(({ service, backend }, index) => (service.family === 4 && hops[index]?.ok ? backend.task : [])),
  );
  // The reverse fallback does not hold, because most clients have no IPv6.
  return hops.map((hop, index) => {
    const probe = probes[index];
    return probe?.service.family === 6 && servingIpv4.has(probe.backend.task) ? allowFallback(hop, true) : hop;
  });
}

async function buildBackendHop(context: TraceContext, { connection, first, refusal }: BackendProbe): Promise<Hop> {
  if (refusal !== undefined) {
    const text = `${connection.name} cannot be probed, because ${describeRefused(refusal, "connections from this node")}`;
    return { hop: "backend", ok: true, text };
  }
  // These results are usual, so they must not use up the captures for failures.
  const isUsual = connection.protocol === "udp" || (connection.ip.family === 6 && first.result === "ECONNREFUSED");
  const probed = { ...connection, isOptional: isUsual };
  return withoutVerification(await explainConnection(context, createHostOrigin(context.kernel), probed, first));
}

/** Requests `/` from each HTTP task. */
export async function requestRoots(context: TraceContext, probes: readonly BackendProbe[]): Promise<Hop[]> {
  const host = createHostOrigin(context.kernel);
  const http = listConnected(probes).filter(({ service, backend }) => [service.port, backend.port].some(isHttpPort));
  const byTask = Map.groupBy(http, ({ backend }) => `${backend.task} ${backend.port}`);
  const backends = [...byTask.values()].flatMap(([first]) => first?.backend ?? []);
  const answers = takeFirst(context, backends, MAX_HTTP_PROBES, "backends received an HTTP request").map(
    ({ ip, port }) => probeHttp(context, host, `http://${formatEndpoint(ip, port)}/`, ip),
  );
  return (await Promise.all(answers)).map(withoutVerification);
}

/** Connects to this node's backends from another node. */
export async function traceLocalBackends(context: TraceContext, probes: readonly BackendProbe[]): Promise<Hop[]> {
  const local = probes.filter(
    ({ backend, first, service }) =>
      (first.result === "connected" || service.protocol === "udp") &&
      findNodeByAddress(context.nodes, backend.ip)?.self,
  );
  const selected = takeFirst(context, local, MAX_INGRESS_PROBES, "local backends were tested from another node");
  const hops = await Promise.all(selected.map(({ connection }) => traceIngress(context, connection)));
  return hops.flat().map(withoutVerification);
}

function listConnected(probes: readonly BackendProbe[]): BackendProbe[] {
  return probes.filter(({ connection, first }) => connection.protocol === "tcp" && first.result === "connected");
}

/** Only a connection to the virtual IP itself shows that the virtual IP works. */
export function withoutVerification({ verified: _, ...hop }: Hop): Hop {
  return hop;
}
