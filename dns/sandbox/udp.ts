import { setDiscarding } from "../../kernel/socket-options.ts";
import type { AnswerMessage } from "../tcp.ts";

/** Number of queries that one listener answers before the event loop runs other work. */
const QUERIES_PER_TURN = 16;
/** Maximum number of queries that wait for a later turn. */
const MAX_QUEUED = 512;
/** Larger datagrams are dropped, which bounds the queue's memory. Real queries have under 500 bytes. */
const MAX_QUERY_BYTES = 1500;

interface Datagram {
  readonly message: Uint8Array;
  readonly port: number;
  readonly address: string;
}

/** Returns the descriptor of a UDP socket. Bun's type definitions omit the property. */
export function getDescriptor(socket: Bun.udp.BaseUDPSocket): number {
  return (socket as unknown as { readonly fd: number }).fd;
}

/**
 * Serves DNS over UDP on the main thread, with a bounded share of each event loop iteration. Bun reads a socket until
 * it is empty, so a flood would block the loop. While the queue is full, the kernel therefore discards new queries.
 */
export class UdpListener {
  readonly #answer: AnswerMessage;
  readonly #queue: Datagram[] = [];
  #socket: Bun.udp.Socket<"uint8array"> | undefined;
  #budget = QUERIES_PER_TURN;
  #isDiscarding = false;

  constructor(answer: AnswerMessage) {
    this.#answer = answer;
  }

  get queued(): number {
    return this.#queue.length;
  }

  /** Binds a free port and returns it. The socket belongs to the network namespace that is current during the call. */
  async listen(hostname: string): Promise<number> {
    this.#socket = await Bun.udpSocket({
      hostname,
      binaryType: "uint8array",
      socket: {
        data: (_socket, message, port, address) => this.#receive({ message, port, address }),
        // An ICMP error concerns one client, and the socket remains usable.
        error() {},
      },
    });
    return this.#socket.port;
  }

  close(): void {
    this.#queue.length = 0;
    this.#socket?.close();
    this.#socket = undefined;
  }

  #receive(datagram: Datagram): void {
    if (datagram.message.length > MAX_QUERY_BYTES) return;
    if (this.#budget > 0) this.#serve(datagram);
    else if (this.#queue.length < MAX_QUEUED) this.#queue.push(datagram);
    else this.#setDiscarding(true);
  }

  #serve(datagram: Datagram): void {
    // The budget is renewed only once it is used up, so that most queries schedule no extra work.
    if (--this.#budget === 0) setImmediate(() => this.#beginTurn());
    const reply = this.#answer(datagram.message);
    if (reply instanceof Promise) void reply.then((message) => this.#send(message, datagram));
    else this.#send(reply, datagram);
  }

  #beginTurn(): void {
    this.#budget = QUERIES_PER_TURN;
    for (const datagram of this.#queue.splice(0, QUERIES_PER_TURN)) this.#serve(datagram);
    if (this.#queue.length <= MAX_QUEUED / 2) this.#setDiscarding(false);
  }

  #setDiscarding(isDiscarding: boolean): void {
    if (this.#socket === undefined || isDiscarding === this.#isDiscarding) return;
    this.#isDiscarding = isDiscarding;
    setDiscarding(getDescriptor(this.#socket), isDiscarding);
  }

  #send(reply: Uint8Array | undefined, { port, address }: Datagram): void {
    try {
      if (reply !== undefined) this.#socket?.send(reply, port, address);
    } catch {
      // The container's firewall rejected the reply. The client times out, as with any lost datagram.
    }
  }
}
