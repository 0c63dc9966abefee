import { formatHostPort } from "../lib/net/endpoint.ts";

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** Splits `10.0.0.1:62501` or `[fd00::1]:62501` into host and port. */
export function parseEndpoint(text: string): HostPort {
  const colon = text.lastIndexOf(":");
  return { host: text.slice(0, colon).replace(/^\[|\]$/g, ""), port: Number(text.slice(colon + 1)) };
}

/** The inverse of {@link parseEndpoint}. Converts IPv4-mapped IPv6 addresses to IPv4. */
export function formatEndpoint(host: string, port: number): string {
  const plain = host.replace(/^::ffff:(?=\d+\.)/, "");
  return formatHostPort(plain, port);
}
