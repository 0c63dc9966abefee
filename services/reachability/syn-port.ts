import type { Echo } from "../../kernel/sockets/echo.ts";
import type { SynSocket } from "../../kernel/sockets/syn.ts";
import { equalIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { PROBE_PORTS } from "../../lib/net/probe-ports.ts";
import type { EchoPort } from "./prober.ts";

/** The peer retransmits a lost SYN-ACK after one second. Accepting that copy would hide the loss. */
const MAX_ANSWER_MS = 950;

/** Like the kernel's initial sequence numbers, the result grows with time, so that conntrack accepts a reused port. */
export function chooseSequence(clock: Clock): number {
  return (clock.now() * 250) % 2 ** 32;
}

/** Carries the prober's probes in TCP SYN segments. An answer has no payload, so its port identifies the probe. */
export class SynPort implements EchoPort {
  readonly #socket: Pick<SynSocket, "send" | "receive">;
  readonly #clock: Clock;
  readonly #portOf: (peer: Ip) => number;
  /** The unanswered probes by source port. */
  readonly #sent = new Map<number, Pick<Echo, "from" | "identifier" | "content" | "at">>();
  #count = 0;

  constructor(socket: Pick<SynSocket, "send" | "receive">, clock: Clock, portOf: (peer: Ip) => number) {
    this.#socket = socket;
    this.#clock = clock;
    this.#portOf = portOf;
  }

  send(to: Ip, identifier: number, content: Uint8Array, bytes: number): string | undefined {
    const { min, max } = PROBE_PORTS.tunnel;
    const sourcePort = min + (this.#count % (max - min + 1));
    this.#count += 1;
    this.#sent.set(sourcePort, { from: to, identifier, content, at: this.#clock.now() });
    return this.#socket.send(to, sourcePort, this.#portOf(to), chooseSequence(this.#clock), bytes);
  }

  receive(): Echo[] {
    return this.#socket.receive().flatMap(({ from, sourcePort, at }) => {
      const probe = this.#sent.get(sourcePort);
      if (probe === undefined || !equalIp(probe.from, from)) return [];
      this.#sent.delete(sourcePort);
      return at - probe.at > MAX_ANSWER_MS ? [] : { ...probe, type: "reply", at };
    });
  }
}
