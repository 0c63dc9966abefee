import { choice, integer, list, optionalPath, path, type Setting, text } from "./kinds.ts";

/** Layer 7 load balancer settings. */
export const L7_SETTINGS = {
  l7: choice(["off", "on"], "off", "Run HAProxy on this node, and route requests to tasks according to their labels."),
  l7_groups: list("external", "HAPROXY_GROUP label values that this node serves, or * for all.", 500),
  l7_marathon: list("", "Optional Marathon URLs to query for service ports and health checks.", 4000),
  l7_strict: choice(["off", "on"], "off", "Serve only ports that have a HAPROXY_<n>_ENABLED label."),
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
    "HTTPS port for virtual hosts. Requires a certificate. 0 disables the port.",
  ),
  l7_application_port: integer(
    9091,
    "port",
    0,
    65_535,
    "Port that routes by the X-Marathon-App-Id header. 0 disables the port.",
  ),
  l7_statistics: text(
    "127.0.0.1:9090",
    "Address and port for HAProxy statistics and metrics. If empty, both are disabled.",
    60,
  ),
  l7_certificates: path("/etc/dcos-net/certificates", "Directory of PEM files with certificates, chains and keys."),
  l7_client_authorities: optionalPath("Optional CA certificates (PEM) for verifying client certificates."),
  l7_acme: text("", "ACME server: letsencrypt, staging or a directory URL. If empty, ACME is disabled.", 500),
  l7_acme_names: list(
    "",
    "Hostnames that get ACME certificates. *.example.com matches each subdomain used in a label.",
    4000,
  ),
  l7_acme_email: text("", "Optional email address for notices from the ACME server."),
  l7_acme_authorities: optionalPath(
    "CA certificates (PEM) for verifying the ACME server. If empty, the system trust store is used.",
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
    "CA certificates (PEM) for verifying the masters.",
  ),
  l7_admin_router_master_name: text("", "Name required in the masters' certificates. If empty, any name is accepted."),
  l7_admin_router_master_port: integer(443, "port", 1, 65_535, "Admin Router port on the masters."),
  l7_haproxy: path("/usr/sbin/haproxy", "Path to HAProxy 2.6 or later."),
} as const satisfies Readonly<Record<string, Setting>>;
