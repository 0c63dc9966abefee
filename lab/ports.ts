import { tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { PortMapping } from "./runtime.ts";

const PROTOCOLS = ["tcp", "udp", "sctp"] as const;

/** Parses `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`. IPv6 addresses must be in brackets. Throws `invalid`. */
export function parsePublish(text: string): PortMapping {
  const match = /^(?:(?:\[([^\]]*)\]|([^:[\]]*)):)?(\d{1,5}):(\d{1,5})(?:\/([a-z]+))?$/.exec(text);
  const [, address6, address4, host = "", container = "", name = "tcp"] = match ?? [];
  const hostPort = parsePort(host, text);
  const containerPort = parsePort(container, text);
  const protocol = PROTOCOLS.find((known) => known === name);
  if (protocol === undefined) throw invalidMappingError(text, `the protocol must be one of ${PROTOCOLS.join(", ")}`);
  const hostIP = address6 ?? address4;
  if (hostIP === undefined) return { hostPort, containerPort, protocol };
  if (tryParseIp(hostIP) === undefined)
    throw invalidMappingError(text, `${JSON.stringify(hostIP)} is not an IP address`);
  return { hostPort, containerPort, protocol, hostIP };
}

function parsePort(digits: string, text: string): number {
  const port = Number(digits);
  if (digits === "" || port < 1 || port > 65_535)
    throw invalidMappingError(text, "a port must be a number from 1 to 65535");
  return port;
}

function invalidMappingError(text: string, reason: string): NetError {
  return new NetError("invalid", {
    tried: `publish ${JSON.stringify(text.slice(0, 100))}`,
    reason,
    remedy: "use a value such as 8080:80, 127.0.0.1:5353:53/udp or [fd77::1]:8080:80",
  });
}
