import type { ClientNamer, HttpRequest, Peer } from "../../lib/listeners/http-server.ts";
import { hostName } from "./host.ts";
import { HttpError } from "./http-error.ts";

/** The UID that owns the client socket, `gone` if the socket is closed, or `remote` if it is on another host. */
export type Owner = number | "gone" | "remote";

/** The API's access policy. */
export interface Access {
  /** Lowercase hostnames allowed in the `Host` header, in addition to IP addresses and `localhost`. */
  readonly names: ReadonlySet<string>;
  /** UIDs with write access, in addition to root. */
  readonly users: ReadonlySet<number>;
  /** Whether to accept write requests from proxies and other hosts. */
  readonly remoteChanges: boolean;
  /** Set on a host migrated from DC/OS, where Admin Router forwards requests with hostnames that are not configured. */
  readonly adminRouter?: { readonly apiPort: number };
  /** Looks up the socket's owner in the kernel. */
  readonly ownerOf: (peer: Peer) => Owner;
  /** Gives each local user separate limits. It runs for every connection, and plays no part in authorization. */
  readonly nameClient?: ClientNamer;
}

/** Headers that indicate a proxy. Any client can forge these headers, so they are never sufficient for access. */
const FORWARDED = ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

export function isForwarded(headers: Headers): boolean {
  return FORWARDED.some((name) => headers.has(name));
}

/** Throws an HttpError 403 unless the client has write access. */
export function authorizeWrite({ headers }: HttpRequest, peer: Peer | undefined, access: Access, tried: string): void {
  const refuse = (reason: string, remedy: string): never => {
    throw new HttpError(403, "permission", { tried, reason, remedy });
  };
  const host = headers.get("host") ?? "";
  // Prevent cross-site request forgery.
  if (!isSameOrigin(headers, host)) refuse("cross-origin requests cannot make changes", "run the command on the node");
  const proxied = isForwarded(headers) || access.names.has(hostName(host));
  const remedy = "send the request directly from the node, or set api_remote_changes to yes";
  if (proxied && !access.remoteChanges) refuse("the request came through a proxy", remedy);
  const owner = peer === undefined ? "gone" : access.ownerOf(peer);
  if (owner === "remote" && !access.remoteChanges) refuse("the request came from another host", remedy);
  if (owner === "gone") refuse("the client has disconnected", "keep the connection open until the response arrives");
  if (typeof owner === "number" && owner !== 0 && !access.users.has(owner))
    refuse(`user ${owner} has read-only access`, "run as root, or add the user to api_users");
}

export function hasWriteAccess(request: HttpRequest, peer: Peer | undefined, access: Access): boolean {
  try {
    authorizeWrite(request, peer, access, "");
    return true;
  } catch {
    return false;
  }
}

/** For a response that would be useless without the raw configuration of a pool. */
export function rawConfigurationError(tried: string, pool: string): HttpError {
  return privateDataError(tried, `pool ${pool} has raw HAProxy configuration, which can contain credentials`);
}

export function privateDataError(tried: string, reason: string): HttpError {
  return new HttpError(403, "permission", {
    tried,
    reason: `write access is required, because ${reason}`,
    remedy: "run the command on the node as root, or add the user to api_users",
  });
}

function isSameOrigin(headers: Headers, host: string): boolean {
  const site = headers.get("sec-fetch-site") ?? "none";
  const origin = headers.get("origin");
  if (site !== "none" && site !== "same-origin") return false;
  return origin === null || origin.replace(/^https?:\/\//, "") === host;
}
