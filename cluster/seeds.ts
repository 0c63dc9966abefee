import { formatEndpoint } from "../gossip/endpoint.ts";
import { tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";

const MAX_SEEDS = 64;

/**
 * Parses a seed list such as `10.0.0.1, 10.0.0.2:7000, [fd00::3]:62501` into `address:port` strings, with `port` as the
 * default. Throws a NetError `invalid` for a malformed entry. Hostnames are not supported, so that a node can start
 * while DNS is down.
 */
export function parseSeeds(text: string, port: number): string[] {
  const words = text.split(/[\s,]+/).filter((word) => word !== "");
  if (words.length > MAX_SEEDS)
    throw invalidSeedError(text, `the list has ${words.length} nodes; the limit is ${MAX_SEEDS}`);
  return words.map((word) => parseSeed(word, port));
}

function parseSeed(word: string, port: number): string {
  if (tryParseIp(word) !== undefined) return formatEndpoint(word, port);
  const [, bracketed, plain, digits = ""] = /^(?:\[([^\]]*)\]|([^:]*)):(\d{1,5})$/.exec(word) ?? [];
  const host = bracketed ?? plain ?? "";
  const seedPort = Number(digits);
  if (tryParseIp(host) === undefined || seedPort < 1 || seedPort > 65_535) {
    throw invalidSeedError(word, "expected an IP address with an optional port");
  }
  return formatEndpoint(host, seedPort);
}

function invalidSeedError(text: string, said: string): NetError {
  const remedy = "use a list such as 10.0.0.1,10.0.0.2,10.0.0.3";
  return new NetError("invalid", { tried: `join through ${JSON.stringify(text.slice(0, 80))}`, said, remedy });
}
