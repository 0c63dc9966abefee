/**
 * A remote-controlled client and server that data plane tests start in a namespace or cgroup. It reads one request per
 * line and writes responses in any order (see vip-peer-protocol.ts). It exits when stdin closes.
 */
import { createSocket, type Socket as Datagrams } from "node:dgram";
import { connect, createServer, type Server, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { REPLY_MS } from "../wait.ts";
import type { PeerCommand, PeerResult } from "./vip-peer-protocol.ts";

/** Persistent connections and sockets, by the ID of the request that opened them. */
const connections = new Map<number, Conversation>();

/** Retry interval and limit for a fixed source port that is still in use. */
const PORT_WAIT_MS = 10;
const PORT_TRIES = REPLY_MS / PORT_WAIT_MS;

interface Conversation {
  exchange(text: string, timeoutMs: number): Promise<string>;
  close(): void;
}

const services = new Map<string, { readonly close: () => void; readonly count: () => number }>();

/** Wraps a socket so that each read returns a line or the reason the connection ended. */
function conversationOver(socket: Socket): Conversation {
  let received = "";
  let ended: string | undefined;
  let wake = (): void => undefined;
  const end = (how: string): void => {
    ended ??= how;
    wake();
  };
  socket.on("data", (data) => {
    received += data.toString();
    wake();
  });
  socket.on("error", (error: NodeJS.ErrnoException) => end(outcomeOf(error)));
  socket.on("close", () => end("closed"));
  const line = (): string | undefined => {
    const length = received.indexOf("\n");
    if (length < 0) return ended;
    const found = received.slice(0, length);
    received = received.slice(length + 1);
    return found;
  };
  return {
    exchange: (text, timeoutMs) =>
      new Promise((resolve) => {
        const timer = setTimeout(() => finish("timeout"), timeoutMs);
        const finish = (answer: string): void => {
          clearTimeout(timer);
          wake = () => undefined;
          resolve(answer);
        };
        wake = () => {
          const found = line();
          if (found !== undefined) finish(found);
        };
        if (text !== "" && ended === undefined) socket.write(`${text}\n`);
        wake();
      }),
    close: () => void socket.destroy(),
  };
}

function outcomeOf({ code = "" }: NodeJS.ErrnoException): string {
  if (code === "ECONNREFUSED" || code === "EPERM") return "refused";
  // An ICMPv6 prohibition gives EACCES.
  if (code === "EHOSTUNREACH" || code === "ENETUNREACH" || code === "EACCES") return "unreachable";
  return code === "ECONNRESET" || code === "EPIPE" || code === "ECONNABORTED" ? "closed" : code;
}

function dial({
  address,
  port,
  localPort,
}: {
  address: string;
  port: number;
  localPort?: number | undefined;
}): Conversation {
  const socket = connect({
    host: address,
    port,
    ...(localPort === undefined ? {} : { localPort, localAddress: address.includes(":") ? "::" : "0.0.0.0" }),
  });
  socket.setNoDelay(true);
  return conversationOver(socket);
}

/** Repeatedly connects and reads the greeting. The server closes first, so the client port is immediately reusable. */
async function probe(command: Extract<PeerCommand, { do: "probe" }>): Promise<Record<string, number>> {
  const answers: Record<string, number> = {};
  for (let done = 0; done < command.times; done++) {
    let conversation = dial(command);
    let answer = await conversation.exchange("", command.timeoutMs);
    // On a slow machine, the previous connection's final ACK may still be in flight.
    for (let tries = 0; answer === "EADDRNOTAVAIL" && tries < PORT_TRIES; tries++) {
      await Bun.sleep(PORT_WAIT_MS);
      conversation = dial(command);
      answer = await conversation.exchange("", command.timeoutMs);
    }
    if (/^(?:\d|[0-9a-f]*:)/.test(answer)) await conversation.exchange("bye", command.timeoutMs);
    conversation.close();
    const name = command.whole === true ? answer : (answer.split(" ")[0] ?? "");
    answers[name] = (answers[name] ?? 0) + 1;
  }
  return answers;
}

function serveTcp(address: string, port: number): Promise<() => Served> {
  return new Promise((resolve, reject) => {
    let count = 0;
    const open = new Set<Socket>();
    const server: Server = createServer((socket) => {
      count++;
      open.add(socket);
      socket.setNoDelay(true);
      socket.on("close", () => open.delete(socket));
      socket.on("error", () => undefined);
      const me = plain(socket.localAddress);
      socket.write(`${me} ${plain(socket.remoteAddress)} ${socket.remotePort}\n`);
      const lines = createInterface(socket);
      lines.on("line", (text) => {
        if (text === "bye") socket.end();
        else socket.write(`${me} ${text}\n`);
      });
      // The line reader re-emits socket errors, such as a reset from a disconnected client.
      lines.on("error", () => undefined);
    });
    server.on("error", reject);
    const close = () => {
      server.close();
      for (const socket of open) socket.destroy();
    };
    server.listen({ host: address, port, backlog: 511 }, () => resolve(() => ({ close, count: () => count })));
  });
}

interface Served {
  readonly close: () => void;
  readonly count: () => number;
}

function serveUdp(address: string, port: number): Promise<() => Served> {
  return new Promise((resolve, reject) => {
    let count = 0;
    const socket: Datagrams = createSocket(address.includes(":") ? "udp6" : "udp4");
    socket.on("message", (text, from) => {
      count++;
      socket.send(`${address} ${text} ${from.address} ${from.port}`, from.port, from.address);
    });
    socket.on("error", reject);
    socket.bind(port, address, () => resolve(() => ({ close: () => socket.close(), count: () => count })));
  });
}

/** Opens a UDP flow from one port to one address. The socket is unconnected, so it receives no ICMP errors. */
function openUdp(address: string, port: number, localPort: number | undefined): Promise<Conversation> {
  const socket = createSocket(address.includes(":") ? "udp6" : "udp4");
  let onMessage: (text: string, from: string) => void = () => undefined;
  socket.on("message", (text, from) => onMessage(text.toString(), from.address));
  socket.on("error", () => undefined);
  let number = 0;
  const conversation: Conversation = {
    exchange: (text, timeoutMs) =>
      new Promise((resolve) => {
        // Tag each request so that a late reply is not attributed to the next one.
        const mark = `${text}#${++number}`;
        const timer = setTimeout(() => resolve("timeout"), timeoutMs);
        onMessage = (received, from) => {
          if (!received.includes(` ${mark} `)) return;
          clearTimeout(timer);
          resolve(from === address ? received.replace(mark, text) : `answer from ${from}`);
        };
        socket.send(mark, port, address, () => undefined);
      }),
    close: () => socket.close(),
  };
  return new Promise((resolve) => {
    socket.bind(localPort ?? 0, address.includes(":") ? "::" : "0.0.0.0", () => resolve(conversation));
  });
}

/** Converts an IPv4-mapped IPv6 address from a dual-stack socket to plain IPv4. */
function plain(address: string | undefined): string {
  return (address ?? "").replace(/^::ffff:/, "");
}

async function answer(command: PeerCommand): Promise<PeerResult["value"]> {
  switch (command.do) {
    case "serve": {
      const serve = command.protocol === "tcp" ? serveTcp : serveUdp;
      services.set(serviceKey(command), (await serve(command.address, command.port))());
      return "serving";
    }
    case "end": {
      services.get(serviceKey(command))?.close();
      services.delete(serviceKey(command));
      return "ended";
    }
    case "count":
      return services.get(serviceKey(command))?.count() ?? 0;
    case "probe":
      return probe(command);
    case "open": {
      const { address, port, localPort } = command;
      const conversation = command.protocol === "tcp" ? dial(command) : await openUdp(address, port, localPort);
      connections.set(command.id, conversation);
      return command.protocol === "tcp" ? conversation.exchange("", command.timeoutMs) : "open";
    }
    case "exchange":
      return connections.get(command.connection)?.exchange(command.text, command.timeoutMs) ?? "closed";
    case "close":
      connections.get(command.connection)?.close();
      connections.delete(command.connection);
      return "closed";
  }
}

function serviceKey({ protocol, address, port }: { protocol: string; address: string; port: number }): string {
  return `${protocol} ${address} ${port}`;
}

function reply(answered: PeerResult): void {
  process.stdout.write(`${JSON.stringify(answered)}\n`);
}

const input = createInterface(process.stdin);
input.on("line", (line) => {
  const command = JSON.parse(line) as PeerCommand;
  answer(command).then(
    (value) => reply({ id: command.id, value }),
    (error: Error) => reply({ id: command.id, error: error.message }),
  );
});
input.on("close", () => process.exit());
reply({ id: 0, value: "ready" });
