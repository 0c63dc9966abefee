import { inNetns } from "../../kernel/netns.ts";
import { netnsCookie, openAllNetns } from "../../kernel/netns-list.ts";
import { type ConnectedSocket, SocketDiag } from "../../kernel/socket-diag.ts";
import { hasErrno } from "../../lib/error.ts";
import type { ServiceKey } from "../service.ts";
import { type Connection, connectionsIn } from "./socket-connections.ts";
import { ENDPOINT_BYTES } from "./socket-layout.ts";
import type { SocketMaps } from "./socket-resources.ts";

/** A connected socket whose backend has been removed. */
interface OrphanedSocket extends Connection {
  readonly backend: ServiceKey;
}

/** Terminates connections to removed backends. */
export class ConnectionTerminator {
  /**
   * The service and backend pair of each handled socket, by cookie. A socket counts as handled if it was terminated or
   * if two searches missed it (it is disconnected or inaccessible). Its BPF map entry stays until the socket closes,
   * because a deletion from user space could race with reuse of the entry.
   */
  #settled = new Map<bigint, string>();
  #missed: ReadonlySet<bigint> = new Set();

  /** True if some sockets were not found and need a second search. */
  get isLooking(): boolean {
    return this.#missed.size > 0;
  }

  /**
   * Terminates orphaned connections of the services whose hex key passes `isAffected`. Throws kernel errors. Without
   * CONFIG_INET_DIAG_DESTROY, connections stay open.
   */
  end(maps: SocketMaps, concerns: (service: string) => boolean): void {
    const orphaned = this.#findOrphaned(maps, concerns);
    const found = new Set(orphaned.length > 0 ? endAll(orphaned) : []);
    const missed = new Set<bigint>();
    for (const { cookie, pair } of orphaned) {
      if (found.has(cookie) || this.#missed.has(cookie)) this.#settled.set(cookie, pair);
      else missed.add(cookie);
    }
    this.#missed = missed;
  }

  /** Returns the orphaned sockets that still need handling, and prunes outdated records of handled ones. */
  #findOrphaned(maps: SocketMaps, concerns: (service: string) => boolean): OrphanedSocket[] {
    const known = new Map<string, boolean>();
    const isMember = (pair: string): boolean => {
      const is = known.get(pair) ?? maps.members.get(Uint8Array.fromHex(pair)) !== undefined;
      known.set(pair, is);
      return is;
    };
    const orphaned: OrphanedSocket[] = [];
    const settled = new Map<bigint, string>();
    for (const { cookie, pair, netns, backend } of connectionsIn(maps)) {
      if (this.#settled.get(cookie) === pair) {
        if (!isMember(pair)) settled.set(cookie, pair);
      } else if (backend !== undefined && concerns(pair.slice(0, 2 * ENDPOINT_BYTES)) && !isMember(pair)) {
        orphaned.push({ cookie, pair, netns, backend });
      }
    }
    this.#settled = settled;
    return orphaned;
  }
}

/** Terminates the sockets in all namespaces and returns the cookies of those found. */
function endAll(sockets: readonly OrphanedSocket[]): bigint[] {
  const found: bigint[] = [];
  for (const netns of openAllNetns()) {
    try {
      const cookie = netnsCookie(netns);
      const here = cookie === undefined ? sockets : sockets.filter((socket) => socket.netns === cookie);
      if (here.length > 0) found.push(...inNetns(netns, () => endHere(here)));
    } finally {
      netns.close();
    }
  }
  return found;
}

function endHere(sockets: readonly OrphanedSocket[]): bigint[] {
  const diag = SocketDiag.open();
  try {
    const found = connectedAmong(diag, sockets);
    diag.destroy(found);
    return found.map(({ cookie }) => cookie);
  } catch (error) {
    if (hasErrno(error, "EOPNOTSUPP") || hasErrno(error, "ENOENT")) return [];
    throw error;
  } finally {
    diag.close();
  }
}

function connectedAmong(diag: SocketDiag, sockets: readonly OrphanedSocket[]): ConnectedSocket[] {
  const cookies = new Set(sockets.map(({ cookie }) => cookie));
  return (["tcp", "udp"] as const).flatMap((protocol) => {
    const backends = sockets.map(({ backend }) => backend).filter((backend) => backend.protocol === protocol);
    const distinct = new Map(backends.map((backend) => [`${backend.ip.value} ${backend.port}`, backend]));
    return diag.connected(protocol, [...distinct.values()]).filter(({ cookie }) => cookies.has(cookie));
  });
}
