import { lookup } from "node:dns/promises";
import { formatIp, tryParseIp } from "../lib/address.ts";

/** Resolves each distinct host and returns a lookup function. A host that fails to resolve has no addresses. */
export async function resolveHosts(hosts: Iterable<string>): Promise<(host: string) => readonly string[]> {
  const known = new Map<string, readonly string[]>();
  await Promise.all([...new Set(hosts)].map(async (host) => known.set(host, await resolveHost(host))));
  return (host) => known.get(host) ?? [];
}

async function resolveHost(host: string): Promise<readonly string[]> {
  const ip = tryParseIp(host);
  if (ip !== undefined) return [formatIp(ip)];
  try {
    return (await lookup(host, { all: true })).map(({ address }) => address);
  } catch {
    return [];
  }
}
