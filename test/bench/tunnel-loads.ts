import { PATTERN, RawFlow, REQUEST } from "../support/traffic/raw-flow.ts";
import { encodeEndpoint, Message, type Protocol, RawSocket, type SocketOption } from "../support/traffic/raw-socket.ts";
import { formatNumber } from "./report.ts";
import { FIRST_PORT, type TunnelPath } from "./tunnel-paths.ts";
import type { Service } from "./tunnel-server.ts";

/** Traffic on one path. */
export interface Traffic {
  /** Sends for a few milliseconds, waits for the server, and returns the work in the load's unit. */
  readonly step: () => number;
  readonly close: () => void | Promise<void>;
}

export interface Load {
  readonly name: string;
  readonly unit: string;
  /** `slot` is 0 or 1, and distinguishes the paths that share a server. */
  readonly start: (path: TunnelPath, slot: number) => Promise<Traffic>;
}

const SO_SNDBUF: SocketOption = [1, 7];
const SO_RCVBUF: SocketOption = [1, 8];
const BUFFER = new Uint8Array(2048);
const BLOCK = PATTERN.subarray(0, 2 ** 17);
const DATAGRAM = PATTERN.subarray(0, 64);

/** Starts a server thread. Returns a promise of its end, which the client causes. */
async function startServer(service: Service): Promise<{ readonly ended: Promise<void> }> {
  const worker = new Worker(new URL("tunnel-server.ts", import.meta.url));
  const readMessage = () =>
    new Promise<unknown>((resolve, reject) => {
      worker.onmessage = resolve;
      worker.onerror = ({ message }) => reject(new Error(message));
    });
  worker.postMessage(service);
  await readMessage();
  return { ended: readMessage().then(() => worker.terminate()) };
}

/** A load on one long flow. A step sends `rounds` requests, each of `writes` copies of `payload`. */
function onOneFlow(
  protocol: Protocol,
  payload: Uint8Array,
  writes: number,
  rounds: number,
  work: number,
): Load["start"] {
  return async (path, slot) => {
    const flow = await RawFlow.open(protocol, { ...path, port: FIRST_PORT + slot }).waitUntilCached(path.cachingHosts);
    const [client, server] = [flow.client.block(), flow.server.block()];
    // With megabytes in flight on one core, the benchmark would measure the memory instead of the path.
    client.set(SO_SNDBUF, BLOCK.length);
    server.set(SO_RCVBUF, BLOCK.length);
    const { ended } = await startServer({ fd: server.fd, requestBytes: payload.length * writes });
    return {
      step() {
        for (let round = 0; round < rounds; round++) {
          for (let count = 0; count < writes; count++) client.send(payload);
          client.receive(BUFFER);
        }
        return work;
      },
      async close() {
        if (protocol === "tcp") client.finish();
        else client.send(BUFFER.subarray(0, 0));
        await ended;
        flow.close();
      },
    };
  };
}

export const STREAM: Load = {
  name: "TCP stream",
  unit: "Gbit/CPU-s",
  start: onOneFlow("tcp", BLOCK, 64, 1, (64 * 8 * BLOCK.length) / 1e9),
};

export const REQUESTS: Load = {
  name: "Request/response",
  unit: "k/CPU-s",
  start: onOneFlow("tcp", REQUEST, 1, 32, 32 / 1000),
};

/** The server acknowledges every 64 datagrams, so none is lost. */
export const DATAGRAMS: Load = {
  name: "UDP, 64 bytes",
  unit: "k/CPU-s",
  start: onOneFlow("udp", DATAGRAM, 64, 4, 256 / 1000),
};

/** The server never answers. One thread is both client and server. */
export const ONE_WAY_DATAGRAMS: Load = {
  name: "One-way UDP",
  unit: "k/CPU-s",
  async start(path, slot) {
    const port = FIRST_PORT + 2 + slot;
    const server = RawSocket.serve(path.server, "udp", 4, port).block();
    const client = RawSocket.open(path.client, "udp", 4).block();
    client.connect(encodeEndpoint(path.address, port));
    const step = () => {
      for (let count = 0; count < 64; count++) client.send(DATAGRAM);
      for (let count = 0; count < 64; count++) server.receive(BUFFER);
      return 64 / 1000;
    };
    return { step, close: () => [client, server].forEach((socket) => void socket.close()) };
  },
};

/** Each connection carries one request and one response. The server closes it. */
export const CONNECTIONS: Load = {
  name: "New connections",
  unit: "k/CPU-s",
  async start(path, slot) {
    const port = FIRST_PORT + 2 + slot;
    const listener = RawSocket.serve(path.server, "tcp", 4, port).block();
    const endpoint = encodeEndpoint(path.address, port);
    const { ended } = await startServer({ fd: listener.fd });
    const connect = () => {
      const client = RawSocket.openHere("tcp", 4).block();
      client.connect(endpoint);
      return client;
    };
    const connectRepeatedly = () => {
      for (let count = 0; count < 16; count++) {
        const client = connect();
        client.send(REQUEST);
        while (client.receive(BUFFER) > 0);
        client.close();
      }
      return 16 / 1000;
    };
    return {
      step: () => path.client.enter(connectRepeatedly),
      async close() {
        path.client.enter(connect).close();
        await ended;
        listener.close();
      },
    };
  },
};

const SOCKETS_PER_END = 100;
/** In the range from which Linux chooses source ports. */
const FIRST_CLIENT_PORT = 40_000;
const FLOW_COUNT = SOCKETS_PER_END ** 2;

export const MANY_FLOWS: Load = {
  name: `${formatNumber(FLOW_COUNT)} flows`,
  unit: "k/CPU-s",
  start: async (path) => startManyFlows(path),
};

/**
 * Opens a UDP flow from each of 100 client sockets to each of 100 server sockets. A step exchanges one 64-byte request
 * and response on every flow. One thread is both client and server.
 */
function startManyFlows({ client, server, address }: TunnelPath): Traffic {
  const open = (kernel: TunnelPath["client"], firstPort: number) =>
    Array.from({ length: SOCKETS_PER_END }, (_, index) => RawSocket.serve(kernel, "udp", 4, firstPort + index));
  const [clients, servers] = [open(client, FIRST_CLIENT_PORT), open(server, 7000)];
  const targets = servers.map((socket) => ({
    socket,
    request: new Message(DATAGRAM, encodeEndpoint(address, socket.port)),
  }));
  const sources = clients.map((socket) => {
    const [first] = targets;
    if (first === undefined) throw new Error("there is no server socket");
    socket.sendMessage(first.request);
    return { socket, response: new Message(DATAGRAM, first.socket.receiveMessage().sender) };
  });
  const step = () => {
    for (const source of sources) {
      for (const target of targets) {
        source.socket.sendMessage(target.request);
        target.socket.receive(BUFFER);
        target.socket.sendMessage(source.response);
        source.socket.receive(BUFFER);
      }
    }
    return FLOW_COUNT / 1000;
  };
  const close = () => {
    for (const socket of [...clients, ...servers]) socket.close();
  };
  return { step, close };
}
