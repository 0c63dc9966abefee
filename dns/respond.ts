import { type Alias, answer } from "./answer.ts";
import { EDNS_UDP_BYTES, EXTENDED_ERROR, PLAIN_UDP_BYTES, RCODE, TCP_BYTES } from "./codes.ts";
import { decodeQuery, type Query } from "./message.ts";
import { emptyReply, encodeReply, type Reply } from "./reply.ts";
import type { ZoneLookup } from "./zones.ts";

/** The zones and options used to answer queries. */
export interface Authority {
  readonly zones: ZoneLookup;
  readonly aliases: readonly Alias[];
  /** Rewrites the query before lookup. Only names with a label that begins with `*` may change, as in Mesos-DNS. */
  readonly rewrite?: (query: Query) => Query;
  /** Whether external names are forwarded. Sets the RA flag. */
  readonly recursion: boolean;
  /** Returns true until the records have loaded after a start, and never again. No name is denied during that time. */
  readonly isLoading?: () => boolean;
}

/**
 * The result of handling a message: a reply to send, a query to forward, or a drop. A provisional reply is a SERVFAIL
 * for a name that may not have loaded yet.
 */
export type Outcome =
  | { readonly outcome: "reply"; readonly query: Query; readonly message: Uint8Array; readonly isProvisional?: true }
  | { readonly outcome: "foreign"; readonly query: Query }
  | { readonly outcome: "dropped" };

export type Transport = "udp" | "tcp";

/** Builds the reply's cookie option, including its header, from the client's cookie. */
export type MakeCookie = (cookie: Uint8Array) => Uint8Array;

const LOADING_REPLY = emptyReply(RCODE.SERVFAIL, {
  code: EXTENDED_ERROR.NOT_READY,
  text: "the cluster's names are still loading",
});

/** Handles an untrusted message without side effects. */
export function respond(
  message: Uint8Array,
  transport: Transport,
  authority: Authority,
  makeCookie?: MakeCookie,
): Outcome {
  const decoded = decodeQuery(message);
  if (decoded.outcome === "dropped") return decoded;
  const query = withCookie(decoded.query, makeCookie);
  const send = (reply: Reply): Outcome & { outcome: "reply" } => ({
    outcome: "reply",
    query,
    message: encode(query, reply, transport, authority),
  });
  if (decoded.outcome === "refused") return send(emptyReply(decoded.rcode));
  const options = { aliases: authority.aliases, overUdp: transport === "udp" };
  const reply = answer(authority.rewrite?.(query) ?? query, authority.zones, options);
  if (reply?.rcode === RCODE.NXDOMAIN && authority.isLoading?.() === true)
    return { ...send(LOADING_REPLY), isProvisional: true };
  if (reply !== undefined) return send(reply);
  if (authority.recursion) return { outcome: "foreign", query };
  const text = "this server answers for its own zones only";
  return send(emptyReply(RCODE.REFUSED, { code: EXTENDED_ERROR.NOT_AUTHORITATIVE, text }));
}

function withCookie(query: Query, makeCookie: MakeCookie | undefined): Query {
  const cookie = query.edns?.cookie;
  if (cookie === undefined || query.edns === undefined || makeCookie === undefined) return query;
  return { ...query, edns: { ...query.edns, replyCookie: makeCookie(cookie) } };
}

/** Encodes a reply within the client's size limit for the transport. */
export function encode(query: Query, reply: Reply, transport: Transport, { recursion }: Authority): Uint8Array {
  return encodeReply(query, reply, { limit: maxResponseBytes(query, transport), recursion });
}

/** Returns the maximum response size in bytes. */
export function maxResponseBytes({ edns }: Query, transport: Transport): number {
  if (transport === "tcp") return TCP_BYTES;
  return edns === undefined ? PLAIN_UDP_BYTES : Math.min(edns.size, EDNS_UDP_BYTES);
}
