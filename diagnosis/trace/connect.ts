import { randomInt } from "node:crypto";
import { findNodeByAddress } from "../../agent/http/nodes.ts";
import { NO_ANSWER } from "../../kernel/sockets/client.ts";
import type { ProbeResult } from "../../kernel/sockets/probe.ts";
import { formatIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { PROBE_PORTS } from "../../lib/net/probe-ports.ts";
import { MAX_SERVERS } from "../evidence/model.ts";
import { type Captured, describeAgentError } from "./capture.ts";
import type { TraceContext } from "./context.ts";
import { judgeSilence } from "./datagram.ts";
import { asWarning, type Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { describeRefused } from "./policy.ts";
import { type Connection, captureAttempt } from "./probe.ts";
import { buildFailedHop, describeOutcome, explainFailure, isPathFault } from "./reasons.ts";
import { traceRepeatedly } from "./repeat.ts";
import { buildNoRouteHop, findRoute } from "./route.ts";
import { compareSourcePorts } from "./source-ports.ts";

/** The number of nodes to try, because a node can be unreachable. */
const MAX_PROBING_NODES = 3;

/** Builds the hop for a first attempt. Repeats a failed attempt in a capture to find the cause. */
export async function explainConnection(
  context: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
  first: ProbeResult,
): Promise<Hop> {
  const { ip, name } = connection;
  // The error alone proves nothing, because a router's ICMP message causes the same one.
  if (first.result !== "connected" && findRoute(origin, ip) === undefined && !isTranslatedAtConnect(connection, first))
    return buildNoRouteHop(context, origin, ip, name);
  const hop = await buildHop(context, connection, {
    name: origin.name,
    first,
    repeat: (target) => captureAttempt(context, origin, target),
    measureLoss: (failed) => traceRepeatedly(context, origin, connection, { failed }),
  });
  if (hop.result !== NO_ANSWER || isPathFault(hop.explanation)) return hop;
  const filter = await compareSourcePorts(context, origin, connection);
  return filter === undefined ? hop : { ...hop, text: `${hop.text}; ${filter.cause}`, remedy: filter.remedy };
}

/** The socket data plane needs no route to a virtual IP. */
function isTranslatedAtConnect({ isVirtual }: Connection, { result }: ProbeResult): boolean {
  return isVirtual === true && (result === NO_ANSWER || result === "ECONNREFUSED");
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
  if (connection.protocol === "udp") {
    if (nodes.length > 1) missing.add(`${connection.name} was not tested from another node; run the trace there too`);
    return [];
  }
  const peers = nodes.filter(({ self, status }) => self !== true && status === "alive").slice(0, MAX_PROBING_NODES);
  const server = servers?.[0] ?? address;
  let obstacle = nodes.length > 1 ? "no other node is reachable" : undefined;
  // In a cluster of one node, only a host port has clients on other hosts.
  if (nodes.length === 1 && containerPort !== undefined) obstacle = "the cluster has no other node";
  for (const peer of peers) {
    const refusal = await context.findPolicyRefusal(peer.id, server, `tcp/${containerPort ?? port}`);
    if (refusal !== undefined) {
      obstacle = describeRefused(refusal, `connections from ${peer.hostname}`);
      continue;
    }
    const send = async (sourcePort?: number) =>
      (await context.query("/v1/probes", { node: peer.id, address, port, sourcePort })) as ProbeResult;
    const repeat = (target: Connection) => {
      const sourcePort = randomInt(PROBE_PORTS.trace.min, PROBE_PORTS.trace.max + 1);
      const flow = { protocol: "tcp", sourcePort } as const;
      return capturer.run(flow, target, async () => (await send(sourcePort)).result, peer.id);
    };
    try {
      const client = { name: peer.hostname, first: await send(), repeat };
      return [await buildHop(context, { ...connection, hop: "ingress" }, client)];
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      obstacle = describeAgentError(error);
    }
  }
  if (obstacle !== undefined) missing.add(`${connection.name} was not tested from another node: ${obstacle}`);
  return [];
}

interface Client {
  readonly name: string;
  readonly first: ProbeResult;
  /** Makes another attempt in a capture. */
  repeat(target: Connection): Promise<Captured<string>>;
  /** Makes many attempts after one has failed with this result. */
  measureLoss?(failed: string): Promise<Hop | undefined>;
}

async function buildHop(context: TraceContext, connection: Connection, client: Client): Promise<Hop> {
  const { hop, name, protocol, containerPort } = connection;
  const { result, milliseconds } = client.first;
  if (result !== "connected") return explainRepeated(context, connection, client, await client.repeat(connection));
  const action = protocol === "tcp" ? "accepted a connection" : "answered a datagram";
  const text = `${name} ${action} from ${client.name} in ${milliseconds.toFixed(1)} ms`;
  if (!canCheckServer(connection)) return { hop, ok: true, text, verified: true };
  // A DNAT rule of another program can lead to a different server that also answers.
  const repeated = await client.repeat({ ...connection, isOptional: containerPort === undefined });
  const { outcome, capture } = repeated;
  if (outcome !== "connected") return explainRepeated(context, connection, client, repeated);
  if (capture?.explanation.kind !== "diverted") return { hop, ok: true, text, verified: true };
  const symptom = `${name}, probed from ${client.name}, leads to the wrong destination`;
  return buildFailedHop(hop, symptom, capture.explanation, capture);
}

/** A capture must know all legitimate servers. A virtual IP can have too many backends to capture each. */
function canCheckServer({ hop, servers, isVirtual }: Connection): boolean {
  return servers !== undefined && servers.length <= MAX_SERVERS && (isVirtual === true || hop !== "backend");
}

/** At least one of the first attempt and the captured attempt has failed. */
async function explainRepeated(
  context: TraceContext,
  connection: Connection,
  client: Client,
  { outcome, capture }: Captured<string>,
): Promise<Hop> {
  const { hop, name, protocol, ip, port, servers, containerPort, isVirtual } = connection;
  const first = client.first.result;
  // The kernel limits the rate of ICMP errors, so only the first datagram may have got one.
  const result = outcome === "connected" || (outcome === NO_ANSWER && first !== "connected") ? first : outcome;
  const symptom = `${hop === "ingress" ? `from ${client.name}, ` : ""}${name} ${describeOutcome(result, protocol)}`;
  if (outcome === "connected") {
    const cause = "a second attempt succeeded";
    return (await client.measureLoss?.(result)) ?? asWarning(buildFailedHop(hop, symptom, { cause }));
  }
  const silence = protocol === "udp" && result === NO_ANSWER && judgeSilence(context, connection, client.name, capture);
  if (silence) return silence;
  const reason = explainFailure(context, {
    address: (servers?.length === 1 || !isVirtual ? servers?.[0] : undefined) ?? formatIp(ip),
    refused: !isVirtual && result === "ECONNREFUSED" ? { protocol, port: containerPort ?? port } : undefined,
    capture,
  });
  const text = first === "connected" ? `${symptom}, although an earlier attempt succeeded` : symptom;
  return { ...buildFailedHop(hop, text, reason, capture), result };
}
