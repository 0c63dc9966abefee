import type { CertificateBody, CertificateInHand } from "../../facts/fact.ts";

/** A node that asks for so long has forgotten it. */
const MAX_ORDER_MS = 600_000;
/** Share of its life after which a certificate is renewed: LE's advice, and time enough for what may fail. */
const RENEWAL = 2 / 3;
const FIRST_WAIT_MS = 300_000;
const MAX_WAIT_MS = 86_400_000;

/** What another balancer says of a certificate. */
export interface OtherWord {
  readonly node: string;
  /** Gossip reaches it. */
  readonly isAlive: boolean;
  readonly body: CertificateBody;
}

/** What a balancer does next for a certificate. */
export type Step =
  | { readonly kind: "rest" }
  /** Another one asks, or the server has refused. */
  | { readonly kind: "wait" }
  /** Another one has it. */
  | { readonly kind: "fetch"; readonly node: string; readonly has: CertificateInHand }
  | { readonly kind: "ask" };

/** Every balancer comes to the same by itself: one asks the server, the others get the certificate from it. Of several
 *  that begin at once, before they have heard of each other, the one with the lowest id goes on. */
export function nextStep(self: string, own: CertificateBody, others: readonly OtherWord[], now: number): Step {
  const alive = others.filter(({ isAlive, body }) => isAlive && body.server === own.server);
  const [best] = alive
    .flatMap(({ node, body: { has } }) => (has !== undefined && has.until > now ? [{ node, has }] : []))
    .sort((a, b) => b.has.until - a.has.until || (a.node < b.node ? -1 : 1));
  if (best !== undefined && best.has.until > (own.has?.until ?? 0)) return { kind: "fetch", ...best };
  if (own.has !== undefined && now < renewalOf(own.has)) return { kind: "rest" };
  const words = [own, ...alive.map(({ body }) => body)];
  if (words.some(({ refusal }) => refusal !== undefined && refusal.until > now)) return { kind: "wait" };
  const rivals = alive.filter(({ body: { asking } }) => asking !== undefined && now - asking < MAX_ORDER_MS);
  const isFirst = own.asking !== undefined && rivals.every(({ node }) => self < node);
  return rivals.length === 0 || isFirst ? { kind: "ask" } : { kind: "wait" };
}

export function renewalOf({ from, until }: CertificateInHand): number {
  return from + (until - from) * RENEWAL;
}

/** How long nobody asks after so many refusals in a row; `wanted` by the server. */
export function waitAfter(times: number, wanted = 0): number {
  return Math.max(wanted, Math.min(MAX_WAIT_MS, FIRST_WAIT_MS * 3 ** (times - 1)));
}
