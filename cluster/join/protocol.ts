import * as v from "valibot";
import { inferMemberProtocol } from "../../history/previous-release/peers.ts";
import { type ErrorCode, NetError } from "../../lib/error.ts";
import { isObject } from "../../lib/formats/object.ts";
import { jsonObject, validateJson } from "../../lib/formats/schema.ts";
import { type EncryptionSetting, encryptionSchema } from "../definition/kinds/encryption.ts";
import { isOutdated, outdatedError } from "../membership/protocol.ts";
import type { TokenProblem } from "./tokens.ts";

// A joining host connects to a member's gossip port over TCP and sends RPC_MAGIC and its token's fingerprint. To reject
// the host, the member replies in plaintext with RPC_MAGIC and a reason. Otherwise, both sides start a gossip stream
// encrypted with the token's key and exchange one JSON request and one JSON response.

/** Rejection reasons. The index is sent on the wire, so only append to this list. */
export const REASONS = ["busy", "unknown", "expired", "revoked", "used"] as const satisfies readonly (
  | TokenProblem
  | "busy"
)[];
export type RejectionReason = (typeof REASONS)[number];

export interface JoinRequest {
  readonly release: string;
  /** Public key for encrypting the response. */
  readonly key: string;
  readonly name: string;
  /** The host's existing node ID, from an earlier membership or from the machine it was cloned from. */
  readonly id?: string;
  /** A random value that stays the same if the host repeats an interrupted join. */
  readonly attempt?: string;
  /** Read it with `readProtocol`. */
  readonly protocol?: number;
  /** Only history/ reads and writes this list. */
  readonly features?: readonly string[];
  /** The address that the host will advertise. */
  readonly address?: string;
  /** A hexadecimal nonce that the member sends by UDP to the gossip port at `address`. */
  readonly callback?: string;
  /** Requests a dry run, whose response omits the secret. The name is part of the API. */
  readonly trial: boolean;
}

export interface JoinResponse {
  /** Node ID of the responding member. */
  readonly node: string;
  readonly release: string;
  readonly protocol?: number;
  /** The member's clock, as Unix time in milliseconds. */
  readonly time: number;
  /** The base64 cluster secret. Empty in a dry run. */
  readonly secret: string;
  /** Fingerprint of the cluster key, as sent in every gossip packet. */
  readonly fingerprint: string;
  /** The settings that must match on all nodes, and `join_defaults` if it is set. */
  readonly settings: Readonly<Record<string, string | number>>;
  /** Members to contact first, as `address:port`. */
  readonly seeds: readonly string[];
  /** Address ranges reserved by the cluster. */
  readonly ranges: readonly ClusterRange[];
  /** Absent if the cluster has never used encryption. */
  readonly encryption?: EncryptionSetting;
  readonly nat: NatOffer;
}

export interface NatOffer {
  /** The source address of the request, as it arrived. */
  readonly source: string;
  /** The member's own address. */
  readonly memberAddress: string;
  readonly isMemberBehindNat: boolean;
  /** Set if the host cannot join from behind NAT. */
  readonly obstacle?: NatObstacle;
}

export interface NatObstacle {
  readonly cause: string;
  readonly remedy: string;
}

export interface ClusterRange {
  /** Purpose of the range, such as `overlay dcos`. */
  readonly what: string;
  readonly prefix: string;
}

/** Either a response encrypted for the request's public key, or a rejection with a suggested fix and error code. */
export type JoinEnvelope =
  | { readonly key: string; readonly sealed: string }
  | { readonly refusal: { readonly said: string; readonly remedy: string; readonly code?: string } };

const MAX_TEXT = 4096;
const MAX_ENTRIES = 1000;

const text = v.pipe(v.string(), v.maxLength(MAX_TEXT));
/** Text from the peer that reaches a terminal or a log. */
const printable = v.pipe(
  text,
  v.transform((value) => value.replace(/\p{Cc}/gu, "?")),
);

const address = v.pipe(v.string(), v.ip());

// Unknown fields are ignored, so that a newer release can add some.
const requestSchema = v.object({
  release: text,
  key: text,
  name: printable,
  id: v.exactOptional(text),
  attempt: v.exactOptional(text),
  protocol: v.exactOptional(v.number()),
  features: v.exactOptional(v.pipe(v.array(text), v.maxLength(MAX_ENTRIES))),
  address: v.exactOptional(address),
  callback: v.exactOptional(v.pipe(v.string(), v.regex(/^[\da-f]{16}$/))),
  trial: v.boolean(),
});
const acceptance = v.object({ key: text, sealed: v.string() });
const rejection = v.object({ refusal: v.object({ said: printable, remedy: printable, code: v.exactOptional(text) }) });
const envelopeSchema = v.lazy((input) => (isObject(input) && "refusal" in input ? rejection : acceptance));
const memberSchema = v.object({ node: printable, release: printable, protocol: v.exactOptional(v.number()) });
const responseSchema = v.object({
  ...memberSchema.entries,
  time: v.number(),
  secret: text,
  fingerprint: text,
  settings: v.pipe(jsonObject, v.record(text, v.union([text, v.number()])), v.maxEntries(MAX_ENTRIES)),
  seeds: v.pipe(v.array(text), v.maxLength(MAX_ENTRIES)),
  ranges: v.pipe(v.array(v.object({ what: printable, prefix: text })), v.maxLength(MAX_ENTRIES)),
  encryption: v.exactOptional(encryptionSchema),
  nat: v.object({
    source: printable,
    memberAddress: printable,
    isMemberBehindNat: v.boolean(),
    obstacle: v.exactOptional(v.object({ cause: printable, remedy: printable })),
  }),
});

export function parseJoinRequest(content: Uint8Array): JoinRequest {
  return validateJson(requestSchema, content, malformedMessageError);
}

export function parseJoinEnvelope(content: Uint8Array): JoinEnvelope {
  return validateJson(envelopeSchema, content, malformedMessageError);
}

/** Refuses an outdated member before it reads the other fields, which such a member may lack. */
export function parseJoinResponse(content: string): JoinResponse {
  const { node, release, protocol } = validateJson(memberSchema, content, malformedMessageError);
  if (isOutdated({ protocol: protocol ?? inferMemberProtocol(release) })) throw outdatedError("join", [node]);
  return validateJson(responseSchema, content, malformedMessageError);
}

function malformedMessageError(problem: string): NetError {
  return new NetError("unsupported", {
    tried: "read the peer's join message",
    reason: `malformed message (${problem})`,
    remedy: "run the same release of dcos-net on both hosts",
  });
}

const NEW_TOKEN_REMEDY = "create a new token on that node: dcos-net token create";
const REJECTIONS: Readonly<
  Record<RejectionReason, { readonly code: ErrorCode; readonly reason: string; readonly remedy: string }>
> = {
  busy: {
    code: "busy",
    reason: "the node has rejected this host too often or has too many join connections",
    remedy: "try again in a minute",
  },
  unknown: {
    code: "permission",
    reason: "unknown token; a token is valid only on the node that created it",
    remedy: NEW_TOKEN_REMEDY,
  },
  expired: { code: "permission", reason: "the token has expired", remedy: NEW_TOKEN_REMEDY },
  revoked: { code: "permission", reason: "the token was revoked", remedy: NEW_TOKEN_REMEDY },
  used: { code: "permission", reason: "the token has no uses left", remedy: NEW_TOKEN_REMEDY },
};

export function rejectionError(endpoint: string, reason: RejectionReason): NetError {
  const { code, ...details } = REJECTIONS[reason];
  return new NetError(code, { tried: `join through ${endpoint}`, ...details });
}
