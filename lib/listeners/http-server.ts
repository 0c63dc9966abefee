import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo, ListenOptions, Socket } from "node:net";
import { type Clock, systemClock } from "../clock.ts";
import { ConnectionLimiter, type ConnectionSlot } from "./limiter.ts";
import type { ListenerName } from "./limits.ts";

/** A client must read this many bytes of a response within each idle timeout. */
const WRITE_BYTES = 64 * 1024;
/**
 * Maximum number of pipelined requests per connection. Each such request holds its response in memory until the client
 * has read the earlier responses.
 */
const MAX_PIPELINED = 8;

export interface HttpRequest {
  readonly method: string;
  /** The request target as the client sent it, usually a path and a query. */
  readonly url: string;
  readonly headers: Headers;
  readonly body: AsyncIterable<Uint8Array> | null;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Blob | ReadableStream<Uint8Array>;
}

/** One end of a TCP connection. */
export interface Peer {
  readonly address: string;
  readonly port: number;
}

/** Names the client to whose limits a connection counts. If it returns undefined, the name is the peer's address. */
export type ClientNamer = (peer: Peer, local: Peer) => string | undefined;

/** A handler must limit its own running time, including the time to read the body. Unix sockets have no `peer`. */
export type HttpHandler = (
  request: HttpRequest,
  peer: Peer | undefined,
  client: string,
) => HttpResponse | Promise<HttpResponse>;

export interface HttpServer {
  /** Resolves to the TCP port, or 0 for a Unix socket. Rejects if the address cannot be bound. */
  readonly listening: Promise<number>;
  /** The number of open connections. */
  readonly connections: number;
  /** Closes the listener and all connections. */
  stop(): void;
}

/** Serves HTTP within a listener's limits. Uses node:http because `Bun.serve` does not expose its connections. */
export function serveHttp(
  listener: ListenerName,
  address: ListenOptions,
  handler: HttpHandler,
  clock: Clock = systemClock,
  nameClient?: ClientNamer,
): HttpServer {
  const limiter = new ConnectionLimiter(listener, clock);
  const connections = new WeakMap<
    Socket,
    { readonly slot: ConnectionSlot; readonly client: string; pending: number }
  >();
  let open = 0;
  // The limiter replaces the server's own timeouts.
  const server = createServer({ headersTimeout: 0, requestTimeout: 0, keepAliveTimeout: 0 });
  server.on("connection", (socket: Socket) => {
    const peer = readPeer(socket);
    const local = { address: socket.localAddress ?? "", port: socket.localPort ?? 0 };
    const client = peer === undefined ? "local" : (nameClient?.(peer, local) ?? peer.address.replace(/^::ffff:/, ""));
    const slot = limiter.admit(client, () => socket.destroy());
    if (slot === undefined) return;
    connections.set(socket, { slot, client, pending: 0 });
    open++;
    socket.once("close", () => {
      open--;
      slot.release();
    });
  });
  server.on("request", async (incoming, outgoing) => {
    const { socket } = incoming;
    const connection = connections.get(socket);
    if (connection === undefined || ++connection.pending > MAX_PIPELINED) return void socket.destroy();
    outgoing.once("finish", () => connection.pending--);
    const { slot, client } = connection;
    try {
      await sendResponse(await slot.hold(handler(toRequest(incoming), readPeer(socket), client)), outgoing, slot);
    } catch {
      // Part of the response may have been sent, so only closing the connection can signal the failure.
      socket.destroy();
    }
  });
  const listening = new Promise<number>((resolve, reject) => {
    server.on("error", reject).listen(address, () => resolve((server.address() as AddressInfo | null)?.port ?? 0));
  });
  return {
    listening,
    get connections() {
      return open;
    },
    stop() {
      server.close();
      limiter.closeAll();
    },
  };
}

function readPeer({ remoteAddress, remotePort = 0 }: Socket): Peer | undefined {
  return remoteAddress ? { address: remoteAddress, port: remotePort } : undefined;
}

function toRequest(incoming: IncomingMessage): HttpRequest {
  const { method = "", url = "", rawHeaders } = incoming;
  const headers = new Headers();
  for (let at = 0; at < rawHeaders.length; at += 2) headers.append(rawHeaders[at] ?? "", rawHeaders[at + 1] ?? "");
  // A handler that stops reading an oversized body must still be able to respond.
  return { method, url, headers, body: incoming.iterator({ destroyOnReturn: false }) };
}

async function sendResponse(response: HttpResponse, outgoing: ServerResponse, slot: ConnectionSlot): Promise<void> {
  const body = typeof response.body === "string" ? new Blob([response.body]) : response.body;
  const reader = (body instanceof Blob ? body.stream() : body).getReader();
  const { socket } = outgoing.req;
  let resume = (): void => {};
  const abort = (): void => {
    resume();
    reader.cancel().catch(() => {});
  };
  if (socket.destroyed) return abort();
  outgoing.on("drain", () => resume()).once("close", abort);
  outgoing.writeHead(response.status, {
    ...response.headers,
    ...(body instanceof Blob && { "Content-Length": body.size }),
  });
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    for (let at = 0; at < chunk.value.length; at += WRITE_BYTES) {
      if (socket.destroyed) return abort();
      const hasRoom = outgoing.write(chunk.value.subarray(at, at + WRITE_BYTES));
      if (!hasRoom) await new Promise<void>((resolve) => (resume = resolve));
      slot.touch();
    }
  }
  outgoing.end();
}
