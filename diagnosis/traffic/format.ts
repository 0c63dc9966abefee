import type { Counts, MissingNode, Pair, TrafficParty } from "./report.ts";

// The CLI and the web UI share these formats, so this file is also compiled for the browser.

const BYTE_UNITS = ["B", "kB", "MB", "GB", "TB", "PB"];
const GAPS = { "no-response": "no response", "not-counting": "not counting", overflowed: "overflowed" } as const;
const MAX_NAMES_SHOWN = 5;
/** One sample counts as 96 kB for a 1,500-byte packet, and as up to 1 MB for an offloaded one. */
export const MIN_SAMPLED_BYTES = 5_000_000;

/** Uses decimal units, such as `1.25 MB`. */
export function formatBytes(bytes: number): string {
  const rounded = Number(bytes.toPrecision(3));
  if (rounded < 1000) return `${Math.ceil(rounded)} B`;
  const power = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log10(rounded) / 3));
  return `${rounded / 1000 ** power} ${BYTE_UNITS[power]}`;
}

/** Formats a rate such as `12/s`, or `3/min` if it is below one per second. */
export function formatRate(count: number, seconds: number): string {
  if (count === 0 || seconds === 0) return "0/s";
  const [rate, unit] = count >= seconds ? [count / seconds, "s"] : [(count * 60) / seconds, "min"];
  return `${rate >= 10 ? Math.round(rate) : Number(rate.toPrecision(2))}/${unit}`;
}

/** Returns undefined for an amount that is mostly sampling noise. */
export function formatSampledBytes(bytes: number): string | undefined {
  return bytes < MIN_SAMPLED_BYTES ? undefined : formatBytes(bytes);
}

/** Returns undefined for a rate that is mostly sampling noise. */
export function formatByteRate({ sentBytes, receivedBytes }: Counts, seconds: number): string | undefined {
  const bytes = sentBytes + receivedBytes;
  return bytes < MIN_SAMPLED_BYTES || seconds === 0 ? undefined : `${formatBytes(bytes / seconds)}/s`;
}

export function formatPairPort({ protocol, port }: Pair): string {
  return port === 0 ? protocol : `${protocol}/${port}`;
}

export function formatTrafficParty({ kind, name }: TrafficParty): string {
  return kind === "service" || kind === "dns" ? name : `${kind} ${name}`;
}

/** Returns one line for each cause. */
export function formatMissingNodes(nodes: readonly MissingNode[]): string[] {
  const byGap = Map.groupBy(nodes, ({ state, cause }) => `${GAPS[state]}: ${cause}`);
  return [...byGap].map(([gap, group]) => {
    const all = group.map(({ name }) => name);
    const rest = all.length > MAX_NAMES_SHOWN ? ` and ${all.length - MAX_NAMES_SHOWN} more` : "";
    return `${all.slice(0, MAX_NAMES_SHOWN).join(", ")}${rest}: ${gap}`;
  });
}
