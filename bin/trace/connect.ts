import { randomInt } from "node:crypto";
import { findNodeByAddress, type NodeEntry } from "../../api/nodes.ts";
import type { PeerProbeBody } from "../../api/peer-probe.ts";
import { type ProbeResult, probe } from "../../l4lb/probe.ts";
import { formatIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { PROBE_PORTS } from "../../lib/probe-ports.ts";
import { type Captured, type CaptureTarget, describeAgentError } from "./capture.ts";
import type { TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { buildFailedHop, describeOutcome, explainFailure } from "./reasons.ts";

const CONNECT_MS = 2000;
/** A captured probe needs only its first packet, which the kernel would repeat after one second. */
const CAPTURED_CONNECT_MS = 900;
/** The number of nodes to try, because a node can be unreachable or run an older release. */
const MAX_PROBING_NODES = 3;

/** A TCP destination. */
export interface Connection extends CaptureTarget {
  /** The name of the resulting hop. */
  readonly hop: string;
  /** The destination's name in messages. */
  readonly name: string;
  readonly port: number;
  /** Set for a published host port. `servers` then lists the container's addresses. */
  readonly containerPort?: number | undefined;
}

export function connect(origin: TraceOrigin, { ip, port }: Connection, limitMs = CONNECT_MS): Promise<ProbeResult> {
  return probe({ kernel: origin.kernel, clock: systemClock }, ip, port, limitMs);
}

/** Builds the hop for a connection attempt. Repeats a failed attempt in a capture to find the cause. */
export async function explainConnection(
  context: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
  first: ProbeResult,
): Promise<Hop> {
  const repeat = () =>
    context.capturer.fromSocket(origin, "tcp", connection, (socket) =>
      socket.connect(connection.ip, connection.port, CAPTURED_CONNECT_MS),
    );
  return buildHop(context, connection, { name: origin.name, first, repeat });
}

/**
 * Connects to a destination on this node from another node, because a local connection skips the prerouting and forward
 * hooks. Returns no hop for other destinations, or if no node can connect.
 */
export async function traceIngress(context: TraceContext, connection: Connection): Promise<Hop[]> {
  const { nodes, missing, capturer } = context;
  const { ip, port, servers, containerPort } = connection;
  const address = formatIp(ip);
  if (findNodeByAddress(nodes, address)?.self !== true) return [];
  const peers = nodes.filter(({ self, status }) => self !== true && status === "alive").slice(0, MAX_PROBING_NODES);
  const server = servers?.[0] ?? address;
  let obstacle = nodes.length > 1 ? "no other node is reachable" : undefined;
  // In a cluster of one node, only a host port has clients on other hosts.
  if (nodes.length === 1 && containerPort !== undefined) obstacle = "the cluster has no other node";
  for (const peer of peers) {
    if ((await context.findPolicyRefusal(peer.id, server, `tcp/${containerPort ?? port}`)) !== undefined) {
      obstacle = `network policy refuses connections from ${peer.hostname}`;
      continue;
    }
    const send = async (sourcePort?: number) =>
      (await context.query("/v1/probes", { node: peer.id, address, port, sourcePort })) as PeerProbeBody;
    const repeat = () => {
      const sourcePort = randomInt(PROBE_PORTS.trace.min, PROBE_PORTS.trace.max + 1);
      const flow = { protocol: "tcp", sourcePort } as const;
      return capturer.run(flow, connection, async () => (await send(sourcePort)).result, peer.id);
    };
    try {
      const client = { name: peer.hostname, first: await send(), repeat };
      return [await buildHop(context, { ...connection, hop: "ingress" }, client)];
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      obstacle = describePeerError(peer, error);
    }
  }
  if (obstacle !== undefined) missing.add(`${connection.name} was not tested from another node: ${obstacle}`);
  return [];
}

function describePeerError({ hostname }: NodeEntry, error: NetError): string {
  return error.code === "unsupported" ? `${hostname} or this node runs an older release` : describeAgentError(error);
}

interface Client {
  readonly name: string;
  readonly first: ProbeResult;
  repeat(): Promise<Captured<string>>;
}

async function buildHop(context: TraceContext, connection: Connection, client: Client): Promise<Hop> {
  const { hop, name, ip, port, servers, containerPort } = connection;
  const { result, milliseconds } = client.first;
  const accepted = `${name} accepted a connection from ${client.name} in ${milliseconds.toFixed(1)} ms`;
  // A host port needs a capture even if it answers, because a stale DNAT rule can lead to another container.
  // A virtual IP can have too many backends for that.
  if (result === "connected" && (containerPort === undefined || hop === "backend"))
    return { hop, ok: true, text: accepted, verified: true };
  const { outcome, capture } = await client.repeat();
  if (outcome === "connected" && result === "connected") {
    if (capture?.explanation.kind !== "diverted") return { hop, ok: true, text: accepted, verified: true, ...capture };
    const symptom = `${name}, probed from ${client.name}, leads to the wrong destination`;
    return buildFailedHop(hop, symptom, capture.explanation, capture);
  }
  const symptom = `${name} ${describeOutcome(result === "connected" ? outcome : result)}`;
  if (outcome === "connected")
    return buildFailedHop(hop, symptom, { cause: `a second connection from ${client.name} succeeded` }, capture);
  const isDirect = servers === undefined || containerPort !== undefined;
  const reason = explainFailure(context, {
    address: (servers?.length === 1 || isDirect ? servers?.[0] : undefined) ?? formatIp(ip),
    refusedPort: isDirect && outcome === "ECONNREFUSED" ? (containerPort ?? port) : undefined,
    capture,
  });
  return buildFailedHop(hop, hop === "ingress" ? `from ${client.name}, ${symptom}` : symptom, reason, capture);
}
