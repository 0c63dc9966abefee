import type { Cancel, Clock } from "../clock.ts";

/** The internals of node-zookeeper-client that this module patches. The library version is pinned. */
interface ConnectionManager {
  readonly socket?: { destroy(): void } | null;
  /** The session timeout that the server has granted, and its share for each server. */
  readonly sessionTimeout: number;
  readonly connectTimeout: number;
  /** A partially received response. */
  pendingBuffer: Uint8Array | null;
  findNextServer(connect: (server: unknown) => void): void;
  onSocketData(bytes: Uint8Array): void;
}

/**
 * Patches a client so that connection errors cannot crash the process. Returns a function that closes the connection
 * permanently. The unpatched library:
 * - Throws from its socket handler if it cannot parse a response.
 * - Produces unparsable responses itself, by reconnecting after close and by keeping partial data from a broken
 *   connection.
 * - Stays with a server that has fallen silent, although the session could continue on another one.
 * - Leaks its socket if the server does not acknowledge the close request.
 */
export function guardConnection(client: object, clock: Clock): () => void {
  const manager: ConnectionManager = Reflect.get(client, "connectionManager");
  const { findNextServer, onSocketData } = manager;
  let isClosed = false;
  let cancelSilence: Cancel = () => {};
  const limitSilence = (limitMs: number): void => {
    cancelSilence();
    if (!isClosed) cancelSilence = clock.schedule(limitMs, () => manager.socket?.destroy());
  };
  manager.findNextServer = (connect) => {
    manager.pendingBuffer = null;
    findNextServer.call(manager, (server) => {
      limitSilence(manager.connectTimeout);
      if (!isClosed) connect(server);
    });
  };
  manager.onSocketData = (bytes) => {
    try {
      onSocketData.call(manager, bytes);
      // The library sends a ping after a third of the session timeout. Apache's client waits as long as this.
      limitSilence((2 * manager.sessionTimeout) / 3);
    } catch {
      // Pending requests fail as they do after any connection loss.
      manager.socket?.destroy();
    }
  };
  return () => {
    isClosed = true;
    cancelSilence();
    manager.socket?.destroy();
  };
}
