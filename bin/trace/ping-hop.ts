import { randomInt } from "node:crypto";
import { ClientSocket } from "../../kernel/client-socket.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { isHttpPort } from "./answer.ts";
import { type Connection, connect } from "./connect.ts";
import type { TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { type PingResult, pingAll, pingOnce, SMALL_PING_BYTES } from "./ping.ts";
import { buildFailedHop, explainFailure } from "./reasons.ts";

/** The tolerated fraction of lost probes. */
const MAX_LOSS = 0.1;
const CONFIRMING_CONNECTIONS = 20;
/** Shorter than the first retransmission timeout, so that a lost packet fails the attempt. */
const LOSSLESS_CONNECT_MS = 900;
const RESPONSE_MS = 2000;

export interface PingTarget {
  readonly ip: Ip;
  /** The size of a full-size packet. */
  readonly mtu: number;
  /** The TCP destinations at this address that accepted a connection. */
  readonly reached: readonly Connection[];
  /** True if the trace has no TCP port, so that only pings can show the state of the path. */
  readonly isOnlyProbe: boolean;
}

/** Pings with small and full-size packets. Firewalls often limit pings, so TCP must confirm a loss where it can. */
export async function tracePings(context: TraceContext, origin: TraceOrigin, target: PingTarget): Promise<Hop[]> {
  try {
    return [await interpret(context, origin, target, await pingAll(origin.kernel, target.ip, target.mtu))];
  } catch (error) {
    if (!(error instanceof NetError && error.code === "permission")) throw error;
    context.missing.add("packet loss and the path MTU were not tested, because only root can send the pings");
    return [];
  }
}

async function interpret(context: TraceContext, origin: TraceOrigin, target: PingTarget, pinged: PingResult) {
  const { ip, reached, isOnlyProbe } = target;
  const { sent, answered, full, delayMs = 0 } = pinged;
  const address = formatIp(ip);
  const pass = (text: string): Hop => ({ hop: "ping", ok: true, text });
  const fail = (symptom: string, bytes = SMALL_PING_BYTES) => explainLoss(context, origin, ip, { symptom, bytes });
  const [connection] = reached;
  const refusal = answered === 0 ? await context.findPolicyRefusal(origin, address, "icmp") : undefined;
  if (refusal !== undefined) return isOnlyProbe ? refusal : pass(`network policy refuses pings to ${address}`);
  if (answered === 0 && connection !== undefined)
    return pass(`${address} does not answer pings but accepts connections`);
  if (answered < sent * (1 - MAX_LOSS)) {
    const symptom =
      answered === 0
        ? `${address} answered none of ${sent} pings`
        : `${sent - answered} of ${sent} pings to ${address} were lost`;
    if (connection !== undefined && (await isLossless(origin, connection)))
      return pass(`${symptom}, but TCP connections show no loss`);
    // The failed connection already has the evidence.
    return connection !== undefined || isOnlyProbe ? fail(symptom) : buildFailedHop("ping", symptom, undefined);
  }
  if (full.answered === 0) {
    const symptom = `pings of ${full.bytes} bytes are lost`;
    const http = reached.find(({ port }) => isHttpPort(port));
    if (http !== undefined && (await answersLargeRequest(origin, http, full.bytes)))
      return pass(`${symptom}, but a larger TCP request passes`);
    return fail(`${symptom}, but small pings succeed`, full.bytes);
  }
  const text = `${answered} of ${sent} answered in ${delayMs.toFixed(1)} ms; packets of ${full.bytes} bytes pass`;
  return { ...pass(text), verified: true as const };
}

async function explainLoss(
  context: TraceContext,
  origin: TraceOrigin,
  ip: Ip,
  { symptom, bytes }: { readonly symptom: string; readonly bytes: number },
): Promise<Hop> {
  const identifier = randomInt(1, 65_536);
  const flow = { protocol: "icmp", sourcePort: identifier } as const;
  const send = () => pingOnce(origin.kernel, ip, identifier, bytes);
  const captured = await context.capturer.fromOrigin(origin, flow, { ip }, send);
  // With partial loss, the captured ping can succeed. Its evidence then explains nothing.
  const capture = captured.capture?.explanation.kind === "answered" ? undefined : captured.capture;
  return buildFailedHop("ping", symptom, explainFailure(context, { address: formatIp(ip), capture }), capture);
}

async function isLossless(origin: TraceOrigin, connection: Connection): Promise<boolean> {
  let lost = 0;
  for (let count = 0; count < CONFIRMING_CONNECTIONS; count++) {
    if ((await connect(origin, connection, LOSSLESS_CONNECT_MS)).result !== "connected") lost++;
    if (lost >= CONFIRMING_CONNECTIONS * MAX_LOSS) return false;
    // The pause lets a server with a short accept queue keep up.
    await Bun.sleep(20);
  }
  return true;
}

async function answersLargeRequest(origin: TraceOrigin, { ip, port }: Connection, bytes: number): Promise<boolean> {
  const socket = origin.kernel.enter(() => ClientSocket.open("tcp", ip.family));
  try {
    if ((await socket.connect(ip, port, RESPONSE_MS)) !== "connected") return false;
    socket.send(Buffer.from(`HEAD / HTTP/1.0\r\nX-Padding: ${"x".repeat(bytes)}\r\n\r\n`));
    const response = await socket.receive(RESPONSE_MS);
    return typeof response !== "string" && response.length > 0;
  } finally {
    socket.close();
  }
}
