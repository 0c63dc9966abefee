import type { Tuple } from "../../kernel/conntrack/linux.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { adoptConnections, type OpenConnection } from "../../kernel/packet-path/conntrack/adopt.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { Steps } from "../../lib/scheduling/steps.ts";
import {
  type Counts,
  type EdgeTable,
  readCounts,
  readLinks,
  type StoredEdge,
  type StoredFlow,
} from "./kernel/edges/table.ts";
import { PROTOCOL } from "./kernel/headers.ts";

/** An edge without flows is forgotten after this time. */
const IDLE_MS = 300_000;
const FLOWS_PER_STEP = 256;

export interface EdgesOptions {
  readonly kernel: Kernel;
  readonly clock: Clock;
  readonly log: Log;
  /** Receives the traffic of an edge since its last call. */
  readonly countEdge: (edge: Tuple, counts: Counts, isClientLocal: boolean) => void;
}

/** Counts and removes the edges that the programs have learned. The programs must be paused during each generator. */
export class Edges {
  readonly #tables: readonly EdgeTable[];
  readonly #options: EdgesOptions;
  readonly #counted = new Map<string, { readonly counts: Counts; readonly usedAt: number }>();

  constructor(tables: readonly EdgeTable[], options: EdgesOptions) {
    this.#tables = tables;
    this.#options = options;
  }

  /** Counts the traffic, and deletes what has expired. Returns the number of flows before that. */
  *sweep(): Steps<number> {
    let flows = 0;
    for (const table of this.#tables) {
      const edges = table.listEdges();
      // A flow cannot outlive its edge.
      if (edges.length === 0) continue;
      const { open = [], closing = [], expired = [] } = table.listFlows();
      flows += open.length + closing.length + expired.length;
      yield;
      table.delete("flows", expired);
      const idle = new Map<string, StoredEdge>();
      for (const edge of edges) {
        if (this.#count(edge) >= IDLE_MS) idle.set(edge.edgeId, edge);
        yield;
      }
      for (const flow of idle.size > 0 ? [...open, ...closing] : []) idle.delete(flow.edgeId);
      this.#delete(table, [...idle.values()]);
    }
    return flows;
  }

  /** Gives the flows of these edges to conntrack, so that nftables judges their next packets, and removes the edges. */
  *retire(isAffected: (edge: StoredEdge) => boolean): Steps<void> {
    const { kernel } = this.#options;
    const ports = new Map<number, boolean>([[0, true]]);
    const exists = (port: number): boolean => ports.getOrInsertComputed(port, () => kernel.linkAt(port) !== undefined);
    for (const table of this.#tables) {
      const edges = table.listEdges().filter(isAffected);
      if (edges.length === 0) continue;
      try {
        const hasEnds = new Map(edges.map((edge) => [edge.edgeId, readLinks(edge).every(exists)]));
        const { open = [], closing = [], expired = [] } = table.listFlows();
        for (let start = 0; start < open.length; start += FLOWS_PER_STEP) {
          const flows = open.slice(start, start + FLOWS_PER_STEP).filter(({ edgeId }) => hasEnds.has(edgeId));
          // The flows of an ended container must not reach the next one that has its address.
          this.#adopt(flows.filter(({ edgeId }) => hasEnds.get(edgeId)));
          table.delete("flows", flows);
          yield;
        }
        table.delete("flows", [...closing.filter(({ edgeId }) => hasEnds.has(edgeId)), ...expired]);
      } finally {
        for (const edge of edges) this.#count(edge);
        this.#delete(table, edges);
      }
    }
  }

  /** A failure must not delay a revocation. Conntrack then takes a flow's next sender for its client. */
  #adopt(flows: readonly StoredFlow[]): void {
    const { kernel, log } = this.#options;
    const connections = flows.map(({ tuple }) => toOpenConnection(tuple));
    try {
      if (connections.length > 0) kernel.enter(() => adoptConnections(connections, new Set(connections)));
    } catch (error) {
      log.warn("cannot track the connections that leave the shortcut", { problem: messageOf(error) });
    }
  }

  /** Returns the time for which the edge has counted nothing. */
  #count(edge: StoredEdge): number {
    const { clock, countEdge } = this.#options;
    const [id, counts, now] = [edge.edgeId, readCounts(edge), clock.monotonic()];
    const previous = this.#counted.get(id);
    if (previous !== undefined && Bun.deepEquals(previous.counts, counts)) return now - previous.usedAt;
    this.#counted.set(id, { counts, usedAt: now });
    const added = Object.entries(counts).map(([name, count]) => [
      name,
      count - (previous?.counts[name as keyof Counts] ?? 0),
    ]);
    if (added.some(([, count]) => count !== 0))
      countEdge(edge.tuple, Object.fromEntries(added), readLinks(edge)[0] !== 0);
    return 0;
  }

  #delete(table: EdgeTable, edges: readonly StoredEdge[]): void {
    table.delete("edges", edges);
    for (const { edgeId } of edges) this.#counted.delete(edgeId);
  }
}

function toOpenConnection({ protocol, source, sourcePort, destination, destinationPort }: Tuple): OpenConnection {
  return {
    protocol: protocol === PROTOCOL.tcp ? "tcp" : "udp",
    client: { ip: source, port: sourcePort },
    server: { ip: destination, port: destinationPort },
  };
}
