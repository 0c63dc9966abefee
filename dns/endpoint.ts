import { type Ip, tryParseIp } from "../lib/address.ts";

/** The address and port of a DNS server, for both UDP and TCP. */
export interface Endpoint {
  readonly ip: Ip;
  /** When listening, 0 lets the kernel choose a port. */
  readonly port: number;
}

/** The default port (RFC 1035 section 4.2). */
export const DNS_PORT = 53;

/** Parses `10.0.0.1`, `10.0.0.1:5353`, `fd01::1` or `[fd01::1]:5353`. Returns undefined for invalid input. */
export function tryParseUpstream(text: string): Endpoint | undefined {
  const bareAddress = tryParseIp(text);
  if (bareAddress !== undefined) return { ip: bareAddress, port: DNS_PORT };
  const [, ipv6Text, ipv4Text, digits] = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text) ?? [];
  const ip = tryParseIp(ipv6Text ?? ipv4Text ?? "");
  const port = Number(digits);
  if (ip === undefined || (ipv6Text !== undefined) !== (ip.family === 6) || port < 1 || port > 65_535) return undefined;
  return { ip, port };
}
