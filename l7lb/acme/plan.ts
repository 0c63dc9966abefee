import type { CertificateBody, IssuedCertificate } from "../../facts/fact.ts";

/** An order older than this is considered abandoned. */
const MAX_ORDER_MS = 600_000;
/**
 * Renew after this fraction of the lifetime, as Let's Encrypt recommends. The rest of the lifetime leaves time for
 * retries.
 */
const RENEWAL_FRACTION = 2 / 3;
const FIRST_WAIT_MS = 300_000;
const MAX_WAIT_MS = 86_400_000;

/** The certificate state that another load balancer has published. */
export interface PeerState {
  readonly node: string;
  /** True if the node is reachable by gossip. */
  readonly isAlive: boolean;
  readonly body: CertificateBody;
}

/** A load balancer's next action for one certificate. */
export type Step =
  | { readonly kind: "rest" }
  /** Another node is ordering the certificate, or a failed order is in backoff. */
  | { readonly kind: "wait" }
  /** Another node has a newer certificate. */
  | { readonly kind: "fetch"; readonly node: string; readonly has: IssuedCertificate }
  | { readonly kind: "order" };

/**
 * Returns this load balancer's next action for one certificate. There is no coordinator: one load balancer orders the
 * certificate, and the other load balancers fetch it from that node. If several nodes start an order concurrently, the
 * node with the lowest ID proceeds.
 */
export function planNextStep(self: string, own: CertificateBody, others: readonly PeerState[], now: number): Step {
  const alive = others.filter(({ isAlive, body }) => isAlive && body.server === own.server);
  const [best] = alive
    .flatMap(({ node, body: { has } }) => (has !== undefined && has.until > now ? [{ node, has }] : []))
    .sort((a, b) => b.has.until - a.has.until || (a.node < b.node ? -1 : 1));
  if (best !== undefined && best.has.until > (own.has?.until ?? 0)) return { kind: "fetch", ...best };
  if (own.has !== undefined && now < computeRenewalTime(own.has)) return { kind: "rest" };
  const states = [own, ...alive.map(({ body }) => body)];
  if (states.some(({ refusal }) => refusal !== undefined && refusal.until > now)) return { kind: "wait" };
  const orderingPeers = alive.filter(({ body: { asking } }) => asking !== undefined && now - asking < MAX_ORDER_MS);
  const isFirst = own.asking !== undefined && orderingPeers.every(({ node }) => self < node);
  return orderingPeers.length === 0 || isFirst ? { kind: "order" } : { kind: "wait" };
}

export function computeRenewalTime({ from, until }: IssuedCertificate): number {
  return from + (until - from) * RENEWAL_FRACTION;
}

/** Returns the backoff in milliseconds after consecutive failures. `wanted` is the server's minimum delay. */
export function backoffMs(failures: number, wanted = 0): number {
  return Math.max(wanted, Math.min(MAX_WAIT_MS, FIRST_WAIT_MS * 3 ** (failures - 1)));
}
