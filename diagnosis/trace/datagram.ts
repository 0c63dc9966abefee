import { findNodeByAddress } from "../../agent/http/nodes.ts";
import type { SeenEvent } from "../../kernel/trace/events.ts";
import { formatIp } from "../../lib/address.ts";
import { isConclusive } from "../canary/report.ts";
import { isDelivery } from "../evidence/case.ts";
import type { CaptureResult } from "../evidence/model.ts";
import { type Located, locateEvents, ofType } from "../evidence/route.ts";
import { describePlace } from "../evidence/wording.ts";
import type { TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";
import type { Connection } from "./probe.ts";

/**
 * Judges a datagram that got neither an answer nor an error. Many programs ignore the probe, so only the capture can
 * show a fault. Returns undefined if it does.
 */
export function judgeSilence(
  context: TraceContext,
  connection: Connection,
  from: string,
  capture: CaptureResult | undefined,
): Hop | undefined {
  const { hop, name } = connection;
  const { missing } = context;
  const explanation = capture?.explanation;
  if (explanation?.kind === "answered")
    return { hop, ok: true, text: `${name} answered a datagram from ${from}`, verified: true, ...capture };
  if (isConclusive(capture?.explanation) || explanation?.direction === "reply") return undefined;
  const last = capture && findLastRequest(capture);
  if (last !== undefined && reachesSocket(last, connection)) {
    missing.add(`${name} did not answer the probe, so the return path was not tested`);
    const text = `a datagram from ${from} to ${name} was delivered ${describePlace(last)}`;
    return { hop, ok: true, text, verified: true, ...capture };
  }
  if (capture !== undefined && last !== undefined && wasExpected(context, connection, capture, last)) return undefined;
  missing.add(`${name} did not answer the probe, and no capture shows whether the probe arrived`);
  const text = `${name} neither answered nor refused a datagram from ${from}`;
  return { hop, ok: true, text: explanation === undefined ? text : `${text}: ${explanation.cause}`, ...capture };
}

/** Returns the last sighting of the request outside a tunnel. */
export function findLastRequest({ evidence }: CaptureResult): Located<SeenEvent> | undefined {
  return ofType(locateEvents(evidence), "seen").findLast(
    ({ event: { packet } }) => packet.direction === "request" && !packet.isTunnel,
  );
}

/** IPVS takes packets for a virtual IP at the input hook, which is no delivery. */
function reachesSocket({ event }: Located<SeenEvent>, { ip, isVirtual }: Connection): boolean {
  return isDelivery(event) && !(isVirtual && event.packet.destination === formatIp(ip));
}

/** Returns true if the capture would have seen the delivery, so that its absence proves a loss. */
function wasExpected(
  { nodes }: TraceContext,
  { ip, isVirtual }: Connection,
  { evidence }: CaptureResult,
  { event: { packet } }: Located<SeenEvent>,
): boolean {
  const { destination } = packet;
  // A node cannot recognize a packet whose source port SNAT has changed.
  if (packet.sourcePort !== evidence.flow.sourcePort) return false;
  if (evidence.nodes.some(({ namespaces }) => namespaces.some(({ isTruncated }) => isTruncated))) return false;
  const owner = findNodeByAddress(nodes, destination);
  const { namespaces = [] } = evidence.nodes.find(({ node }) => node === owner?.hostname) ?? {};
  const place = owner?.addresses.includes(destination) ? undefined : destination;
  const hasLeftUntranslated = isVirtual === true && destination === formatIp(ip);
  return hasLeftUntranslated || namespaces.some(({ container, isTraced }) => isTraced && container?.name === place);
}
