import { formatIp, ipFromBytes } from "../../lib/address.ts";
import type { Edge, EdgeCounts } from "../../lib/net/edge.ts";
import type { CounterDelta } from "./counters-baseline.ts";
import { type EdgeTraffic, NO_COUNTS } from "./edge.ts";
import { type CounterKind, KINDS, PROTOCOLS, SAMPLING_RATES } from "./table.ts";

/** The length of a padded port or of the kind field, in hexadecimal digits. */
const WORD_DIGITS = 8;

/** The count to which each kind of counter contributes, and the amount. */
const CONTRIBUTIONS: Readonly<Record<CounterKind, readonly [keyof EdgeCounts, (delta: CounterDelta) => number]>> = {
  attempts: ["attempts", ({ packets }) => packets],
  accepted: ["accepted", ({ packets }) => packets],
  resets: ["resets", ({ packets }) => packets],
  sent_large: ["sentBytes", ({ bytes }) => bytes * SAMPLING_RATES.large],
  received_large: ["receivedBytes", ({ bytes }) => bytes * SAMPLING_RATES.large],
  sent_small: ["sentBytes", ({ bytes }) => bytes * SAMPLING_RATES.small],
  received_small: ["receivedBytes", ({ bytes }) => bytes * SAMPLING_RATES.small],
};

/** Combines the increments of kernel counters into edges. */
export class EdgeSums {
  readonly #edges = new Map<string, Edge & Record<keyof EdgeCounts, number>>();

  /** Ignores a key that the table's rules cannot have created. */
  add(delta: CounterDelta): void {
    const ends = delta.key.slice(0, -WORD_DIGITS);
    // The last field is a little-endian number below 256.
    const tag = Number.parseInt(delta.key.slice(ends.length, ends.length + 2), 16);
    const kind = KINDS[Math.floor(tag / PROTOCOLS.length)];
    const protocol = PROTOCOLS[tag % PROTOCOLS.length];
    if (kind === undefined || protocol === undefined) return;
    const edge = this.#edges.get(protocol + ends) ?? { protocol, ...decodeEnds(ends), ...NO_COUNTS };
    this.#edges.set(protocol + ends, edge);
    const [count, amount] = CONTRIBUTIONS[kind];
    edge[count] += amount(delta);
  }

  list(): EdgeTraffic[] {
    return [...this.#edges.values()];
  }
}

function decodeEnds(ends: string): Omit<Edge, "protocol"> {
  const digits = (ends.length - WORD_DIGITS) / 3;
  const address = (index: number) =>
    formatIp(ipFromBytes(Uint8Array.fromHex(ends.slice(index * digits, (index + 1) * digits))));
  const port = Number.parseInt(ends.slice(3 * digits, 3 * digits + 4), 16);
  return { client: address(0), destination: address(1), port, backend: address(2) };
}
