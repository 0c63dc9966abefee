import type { ContainerSocket } from "../fast/container-socket.ts";
import type { DeferredQuery } from "../fast/query-ring.ts";
import type { DnsServer } from "../server.ts";
import type { AnswerMessage } from "../tcp.ts";
import { TurnQueue } from "./turn-queue.ts";

/** Larger datagrams are dropped, which bounds the queue's memory. Real queries have under 500 bytes. */
const MAX_QUERY_BYTES = 1500;

/**
 * Serves DNS over UDP in one container. A worker reads the socket, and the queries that it cannot answer get a bounded
 * share of each event loop iteration. While their queue is full, the kernel discards new queries.
 */
export class UdpListener {
  readonly socket: ContainerSocket;
  readonly #answer: AnswerMessage;
  readonly #queue = new TurnQueue<DeferredQuery>(
    (query) => this.#serve(query),
    () => this.#setDiscarding(false),
  );
  #isDiscarding = false;

  /** Takes ownership of a bound socket. */
  constructor(server: Pick<DnsServer, "serveContainer">, fd: number, answer: AnswerMessage) {
    this.#answer = answer;
    this.socket = server.serveContainer(fd, (query) => this.#receive(query));
  }

  get queued(): number {
    return this.#queue.length;
  }

  close(): void {
    this.#queue.clear();
    this.socket.close();
  }

  #receive(query: DeferredQuery): void {
    if (query.message.length > MAX_QUERY_BYTES) return;
    if (!this.#queue.add(query)) this.#setDiscarding(true);
  }

  #serve({ message, source }: DeferredQuery): void {
    const reply = this.#answer(message);
    if (reply instanceof Promise) void reply.then((late) => this.#send(late, source));
    else this.#send(reply, source);
  }

  #setDiscarding(isDiscarding: boolean): void {
    if (isDiscarding === this.#isDiscarding) return;
    this.#isDiscarding = isDiscarding;
    this.socket.setDiscarding(isDiscarding);
  }

  #send(reply: Uint8Array | undefined, to: Uint8Array): void {
    if (reply !== undefined) this.socket.send(reply, to);
  }
}
