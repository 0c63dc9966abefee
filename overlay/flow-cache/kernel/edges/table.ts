import type { BpfMap } from "../../../../kernel/bpf/map.ts";
import type { Field } from "../../../../kernel/bpf/struct.ts";
import type { Tuple } from "../../../../kernel/conntrack/linux.ts";
import type { Family } from "../../../../lib/address.ts";
import { readKernelClockNs } from "../control.ts";
import { decodeKey, encodeKey } from "../entries.ts";
import { defineKey, splitEnds } from "../headers.ts";
import { EDGE, FLOW, TIMEOUT_SECONDS } from "./layout.ts";

const COUNTS = ["attempts", "accepted", "resets", "sentBytes", "receivedBytes", "packets"] as const;
const NS_PER_SECOND = 1e9;
const ADDRESSES = { 4: splitEnds(defineKey(4).addresses), 6: splitEnds(defineKey(6).addresses) } as const;
const SOURCE_PORTS = { 4: splitEnds(defineKey(4).ports)[0], 6: splitEnds(defineKey(6).ports)[0] } as const;

export type Counts = Readonly<Record<(typeof COUNTS)[number], number>>;

/** An element of a dump. It decodes its fields on demand, because a busy node has a hundred thousand flows. */
class Element {
  constructor(
    private readonly dump: { readonly family: Family; readonly keys: Uint8Array; readonly values: DataView },
    private readonly keyBytes: number,
    private readonly valueAt: number,
    private readonly keyAt: number,
  ) {}

  get key(): Uint8Array {
    return this.dump.keys.subarray(this.keyAt, this.keyAt + this.keyBytes);
  }

  get tuple(): Tuple {
    return decodeKey(this.dump.family, this.key);
  }

  /** The client's and the server's address, in hexadecimal. */
  get ends(): string[] {
    const { key } = this;
    return ADDRESSES[this.dump.family].map(({ offset, bytes }) => key.subarray(offset, offset + bytes).toHex());
  }

  /** Identifies the edge, also for its flows. */
  get edgeId(): string {
    const { offset, bytes } = SOURCE_PORTS[this.dump.family];
    return this.key
      .slice()
      .fill(0, offset, offset + bytes)
      .toHex();
  }

  read({ offset, bytes }: Field): number {
    const [at, { values }] = [this.valueAt + offset, this.dump];
    return values.getUint32(at, true) + (bytes === 8 ? 2 ** 32 * values.getUint32(at + 4, true) : 0);
  }
}

export type StoredEdge = Element;
export type StoredFlow = Element;

export function readCounts(edge: StoredEdge): Counts {
  return Object.fromEntries(COUNTS.map((name) => [name, edge.read(EDGE[name])])) as Counts;
}

/** Returns the ports of the client and of the server. An end behind a tunnel has 0. */
export function readLinks(edge: StoredEdge): readonly [client: number, server: number] {
  return [edge.read(EDGE.clientLink), edge.read(EDGE.serverLink)];
}

/** The agent's side of the edges and flows of one address family. */
export class EdgeTable {
  constructor(
    readonly family: Family,
    private readonly edges: BpfMap,
    private readonly flows: BpfMap,
  ) {}

  listEdges(): StoredEdge[] {
    return this.#list(this.edges);
  }

  /** An expired flow never continues, and a `closing` one only to end its handshake. */
  listFlows(): Partial<Record<"open" | "closing" | "expired", StoredFlow[]>> {
    const nowNs = Number(readKernelClockNs());
    return Object.groupBy(this.#list(this.flows), (flow) => {
      const seconds = (flow.read(FLOW.until) - nowNs) / NS_PER_SECOND;
      if (seconds <= 0) return "expired";
      // The flow's last packet can be later than the reading of the clock.
      return seconds > 2 * TIMEOUT_SECONDS.closed ? "open" : "closing";
    });
  }

  hasFlow(tuple: Tuple): boolean {
    return this.flows.get(encodeKey(tuple)) !== undefined;
  }

  delete(kind: "edges" | "flows", elements: readonly Element[]): void {
    if (elements.length > 0) this[kind].deleteMany(Buffer.concat(elements.map(({ key }) => key)), elements.length);
  }

  #list(map: BpfMap): Element[] {
    const [{ keys, values, count }, { keyBytes, valueBytes }] = [map.dump(), map.spec];
    const dump = { family: this.family, keys, values: new DataView(values.buffer) };
    return Array.from(
      { length: count },
      (_, index) => new Element(dump, keyBytes, index * valueBytes, index * keyBytes),
    );
  }
}
