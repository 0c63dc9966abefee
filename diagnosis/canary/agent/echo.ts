import { u16 } from "../../../dns/message.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import type { Cancel, Clock } from "../../../lib/clock.ts";
import { ConnectionLimiter, type ConnectionSlot } from "../../../lib/listeners/limiter.ts";

// A request is its own length in two bytes, followed by padding. The response has the same length, and starts with the
// client's address as the server saw it. Both are a wire format between nodes.

/** The TCP port of the canary's server, host port and virtual IP. */
export const CANARY_PORT = 62_510;
export const MIN_ECHO_BYTES = 64;
const MAX_ECHO_BYTES = 0xffff;

export function encodeEchoRequest(bytes: number): Uint8Array {
  const request = new Uint8Array(Math.min(MAX_ECHO_BYTES, Math.max(MIN_ECHO_BYTES, bytes)));
  request.set([request.length >> 8, request.length & 0xff]);
  return request;
}

export function readEchoedAddress(response: Uint8Array): string {
  return new TextDecoder().decode(response.subarray(0, MIN_ECHO_BYTES)).replace(/\0.*/s, "");
}

interface Connection {
  slot: ConnectionSlot | undefined;
  header: number[];
  received: number;
  /** The unsent part of the response. Undefined until the request is complete. */
  pending?: Uint8Array;
}

/** Serves one request per connection at each address of the namespace. Throws if an address cannot be bound. */
export function serveEcho(kernel: Pick<Kernel, "enter">, addresses: readonly string[], clock: Clock): Cancel {
  const limiter = new ConnectionLimiter("canary", clock);
  const socket: Bun.SocketHandler<Connection> = {
    open(client) {
      client.data = { slot: undefined, header: [], received: 0 };
      client.data.slot = limiter.admit(client.remoteAddress, () => client.terminate());
    },
    data(client, chunk) {
      const { data } = client;
      data.header.push(...chunk.subarray(0, 2 - data.header.length));
      data.received += chunk.length;
      const length = Math.max(MIN_ECHO_BYTES, u16(Uint8Array.from(data.header), 0));
      if (data.received < length || data.pending !== undefined) return;
      data.pending = new Uint8Array(length);
      new TextEncoder().encodeInto(client.remoteAddress, data.pending);
      flush(client);
    },
    drain: flush,
    close: (client) => client.data?.slot?.release(),
    // Clients end every connection with a reset.
    error() {},
  };
  const servers: Bun.TCPSocketListener<Connection>[] = [];
  const stop = () => {
    limiter.closeAll();
    for (const server of servers) server.stop(true);
  };
  try {
    for (const hostname of addresses)
      servers.push(kernel.enter(() => Bun.listen({ hostname, port: CANARY_PORT, socket })));
  } catch (error) {
    stop();
    throw error;
  }
  return stop;
}

function flush(client: Bun.Socket<Connection>): void {
  const { pending } = client.data;
  if (pending?.length) client.data.pending = pending.subarray(Math.max(0, client.write(pending)));
}
