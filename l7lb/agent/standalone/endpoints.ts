import type { Config } from "../../../agent/config/config.ts";
import { messageOf } from "../../../lib/error.ts";
import type { HttpHandler, HttpResponse } from "../../../lib/listeners/http-server.ts";
import { hideSecrets } from "../../hide-secrets.ts";
import type { ManagementListener, Pool } from "../../pool.ts";
import { labelPoolName } from "../settings.ts";
import type { Signal } from "./signals.ts";
import { convertStatistics } from "./statistics.ts";

/** The URL prefixes on the statistics port that the command serves instead of HAProxy. */
const FORWARDED_PREFIXES: readonly string[] = ["/_haproxy_get", "/_mlb_signal/", "/haproxy?stats;csv"];

export interface EndpointSources {
  readonly pool: () => Pool;
  /** Returns the `host` field of a Marathon task. */
  readonly hostOf: (task: string) => string | undefined;
  readonly configText: () => string;
  /** Returns the output of HAProxy's `show stat`. */
  readonly statistics: () => Promise<string>;
  /** Lists the HAProxy master and all its workers. */
  readonly pids: () => Promise<readonly number[]>;
  /** Acts as if the process had received the signal. */
  readonly signal: (name: Signal) => void;
}

/** Returns the requests that HAProxy forwards to the command, and the socket that receives them. */
export function describeForwarding(config: Config): NonNullable<ManagementListener["forward"]> {
  // The pool's own directory is accessible only to root.
  return { socket: `${config.run_dir}/marathon-lb-${labelPoolName(config)}.sock`, prefixes: FORWARDED_PREFIXES };
}

/** Serves marathon-lb's endpoints. As in marathon-lb, they accept any method and need no authentication. */
export function createEndpointHandler(sources: EndpointSources): HttpHandler {
  const { pool, hostOf } = sources;
  const sendSignal = (name: Signal): string => {
    sources.signal(name);
    return `Sent ${name} signal to marathon-lb`;
  };
  const endpoints = new Map<string, () => string | Promise<string>>([
    ["/_haproxy_getconfig", () => hideSecrets(sources.configText())],
    ["/_haproxy_getvhostmap", () => formatHostMap(pool())],
    ["/_haproxy_getappmap", () => formatMap(pool().applications)],
    ["/_haproxy_getpids", serialized(async () => (await sources.pids()).join(" "))],
    ["/_mlb_signal/hup", () => sendSignal("SIGHUP")],
    ["/_mlb_signal/usr1", () => sendSignal("SIGUSR1")],
    ["/haproxy", serialized(async () => convertStatistics(await sources.statistics(), pool(), hostOf))],
  ]);
  return async ({ url }) => {
    const endpoint = endpoints.get(url.replace(/^https?:\/\/[^/]*|\?.*/g, ""));
    if (endpoint === undefined) return plainText(404, "Unknown endpoint\n");
    try {
      return plainText(200, await endpoint());
    } catch (error) {
      return plainText(503, `${messageOf(error)}\n`);
    }
  };
}

/** Like marathon-lb's map, omits the routes that have a path. */
function formatHostMap({ routes }: Pool): string {
  return formatMap(routes.filter(({ path }) => path === "/").map(({ host, backend }) => [host, backend]));
}

function formatMap(entries: Iterable<readonly [string, string]>): string {
  return Array.from(entries, ([key, backend]) => `${key} ${backend}\n`).join("");
}

/**
 * Runs one query at a time, so that clients cannot use up the connections to HAProxy's sockets, which the reconciler
 * needs. The requests that arrive during a query share the next query.
 */
function serialized(query: () => Promise<string>): () => Promise<string> {
  let current: Promise<unknown> = Promise.resolve();
  let next: Promise<string> | undefined;
  return () => {
    next ??= current.then(() => {
      next = undefined;
      return query();
    });
    current = next.catch(() => {});
    return next;
  };
}

function plainText(status: number, body: string): HttpResponse {
  return { status, body, headers: { "Content-Type": "text/plain", "Cache-Control": "no-cache" } };
}
