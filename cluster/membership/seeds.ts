import { formatEndpoint, parseEndpoint } from "../../gossip/endpoint.ts";
import { tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";

const MAX_SEEDS = 64;
const MAX_HOSTNAME_LENGTH = 253;
const HOSTNAME_LABEL = /^\w(?:[\w-]{0,61}\w)?$/;
/** getaddrinfo(3) would read a mistyped address such as `10.0.1` as another address. */
const NUMERIC_LABEL = /^(?:\d+|0x[\da-f]*)$/i;

/**
 * Parses a seed list such as `10.0.0.1, node-b:7000, [fd00::3]:62501` into `host:port` strings, with `port` as the
 * default. Hostnames are not resolved. Throws a NetError `invalid` for a malformed entry.
 */
export function parseSeeds(text: string, port: number): string[] {
  const entries = text.split(/[\s,]+/).filter((entry) => entry !== "");
  if (entries.length > MAX_SEEDS)
    throw invalidSeedError(text, `the list has ${entries.length} nodes; the limit is ${MAX_SEEDS}`);
  return entries.map((entry) => parseSeed(entry, port));
}

/** Returns true if a parsed seed contains a hostname instead of an IP address. */
export function isNamedSeed(seed: string): boolean {
  return tryParseIp(parseEndpoint(seed).host) === undefined;
}

function parseSeed(entry: string, port: number): string {
  if (tryParseIp(entry) !== undefined || isHostname(entry)) return formatEndpoint(entry, port);
  const [, bracketed, plain = "", digits = ""] = /^(?:\[([^\]]*)\]|([^:]*)):(\d{1,5})$/.exec(entry) ?? [];
  const host = bracketed ?? plain;
  const seedPort = Number(digits);
  if ((tryParseIp(host) === undefined && !isHostname(plain)) || seedPort < 1 || seedPort > 65_535) {
    throw invalidSeedError(entry, "expected an IP address or hostname with an optional port");
  }
  return formatEndpoint(host, seedPort);
}

export function isHostname(text: string): boolean {
  const labels = text.replace(/\.$/, "").split(".");
  return (
    text.length <= MAX_HOSTNAME_LENGTH &&
    labels.every((label) => HOSTNAME_LABEL.test(label)) &&
    !NUMERIC_LABEL.test(labels.at(-1) ?? "")
  );
}

function invalidSeedError(text: string, reason: string): NetError {
  const remedy = "use a list such as 10.0.0.1,10.0.0.2,10.0.0.3";
  return new NetError("invalid", { tried: `join through ${JSON.stringify(text.slice(0, 80))}`, reason, remedy });
}
