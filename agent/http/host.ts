import { tryParseIp } from "../../lib/address.ts";
import { HttpError } from "./http-error.ts";

/**
 * Rejects a request unless `Host` is an IP address, `localhost` or one of `names`. This prevents DNS rebinding: a
 * malicious site can point its hostname at loopback, but the browser still sends that hostname in `Host`.
 */
export function checkHost(host: string | undefined, names: ReadonlySet<string>): void {
  if (isAllowedHost(host ?? "", names)) return;
  throw new HttpError(421, "permission", {
    tried: "accept the request",
    reason: `the Host header ${JSON.stringify((host ?? "").slice(0, 100))} is not allowed`,
    remedy: "use localhost or an IP address, such as http://127.0.0.1:62080/, or add the hostname to api_names",
  });
}

export function isAllowedHost(host: string, names: ReadonlySet<string>): boolean {
  const name = hostName(host);
  return name === "localhost" || names.has(name) || tryParseIp(name) !== undefined;
}

/** Strips the port and brackets from a `Host` value (RFC 9110, section 7.2). Returns "" if the value is malformed. */
export function hostName(host: string): string {
  const [, bracketed, plain] = /^(?:\[([^\]]*)\]|([^:[\]]*))(?::\d{1,5})?$/.exec(host) ?? [];
  return (bracketed ?? plain ?? "").toLowerCase();
}
