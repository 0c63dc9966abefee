import type { HttpRequest, Peer } from "../../lib/listeners/http-server.ts";
import { type Access, isForwarded } from "./access.ts";
import { checkHost, hostName } from "./host.ts";
import { HttpError } from "./http-error.ts";
import { matchesPath, type Target } from "./route.ts";

/** The read-only routes of the DC/OS daemon. Admin Router exposed these routes to every logged-in user. */
export const DAEMON_PATHS: readonly string[] = [
  "/lashup/key",
  "/status",
  "/v1/config",
  "/v1/enumerate",
  "/v1/hosts/{name}",
  "/v1/metrics",
  "/v1/metrics/{name}",
  "/v1/nodes",
  "/v1/records",
  "/v1/services/{name}",
  "/v1/version",
  "/v1/vips",
];

/** Admin Router's workers run as `nobody`, whose UID is 99 on CentOS 7 and 65534 elsewhere. */
const NOBODY = 65_534;
const FIRST_LOGIN_UID = 1000;

function isDaemonPath(requestPath: string): boolean {
  return DAEMON_PATHS.some((path) => matchesPath({ path }, requestPath));
}

/** Removes a trailing slash and the DC/OS UI's cache-busting parameter, both of which the daemon ignored. */
export function normalizeDaemonTarget(target: Target): Target {
  const path = target.path.replace(/\/$/, "");
  if (!isDaemonPath(path)) return target;
  const query = new URLSearchParams(target.query);
  query.delete("_timestamp");
  return { path, query };
}

/**
 * Throws an HttpError unless the request's `Host` header permits access to `path`. On a migrated host, a proxied request
 * whose hostname is not in `api_names` can read the daemon's routes, and nothing else.
 */
export function authorizeHost(request: HttpRequest, path: string, peer: Peer | undefined, access: Access): void {
  const host = request.headers.get("host") ?? "";
  if (access.adminRouter === undefined || !isForwarded(request.headers) || access.names.has(hostName(host))) {
    checkHost(host, access.names);
    return;
  }
  if (!mayBeAdminRouter(host, access.adminRouter.apiPort, peer, access)) checkHost(host, access.names);
  if ((request.method === "GET" || request.method === "HEAD") && isDaemonPath(path)) return;
  throw new HttpError(403, "permission", {
    tried: `${request.method} ${path.slice(0, 100)}`,
    reason: "only the read-only routes of the DC/OS daemon are available through a proxy",
    remedy: "send the request directly from the node, or add the proxy's hostname to api_names",
  });
}

/**
 * A page that uses DNS rebinding can forge proxy headers, so this check relies on two things that the page cannot
 * forge. A browser puts the port that it connects to in `Host`, and its socket belongs to a login user.
 */
function mayBeAdminRouter(host: string, apiPort: number, peer: Peer | undefined, access: Access): boolean {
  if (peer === undefined || Number(/:(\d+)$/.exec(host)?.[1] ?? 80) === apiPort) return false;
  const owner = access.ownerOf(peer);
  return typeof owner === "number" && (owner < FIRST_LOGIN_UID || owner === NOBODY);
}
