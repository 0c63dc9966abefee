import { networkInterfaces } from "node:os";
import { parseIp } from "../lib/address.ts";
import type { Endpoint } from "./endpoint.ts";

/** Expands a wildcard endpoint to the host's current addresses of that family. */
export function expandWildcardEndpoint({ ip, port }: Endpoint): Endpoint[] {
  if (ip.value !== 0n) return [{ ip, port }];
  const addresses = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  const ips = addresses.map(({ address }) => parseIp(address.replace(/%.*$/, "")));
  return ips.filter(({ family }) => family === ip.family).map((each) => ({ ip: each, port }));
}
