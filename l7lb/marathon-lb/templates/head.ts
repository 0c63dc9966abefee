import { BadValue } from "../values.ts";
import { translateLine } from "./legacy.ts";
import { type Line, unsupportedKeyword } from "./line.ts";

// The lines of the `global`, `defaults` and `listen stats` sections of `HAPROXY_HEAD`. One line that HAProxy rejects
// here would stop all applications, so only known keywords pass.

/** The lines to apply, and the reason for any harmless difference. */
export interface Outcome {
  readonly lines: readonly Line[];
  readonly note?: string;
}

const MANAGED: Outcome = { lines: [], note: "is left out, because dcos-net manages this setting" };
const GLOBAL_MANAGED = new RegExp(
  `^(?:${[
    "daemon|master-worker|pidfile|user|group|uid|gid|chroot|nbproc|stats|server-state-(?:file|base)|max-spread-checks",
    "log /dev/log|lua-load /marathon-lb/\\S+|maxconn 50000",
  ].join("|")})(?: |$)`,
);
const GLOBAL_KEYWORDS = new RegExp(
  `^(?:${[
    "maxconn|maxconnrate|maxsessrate|maxsslconn|maxsslrate|nbthread|spread-checks|hard-stop-after|ca-base",
    "log|log-send-hostname|log-tag|ssl-dh-param-file|ssl-server-verify",
    "ssl-default-(?:bind|server)-(?:ciphers|ciphersuites|curves|options)",
    "tune\\.(?:bufsize|maxrewrite|maxaccept|(?:http|ssl|h2|comp|rcvbuf|sndbuf)\\.[\\w.-]+)",
  ].join("|")})$`,
);
const DEFAULT_KEYWORDS: ReadonlySet<string> = new Set([
  ...["retries", "retry-on", "backlog", "maxconn", "fullconn", "log", "log-format", "log-tag", "default-server"],
  ...["errorfile", "errorloc", "errorloc302", "errorloc303", "compression", "http-reuse", "hash-type", "rate-limit"],
  ...["unique-id-format", "unique-id-header", "timeout"],
]);
const OPTIONS: ReadonlySet<string> = new Set([
  ...["abortonclose", "allbackups", "clitcpka", "contstats", "dontlog-normal", "dontlognull", "forwardfor", "httplog"],
  ...["http-buffer-request", "http-ignore-probes", "http-no-delay", "http-pretend-keepalive", "http-server-close"],
  ...["httpclose", "http-keep-alive", "independent-streams", "log-health-checks", "log-separate-errors", "logasap"],
  ...["nolinger", "originalto", "persist", "prefer-last-server", "redispatch", "socket-stats", "splice-auto", "tcpka"],
  ...["splice-request", "splice-response", "srvtcpka", "tcp-smart-accept", "tcp-smart-connect", "tcplog", "checkcache"],
  ...["accept-invalid-http-request", "accept-invalid-http-response"],
]);
/** The lines of marathon-lb's own `listen stats` section, whose endpoints the statistics port provides. */
const STOCK_STATISTICS = new RegExp(
  `^(?:${[
    "bind (?:0\\.0\\.0\\.0|\\*)?:9090|balance|mode http|stats enable|monitor-uri /_haproxy_health_check",
    "acl \\w+ path /_(?:haproxy|mlb)_\\S+|http-request use-service (?:lua\\.(?:get|signal)\\w+|prometheus-exporter) .*",
  ].join("|")})$`,
);

/** Throws a BadValue if the line cannot be applied. */
export function compileGlobalLine(line: Line): Outcome {
  const [keyword = ""] = line;
  if (GLOBAL_MANAGED.test(line.join(" "))) return MANAGED;
  if (!GLOBAL_KEYWORDS.test(keyword)) throw unsupportedKeyword(line);
  return keyword === "ssl-default-bind-options" ? compileTlsOptions(line) : { lines: [line] };
}

/** HAProxy ignores `no-tlsv12` and similar options once a minimum version is set, and dcos-net sets one. */
function compileTlsOptions(line: Line): Outcome {
  const kept = [
    ...line.filter((word) => !/^no-(?:sslv3|tlsv1\d)$/.test(word)),
    ...(line.includes("no-tlsv12") ? ["ssl-min-ver", "TLSv1.3"] : []),
    ...(line.includes("no-tlsv13") ? ["ssl-max-ver", "TLSv1.2"] : []),
  ];
  const lines = kept.length > 1 ? [kept] : [];
  if (line.includes("no-tlsv11") || kept.includes("ssl-min-ver")) return { lines };
  return { lines, note: "does not enable versions before TLS 1.2 unless it sets ssl-min-ver" };
}

/** Throws a BadValue if the line cannot be applied. */
export function compileDefaultLine(original: Line): Outcome {
  const text = original.join(" ");
  // The generated section has these lines already, and `option redispatch` would replace its faster variant.
  if (text === "log global" || text === "option redispatch") return { lines: [] };
  if (/^(?:load-server-state-from-file|mode|balance)\b|^(?:no )?option http-use-htx$/.test(text)) return MANAGED;
  const lines = translateLine(original);
  for (const line of lines) {
    const [keyword = "", name = ""] = line[0] === "no" ? line.slice(1) : line;
    if (keyword === "option" && !OPTIONS.has(name))
      throw new BadValue("sets an unsupported option", "remove the option");
    if (keyword !== "option" && !DEFAULT_KEYWORDS.has(keyword)) throw unsupportedKeyword(line);
  }
  if (!/^option (?:http-keep-alive|httpclose|forceclose)$/.test(text)) return { lines };
  return { lines, note: "does not affect backends, which always use option http-server-close" };
}

export function isStockStatisticsLine(line: string): boolean {
  return STOCK_STATISTICS.test(line.replace(/ +/g, " "));
}
