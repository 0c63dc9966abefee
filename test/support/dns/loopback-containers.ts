import { readLocalPort } from "../../../kernel/sockets/datagram.ts";
import { bindSocket, openSocket } from "../../../kernel/sockets/options.ts";
import { AF_INET, SOCK } from "../../../kernel/sockets/socket.ts";
import { parseIp } from "../../../lib/address.ts";

/** Opens a socket like the one that the broker opens in a container, but on this host's loopback address. */
export function openContainerSocket(): { readonly fd: number; readonly port: number } {
  const bind = (opened: number): void => bindSocket("bind", opened, parseIp("127.0.0.1"));
  const fd = openSocket("open a socket", AF_INET, SOCK.DGRAM | SOCK.NONBLOCK, 0, bind);
  return { fd, port: readLocalPort(fd) };
}

export interface LoopbackClient {
  /** Sends a query and returns the next response. */
  exchange(message: Uint8Array): Promise<Uint8Array>;
  send(message: Uint8Array): void;
  close(): void;
}

/** Connects to a port on 127.0.0.1 from another loopback address. */
export async function connectLoopback(port: number, from = "127.0.0.1"): Promise<LoopbackClient> {
  let onReply: (reply: Uint8Array) => void = () => {};
  const socket = await Bun.udpSocket({
    hostname: from,
    connect: { hostname: "127.0.0.1", port },
    socket: { data: (_, reply) => onReply(Uint8Array.from(reply)), error() {} },
  });
  return {
    exchange: (message) =>
      new Promise((resolve) => {
        onReply = resolve;
        socket.send(message);
      }),
    send: (message) => void socket.send(message),
    close: () => socket.close(),
  };
}
