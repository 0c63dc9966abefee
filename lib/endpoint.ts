import { formatIp, type Ip } from "./address.ts";

// Separate from address.ts, which the CNI plugins load at every container start.

/** Puts an IPv6 address in brackets, as URLs require. Returns an IPv4 address or a hostname unchanged. */
export function formatHost(host: string): string {
  return host.includes(":") ? `[${host}]` : host;
}

export function formatHostPort(host: string, port: number): string {
  return `${formatHost(host)}:${port}`;
}

/** Returns the canonical form, such as `10.0.0.1:53` or `[fd01::1]:53`. */
export function formatEndpoint({ ip, port }: { readonly ip: Ip; readonly port: number }): string {
  return formatHostPort(formatIp(ip), port);
}
