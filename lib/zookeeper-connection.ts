/** What we need of the inside of node-zookeeper-client, whose version is pinned. */
interface ConnectionManager {
  readonly socket?: { destroy(): void } | null;
  /** The beginning of an answer. */
  pendingBuffer: Uint8Array | null;
  findNextServer(connect: (server: unknown) => void): void;
  onSocketData(bytes: Uint8Array): void;
}

/**
 * Keeps a client's connection from ending the process. Left alone, the library
 *
 * - throws in the socket's handler at an answer that it can't read;
 * - makes such answers itself: it connects once more after it was closed, and joins half an answer of a connection
 *   that broke to the first one of the next;
 * - keeps its socket forever when the server doesn't answer the request to close.
 *
 * Returns what ends the connection for good.
 */
export function guardConnection(client: object): () => void {
  const manager: ConnectionManager = Reflect.get(client, "connectionManager");
  const { findNextServer, onSocketData } = manager;
  let isOver = false;
  manager.findNextServer = (connect) => {
    manager.pendingBuffer = null;
    findNextServer.call(manager, (server) => {
      if (!isOver) connect(server);
    });
  };
  manager.onSocketData = (bytes) => {
    try {
      onSocketData.call(manager, bytes);
    } catch {
      // Requests under way fail as at any loss of the connection.
      manager.socket?.destroy();
    }
  };
  return () => {
    isOver = true;
    manager.socket?.destroy();
  };
}
