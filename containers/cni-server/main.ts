import { type SharedHost, serveRelayed } from "../../cni/relay/call.ts";
import {
  DECLINED,
  decodeCall,
  encodeOutcome,
  GREETING,
  MAX_CALL_BYTES,
  type Outcome,
  RELAY_SOCKET,
  type RelayedCall,
} from "../../cni/relay/wire.ts";
import { deleteLinkPromptly } from "../../kernel/links/removal.ts";
import { openLinux } from "../../kernel/linux.ts";
import { peerCredentials } from "../../kernel/sockets/peer.ts";
import { exitNow } from "../../kernel/system/ffi.ts";
import { linuxFiles, writeAll } from "../../kernel/system/file.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { ConnectionLimiter, type ConnectionSlot } from "../../lib/listeners/limiter.ts";
import { listenAt } from "../../lib/listeners/socket-file.ts";
import { getListenerStats } from "../../lib/listeners/stats.ts";
import { compareNamespaces, readCgroup, readNamespaces } from "./caller.ts";
import type { CniServerStatus } from "./rules.ts";

/** Time allowed for in-flight calls after the agent exits. */
const DRAIN_TIMEOUT_MS = 1000;

interface Exchange {
  received: Buffer;
  readonly peer: { readonly pid: number; readonly uid: number };
  slot?: ConnectionSlot | undefined;
  /** The unsent part of the reply. Undefined until the call has run. */
  reply?: Buffer;
}

interface CallStats {
  readonly calls: Record<keyof CniServerStatus["calls"], number>;
  isolatedCaller?: string | undefined;
}

/**
 * Runs the CNI server, which executes the calls that relays (cni/relay/relay.c) forward from container runtimes. At
 * startup, the server prints one line: `ready` or an error. Whenever it receives data on standard input, it prints its
 * status as a line of JSON. It runs until its standard input closes, which happens when the agent exits.
 */
export async function main(): Promise<void> {
  const kernel = openLinux();
  const host = { kernel: () => kernel, deleteLink: deleteLinkPromptly, files: linuxFiles, clock: systemClock };
  const stats: CallStats = { calls: { served: 0, declined: 0, other_mount_namespace: 0 } };
  try {
    const { server, remove } = listenAt(RELAY_SOCKET, (unix) =>
      Bun.listen({ unix, socket: createHandler(host, stats) }),
    );
    writeAll(1, "standard output", "ready\n");
    for await (const _ of Bun.stdin.stream()) printStatus(stats);
    remove();
    server.stop();
    setTimeout(() => exitNow(0), DRAIN_TIMEOUT_MS).unref();
  } catch (error) {
    writeAll(1, "standard output", `${messageOf(error)}\n`);
    exitNow(1);
  }
}

function printStatus(stats: CallStats): void {
  const status: CniServerStatus = { ...stats, listener: getListenerStats("cni").report(systemClock.monotonic()) };
  try {
    writeAll(1, "standard output", `${JSON.stringify(status)}\n`);
  } catch {
    // The agent has exited, so standard input is about to close.
  }
}

function createHandler(host: SharedHost, stats: CallStats): Bun.SocketHandler<Exchange> {
  const serverNamespaces = readNamespaces(process.pid);
  const limiter = new ConnectionLimiter("cni", systemClock);
  /**
   * Executes a call only if the relay runs as root and shares the server's namespaces. If the relay was killed while it
   * waited, the call is declined, because the runtime may already have completed DEL for the container.
   */
  const execute = (call: RelayedCall, { pid, uid }: Exchange["peer"]): Outcome => {
    const namespaces = uid === 0 ? compareNamespaces(pid, serverNamespaces) : "different";
    if (namespaces === "mount") {
      stats.calls.other_mount_namespace += 1;
      stats.isolatedCaller = readCgroup(pid);
      return DECLINED;
    }
    const outcome = namespaces === "same" ? serveRelayed(call, host) : DECLINED;
    stats.calls[outcome === DECLINED ? "declined" : "served"] += 1;
    const isServedAdd = outcome !== DECLINED && call.env["CNI_COMMAND"] === "ADD";
    // A runtime keeps its cgroup if it is restarted without its own mount namespace.
    if (isServedAdd && stats.isolatedCaller !== undefined && stats.isolatedCaller === readCgroup(pid))
      stats.isolatedCaller = undefined;
    return outcome;
  };
  return {
    open(socket) {
      const peer = peerCredentials((socket as unknown as { readonly fd: number }).fd);
      socket.data = { received: Buffer.alloc(0), peer };
      socket.write(GREETING);
      socket.data.slot = limiter.admit(`process ${peer.pid}`, () => {
        // Decline the call before closing the connection. Without a reply, the relay would have to assume that the
        // server had started to execute the call.
        if (socket.data.reply === undefined) socket.write(encodeOutcome(DECLINED));
        socket.close();
      });
    },
    data(socket, part) {
      const exchange = socket.data;
      if (exchange.reply !== undefined) return;
      exchange.received = Buffer.concat([exchange.received, part]);
      if (exchange.received.length > MAX_CALL_BYTES) return socket.terminate();
      const call = decodeCall(exchange.received);
      if (call === undefined) return;
      exchange.reply = encodeOutcome(execute(call, exchange.peer));
      exchange.slot?.touch();
      sendReply(socket);
    },
    drain: sendReply,
    error: (socket) => socket.terminate(),
    close: (socket) => socket.data?.slot?.release(),
  };
}

function sendReply(socket: Bun.Socket<Exchange>): void {
  const { reply } = socket.data;
  if (reply === undefined) return;
  const sent = socket.write(reply);
  if (sent < 0 || sent === reply.length) socket.end();
  else socket.data.reply = reply.subarray(sent);
}
