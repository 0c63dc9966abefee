import * as packet from "dns-packet";
import type { Endpoint } from "../../../dns/endpoint.ts";
import type { ExchangeCallbacks, UpstreamNetwork } from "../../../dns/forward/network.ts";
import { parseIp } from "../../../lib/address.ts";
import { formatEndpoint } from "../../../lib/net/endpoint.ts";

/** A message sent to an upstream, with methods to respond to it. */
export interface Received {
  readonly to: string;
  readonly over: "udp" | "tcp";
  readonly message: Uint8Array;
  readonly name: string;
  readonly type: string;
  answer(bytes: Uint8Array): void;
  fail(reason: string): void;
  /** Returns false once the sender has stopped waiting for a response. */
  isOpen(): boolean;
}

/** An in-memory network in which the test acts as the upstream resolvers. */
export class ScriptedNetwork implements UpstreamNetwork {
  readonly received: Received[] = [];
  /** Called for every message except probes. */
  onMessage: (received: Received) => void = () => {};
  /** Whether probes are answered. */
  probes = true;

  readonly udp = (to: Endpoint, message: Uint8Array, replies: ExchangeCallbacks) =>
    this.#exchange("udp", to, message, replies);
  readonly tcp = (to: Endpoint, message: Uint8Array, replies: ExchangeCallbacks) =>
    this.#exchange("tcp", to, message, replies);

  #exchange(over: "udp" | "tcp", to: Endpoint, message: Uint8Array, replies: ExchangeCallbacks): () => void {
    let open = true;
    const question = packet.decode(Buffer.from(message)).questions?.[0];
    const received: Received = {
      to: formatEndpoint(to),
      over,
      message,
      name: question?.name ?? "",
      type: question?.type ?? "",
      answer: (bytes) => open && replies.message(bytes),
      fail: (reason) => open && replies.failed(reason),
      isOpen: () => open,
    };
    const isProbe = received.name.toLowerCase().endsWith("loop.dcos-net.test");
    // Deliver asynchronously, like a real network.
    queueMicrotask(() => {
      if (isProbe && this.probes) received.answer(answerTo(message, { rcode: "NXDOMAIN" }));
      if (isProbe) return;
      this.received.push(received);
      this.onMessage(received);
    });
    return () => {
      open = false;
    };
  }
}

export interface AnswerOptions {
  readonly rcode?: string;
  readonly answers?: readonly packet.Answer[];
  readonly authorities?: readonly packet.Answer[];
  readonly additionals?: readonly packet.Answer[];
  readonly flags?: number;
  /** Overrides the message ID. */
  readonly id?: number;
  readonly question?: string;
}

const RCODES: readonly string[] = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"];

/** Encodes a response with an independent DNS library. The options can make it invalid. */
export function answerTo(query: Uint8Array, options: AnswerOptions): Uint8Array {
  const decodedQuery = packet.decode(Buffer.from(query));
  const [question] = decodedQuery.questions ?? [];
  const name = options.question ?? question?.name ?? "";
  return packet.encode({
    type: "response",
    id: options.id ?? decodedQuery.id ?? 0,
    flags: (options.flags ?? packet.RECURSION_AVAILABLE) | RCODES.indexOf(options.rcode ?? "NOERROR"),
    questions: question === undefined ? [] : [{ ...question, name }],
    answers: [...(options.answers ?? [])],
    authorities: [...(options.authorities ?? [])],
    additionals: [...(options.additionals ?? [])],
  });
}

export function a(name: string, address: string, ttl = 300): packet.Answer {
  return { type: "A", name, ttl, data: address };
}

export function soa(name: string, ttl: number, minimum: number): packet.Answer {
  const data = { mname: `ns.${name}`, rname: `root.${name}`, serial: 1, refresh: 2, retry: 3, expire: 4, minimum };
  return { type: "SOA", name, ttl, data };
}

export function endpoint(text: string, port = 53): Endpoint {
  return { ip: parseIp(text), port };
}
