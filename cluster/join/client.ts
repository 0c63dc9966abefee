import { Connection } from "../../gossip/connection.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { ClusterKey } from "../../gossip/key.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../gossip/stream-seal.ts";
import { RPC_MAGIC } from "../../gossip/transport.ts";
import { type ErrorCode, NetError } from "../../lib/error.ts";
import { KeyAgreement } from "./agreement.ts";
import {
  type JoinRequest,
  type JoinResponse,
  parseJoinEnvelope,
  parseJoinResponse,
  REASONS,
  type RejectionReason,
  rejectionError,
} from "./protocol.ts";

export interface JoinClientOptions {
  /** The member to contact, such as `10.0.0.1:62501`. */
  readonly endpoint: string;
  /** The key derived from the join token. */
  readonly key: ClusterKey;
  readonly request: Omit<JoinRequest, "key">;
  readonly randomBytes: (count: number) => Uint8Array;
  readonly limitMs: number;
}

/**
 * Requests the cluster secret and settings from a member. Throws a NetError with a suggested fix if the request fails.
 */
export async function requestJoin({
  endpoint,
  key,
  request,
  randomBytes,
  limitMs,
}: JoinClientOptions): Promise<JoinResponse> {
  const agreement = new KeyAgreement();
  const seal = new StreamSeal("initiator", { primary: key, others: [] }, randomBytes(STREAM_NONCE_BYTES));
  const connection = new Connection(endpoint, "initiator", seal);
  connection.send(Buffer.from(JSON.stringify({ ...request, key: agreement.publicKey })));
  const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
  const timer = setTimeout(() => reject(notANodeError(endpoint, "the join handshake timed out")), limitMs);
  const { host: hostname, port } = parseEndpoint(endpoint);
  let initialBytes: Uint8Array | undefined = new Uint8Array(0);
  const receive = (bytes: Uint8Array): void => {
    initialBytes = initialBytes && Buffer.concat([initialBytes, bytes]);
    if (initialBytes !== undefined && initialBytes.length <= RPC_MAGIC.length) return;
    const reason = initialBytes && parseRejection(initialBytes);
    if (reason !== undefined) throw rejectionError(endpoint, reason);
    const [answer] = connection.receive(initialBytes ?? bytes);
    initialBytes = undefined;
    if (answer !== undefined) resolve(answer);
  };
  const connecting = Bun.connect({
    hostname,
    port,
    socket: {
      open(opened) {
        opened.write(Buffer.concat([RPC_MAGIC, key.fingerprint]));
        connection.open(opened);
      },
      data(_socket, bytes) {
        try {
          receive(new Uint8Array(bytes));
        } catch (error) {
          // Low-level stream errors would not help the user here.
          const hasRemedy = error instanceof NetError && error.remedy !== undefined;
          reject(hasRemedy ? error : notANodeError(endpoint, "unexpected response to the join handshake"));
        }
      },
      drain: () => connection.drain(),
      close: () => reject(notANodeError(endpoint, "the connection was closed without a response")),
      error: (_socket, cause) => reject(notANodeError(endpoint, cause.message)),
    },
  });
  // The time limit must also cover connecting, and a busy member can reset the connection before it opens.
  connecting.catch((cause: unknown) => reject(connectError(endpoint, cause)));
  try {
    const answer = parseJoinEnvelope(await promise);
    if ("refusal" in answer) {
      const code = REFUSAL_CODES.find((known) => known === answer.refusal.code) ?? "conflict";
      const { said: reason, remedy } = answer.refusal;
      throw new NetError(code, { tried: `join through ${endpoint}`, reason, remedy });
    }
    return parseJoinResponse(agreement.open(answer.sealed, answer.key));
  } finally {
    clearTimeout(timer);
    connecting.then((socket) => socket.end()).catch(() => {});
  }
}

/** Returns the rejection reason, or undefined if the bytes are not a rejection. */
function parseRejection(bytes: Uint8Array): RejectionReason | undefined {
  const isRefusal = RPC_MAGIC.every((byte, index) => byte === bytes[index]);
  return isRefusal ? (REASONS[bytes[RPC_MAGIC.length] ?? 0] ?? "unknown") : undefined;
}

/** The error codes that callers distinguish. */
const REFUSAL_CODES: readonly ErrorCode[] = ["unavailable", "permission"];

function connectError(endpoint: string, cause: unknown): NetError {
  return new NetError("unavailable", {
    tried: `join through ${endpoint}`,
    reason: `the connection failed (${(cause as NodeJS.ErrnoException).code ?? "unknown error"})`,
    remedy: "run `dcos-net status` on that node, and then try again",
    cause,
  });
}

function notANodeError(endpoint: string, reason: string): NetError {
  return new NetError("unsupported", {
    tried: `join through ${endpoint}`,
    reason: `${reason}: the peer is not a dcos-net node that accepts join tokens`,
    remedy: "use the address printed by `dcos-net init`, or install this release on that host",
  });
}
