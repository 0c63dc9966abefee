import { formatIp } from "../../lib/address.ts";
import type { CaptureResult } from "../evidence/model.ts";
import type { TraceContext } from "./context.ts";
import { asWarning, type Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { attempt, type Connection, SINGLE_PACKET_MS, withSocket } from "./probe.ts";
import { buildFailedHop, describeOutcome, explainFailure } from "./reasons.ts";

// Finds failures that affect only some connections, such as random loss, a hash bucket or one of several backends.

export const MIN_ATTEMPTS = 20;
/** A single failure can be chance. */
const CONFIRMING_FAILURES = 2;
/** More attempts would exceed the events that a capture holds. */
const ATTEMPTS_PER_CAPTURE = 10;
const MAX_CAPTURES = 3;

interface Failure {
  readonly result: string;
  readonly sourcePort: number;
}

/** Makes many attempts from different source ports. Returns no hop if all succeed. `failed` is an earlier result. */
export async function traceRepeatedly(
  context: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
  { count = MIN_ATTEMPTS, failed }: { readonly count?: number; readonly failed?: string } = {},
): Promise<Hop | undefined> {
  const results = failed === undefined ? [] : [failed];
  let sent = results.length;
  while (results.length < CONFIRMING_FAILURES && sent < count * (results.length + 1)) {
    const failure = await attemptQuietly(origin, connection);
    if (failure !== undefined) results.push(failure.result);
    sent++;
  }
  const [result] = results;
  if (result === undefined) return undefined;
  const capture = await captureFailure(context, origin, connection);
  const { hop, name, protocol, ip, port, servers, containerPort, isVirtual } = connection;
  const attempts = `${results.length} of ${sent} ${protocol === "tcp" ? "connections" : "datagrams"}`;
  const symptom = `for ${attempts} from ${origin.name}, ${name} ${describeOutcome(result, protocol)}`;
  const address = (isVirtual ? undefined : servers?.[0]) ?? formatIp(ip);
  const refused = result === "ECONNREFUSED" ? { protocol, port: containerPort ?? port } : undefined;
  const reason = explainFailure(context, { address, refused, capture });
  const failedHop = { ...buildFailedHop(hop, symptom, reason, capture), result };
  return results.length < CONFIRMING_FAILURES && capture === undefined ? asWarning(failedHop) : failedHop;
}

/** Leaves the TCP handshake incomplete, so that the server's program sees no connection. */
function attemptQuietly(origin: TraceOrigin, connection: Connection): Promise<Failure | undefined> {
  return withSocket(origin, connection, async (socket) => {
    if (connection.protocol === "tcp") socket.withholdAck();
    const result = await attempt(socket, connection, SINGLE_PACKET_MS);
    return result === "connected" ? undefined : { result, sourcePort: socket.port };
  });
}

async function captureFailure(
  { capturer, missing }: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
): Promise<CaptureResult | undefined> {
  const { protocol, port, containerPort } = connection;
  const flow = { protocol, destinationPort: port, ...(containerPort && { serverPorts: [containerPort] }) };
  for (let round = 0; round < MAX_CAPTURES; round++) {
    const { outcome, capture } = await capturer.fromOrigin(origin, flow, connection, async () => {
      let failure: Failure | undefined;
      for (let count = 0; count < ATTEMPTS_PER_CAPTURE; count++) failure ??= await attemptQuietly(origin, connection);
      return failure;
    });
    if (capture === undefined) return undefined;
    // The capture can select the attempt of another client instead.
    if (outcome !== undefined && capture.evidence.flow.sourcePort === outcome.sourcePort) return capture;
  }
  missing.add(`no failed attempt to reach ${connection.name} was captured`);
  return undefined;
}
