import { choice, integer, list, path, text } from "../../../agent/config/kinds.ts";
import { MAX_TIMEOUT_MS, MIN_TIMEOUT_MS } from "../../config-timeouts.ts";
import { L7_MARATHON_SETTINGS } from "./l7-marathon.ts";
import { L7_POOL_SETTINGS } from "./l7-pools.ts";
import { L7_TLS_SETTINGS } from "./l7-tls.ts";

const TIMEOUT = integer(0, "ms", MIN_TIMEOUT_MS, MAX_TIMEOUT_MS, {
  doc: "Time that an HTTP task without a TIMEOUT label may send nothing. 0 selects the built-in timeout, normally 30 seconds.",
  scope: "cluster-default",
});

/** Layer 7 load balancer settings. */
export const L7_SETTINGS = {
  ...L7_MARATHON_SETTINGS,
  ...L7_POOL_SETTINGS,
  ...L7_TLS_SETTINGS,
  l7: choice(
    ["off", "on"],
    "off",
    "Run HAProxy on this node, and route requests to tasks according to their labels. `dcos-net publish` sets it.",
  ),
  l7_groups: list(
    "external",
    500,
    "HAPROXY_GROUP label values that this node serves, or * for all. The first entry names the HAProxy " +
      "instance, so changing that entry replaces the instance.",
  ),
  l7_strict: choice(["off", "on"], "off", "Serve a task port only if its HAPROXY_<n>_ENABLED label is true."),
  l7_templates: choice(
    ["off", "on"],
    "off",
    "Allow labels such as HAPROXY_0_BACKEND_HEAD to add lines to their HAProxy backend.",
  ),
  l7_error_pages: path("/etc/dcos-net/error-pages", "Directory of custom HAProxy error pages, such as 503.html."),
  l7_http_port: integer(80, "port", 0, 65_535, "HTTP port for virtual hosts. 0 disables the port."),
  l7_https_port: integer(
    443,
    "port",
    0,
    65_535,
    "HTTPS port for virtual hosts. Without a certificate, it serves an untrusted placeholder. 0 disables the port.",
  ),
  l7_application_port: integer(
    9091,
    "port",
    0,
    65_535,
    "Port that routes by the X-Marathon-App-Id header, while the node serves a Marathon application. 0 disables the port.",
  ),
  l7_statistics: text(
    "127.0.0.1:9090",
    "Address and port for HAProxy statistics and metrics. If empty, both are disabled.",
    60,
  ),
  l7_admin_router: choice(
    ["off", "on"],
    "off",
    "Run a proxy that serves DC/OS Admin Router with your own certificate.",
  ),
  l7_admin_router_address: text(
    "",
    "Listen address of the Admin Router proxy. If empty, the proxy listens on all addresses.",
  ),
  l7_admin_router_port: integer(443, "port", 1, 65_535, "HTTPS port of the Admin Router proxy."),
  l7_admin_router_http_port: integer(
    80,
    "port",
    0,
    65_535,
    "HTTP port that redirects to l7_admin_router_port. 0 disables the port.",
  ),
  l7_admin_router_authorities: path(
    "/run/dcos/pki/CA/ca-bundle.crt",
    "CA certificates (PEM) with which the Admin Router proxy verifies the masters.",
  ),
  l7_admin_router_master_name: text(
    "",
    "Name that the Admin Router proxy requires in the masters' certificates. If empty, any name is accepted.",
  ),
  l7_admin_router_master_port: integer(443, "port", 1, 65_535, "Admin Router port on the masters."),
  l7_haproxy: path("/usr/sbin/haproxy", "Path to HAProxy 2.6 or later."),
  l7_health_check: text(
    "auto",
    {
      doc:
        "Address and port that serve only /_haproxy_health_check. `auto` uses the l7_statistics port on all " +
        "addresses. If empty, only l7_statistics serves the health check.",
    },
    60,
  ),
  l7_trusted_proxies: list(
    "",
    4000,
    "Addresses or prefixes of proxies whose X-Forwarded-* or PROXY protocol headers are trusted.",
  ),
  l7_proxy_protocol: choice(
    ["off", "on"],
    "off",
    "Require the PROXY protocol from l7_trusted_proxies on the HTTP and HTTPS ports.",
  ),
  l7_drain_ms: integer(
    600_000,
    "ms",
    0,
    999_999_999,
    "Maximum lifetime of a connection after an HAProxy reload. 0 means no limit.",
  ),
  l7_max_old_workers: integer(
    10,
    "reloads",
    0,
    10_000,
    "Number of HAProxy reloads that a connection survives. 0 means no limit.",
  ),
  l7_timeout_ms: {
    ...TIMEOUT,
    type: `${TIMEOUT.type}, or 0`,
    accept: (value: unknown) => (value === 0 || value === "0" ? 0 : TIMEOUT.accept(value)),
  },
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof L7_SETTINGS> {}
}
