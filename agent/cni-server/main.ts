import { readlinkSync } from "node:fs";
import { type SharedHost, serveRelayed } from "../../cni/relay/call.ts";
import { DECLINED, decodeCall, encodeOutcome, GREETING, MAX_CALL_BYTES, RELAY_SOCKET } from "../../cni/relay/wire.ts";
import { exitNow } from "../../kernel/ffi.ts";
import { linuxFiles, writeAll } from "../../kernel/file.ts";
import { deleteLinkPromptly } from "../../kernel/link-removal.ts";
import { openLinux } from "../../kernel/linux.ts";
import { peerCredentials } from "../../kernel/socket-peer.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { listenAt } from "../../lib/socket-file.ts";

/** Relays beyond this limit are disconnected and fall back to running the executable. */
const MAX_CONNECTIONS = 512;
/** Time allowed for in-flight calls after the agent exits. */
const DRAIN_TIMEOUT_MS = 1000;
/** The /proc/PID entries that determine how a process resolves interface names, paths and PIDs. */
const NAMESPACE_LINKS = ["ns/net", "ns/mnt", "ns/pid", "root"];

interface Exchange {
  received: Buffer;
  /** The unsent part of the reply. Undefined until the call has run. */
  reply?: Buffer;
}

/**
 * Runs the child process that serves CNI relay calls. The process prints one line: `ready` or an error. It runs until
 * its standard input closes, which happens when the agent exits.
 */
export async function main(): Promise<void> {
  Bun.unsafe.setJITPolicy(1);
  const kernel = openLinux();
  const host = { kernel: () => kernel, deleteLink: deleteLinkPromptly, files: linuxFiles, clock: systemClock };
  try {
    const { server, remove } = listenAt(RELAY_SOCKET, (unix) => Bun.listen({ unix, socket: createHandler(host) }));
    writeAll(1, "standard output", "ready\n");
    for await (const _ of Bun.stdin.stream());
    remove();
    server.stop();
    setTimeout(() => exitNow(0), DRAIN_TIMEOUT_MS).unref();
  } catch (error) {
    writeAll(1, "standard output", `${messageOf(error)}\n`);
    exitNow(1);
  }
}

function createHandler(host: SharedHost): Bun.SocketHandler<Exchange> {
  const serverNamespaces = readNamespaces(process.pid);
  let connections = 0;
  /**
   * Accepts a relay only if it runs as root and shares the server's namespaces. A relay that was killed while waiting
   * is rejected, because the runtime may already have completed DEL for the container.
   */
  const isTrustedPeer = (socket: Bun.Socket<Exchange>) => {
    const { pid, uid } = peerCredentials((socket as unknown as { readonly fd: number }).fd);
    return uid === 0 && serverNamespaces !== undefined && readNamespaces(pid) === serverNamespaces;
  };
  return {
    open(socket) {
      socket.data = { received: Buffer.alloc(0) };
      if (++connections > MAX_CONNECTIONS) socket.end();
      else socket.write(GREETING);
    },
    data(socket, part) {
      const exchange = socket.data;
      if (exchange.reply !== undefined) return;
      exchange.received = Buffer.concat([exchange.received, part]);
      if (exchange.received.length > MAX_CALL_BYTES) return socket.terminate();
      const call = decodeCall(exchange.received);
      if (call === undefined) return;
      exchange.reply = encodeOutcome(isTrustedPeer(socket) ? serveRelayed(call, host) : DECLINED);
      sendReply(socket);
    },
    drain: sendReply,
    error: (socket) => socket.terminate(),
    close() {
      connections -= 1;
    },
  };
}

function sendReply(socket: Bun.Socket<Exchange>): void {
  const { reply } = socket.data;
  if (reply === undefined) return;
  const sent = socket.write(reply);
  if (sent < 0 || sent === reply.length) socket.end();
  else socket.data.reply = reply.subarray(sent);
}

/** Returns undefined if the process does not exist. */
function readNamespaces(pid: number): string | undefined {
  try {
    return NAMESPACE_LINKS.map((name) => readlinkSync(`/proc/${pid}/${name}`)).join();
  } catch {
    return undefined;
  }
}
