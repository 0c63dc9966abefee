import type { ServiceKey } from "../service.ts";
import { CELL_VALUE, CONNECTION_VALUE, decodeEndpoint, ENDPOINT_BYTES, PAIR_BYTES, PART } from "./socket-layout.ts";
import type { SocketMaps } from "./socket-resources.ts";

/** A connected socket recorded by the eBPF programs. */
export interface Connection {
  /** The socket cookie. */
  readonly cookie: bigint;
  /** The service and backend, hex-encoded. */
  readonly pair: string;
  /** Cookie of the network namespace in which the socket was connected. */
  readonly netns: bigint;
  /** Undefined if the entry is malformed. */
  readonly backend: ServiceKey | undefined;
}

type Dump = ReturnType<SocketMaps["connections"]["dump"]>;

/** Dumps the connection array and the overflow map at once, and decodes their sockets on demand. */
export function readConnections({ connections, crowded }: SocketMaps): Generator<Connection> {
  return decodeConnections(connections.dump(), crowded.dump());
}

function* decodeConnections(parts: Dump, { keys, values, count }: Dump): Generator<Connection> {
  const cells = toDataView(parts.values);
  for (let part = 0; part < parts.count; part++) {
    const end = (part + 1) * PART.bytes;
    for (let cellOffset = part * PART.bytes + PART.cells; cellOffset < end; cellOffset += CELL_VALUE.bytes) {
      const cookie = cells.getBigUint64(cellOffset + CELL_VALUE.cookie, true);
      if (cookie !== 0n) yield decodeConnection(cells, cellOffset + CELL_VALUE.connection, cookie);
    }
  }
  const [cookies, connected] = [toDataView(keys), toDataView(values)];
  for (let index = 0; index < count; index++) {
    yield decodeConnection(connected, index * CONNECTION_VALUE.bytes, cookies.getBigUint64(index * 8, true));
  }
}

function toDataView(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function decodeConnection(view: DataView, offset: number, cookie: bigint): Connection {
  const pair = offset + CONNECTION_VALUE.pair;
  return {
    cookie,
    pair: new Uint8Array(view.buffer, view.byteOffset + pair, PAIR_BYTES).toHex(),
    netns: view.getBigUint64(offset + CONNECTION_VALUE.netns, true),
    backend: decodeEndpoint(view, pair + ENDPOINT_BYTES),
  };
}
