/** Intentional differences from the recorded marathon-lb responses, by case and request index. */
export const INTENDED: readonly {
  readonly reason: string;
  readonly requests: Readonly<Record<string, readonly number[]>>;
}[] = [
  {
    reason: "every route to an app requires authentication, with the credentials of the requested port",
    requests: { "auth-host": [10, 11], "auth-two-ports-one-vhost": [4, 5, 6] },
  },
  {
    reason: "cookies are HttpOnly and identify servers by address, so they work on every load balancer",
    requests: { "balance-sticky": [0, 1, 2, 3, 4, 5], "template-sticky-and-check": [1] },
  },
  {
    reason: "an invalid label is reported and ignored, and its app is still served",
    requests: { "balance-unknown": [0, 1], "bluegreen-beside-a-broken-app": [4] },
  },
  {
    reason: "old instances drain when new ones are running, not when they are requested",
    requests: { "bluegreen-no-checks": [0, 1, 3, 4] },
  },
  {
    reason: "the port for application IDs is closed while it would answer every request with status 503",
    requests: { "other-nothing": [2], "path-without-vhost": [4], "port-tcp-default": [4], "vhost-empty": [3] },
  },
  { reason: "whitespace around a group name is ignored", requests: { "group-one": [5, 7] } },
  {
    reason: "routing uses the Host header without its port or trailing dot, regardless of SNI",
    requests: {
      "grouped-two-certificates": [3, 4, 5],
      "template-wildcard-vhost": [5],
      "tls-redirect": [6],
      "vhost-one": [2, 3, 7, 8],
      "vhost-several": [6],
    },
  },
  { reason: "redirects use the lower-case hostname", requests: { "tls-redirect": [5] } },
  { reason: "an app without healthy tasks keeps its service port", requests: { "health-results-respected": [3] } },
  { reason: "if two apps share a hostname, the first wins, even with maps", requests: { "map-same-vhost": [0, 1] } },
  {
    reason: "container port 0 means the port allocated to the task",
    requests: { "net-container": [6] },
  },
  {
    reason: "an app whose tasks have no address yet returns 503",
    requests: { "net-no-container-address": [3] },
  },
  {
    reason: "only the standalone command generates service ports",
    requests: { "net-old-address-per-task": [3, 4, 5] },
  },
  { reason: "the longest path wins", requests: { "path-shared-vhost-default-weights": [2, 4] } },
  { reason: "a client cannot spoof the HTTPS scheme", requests: { "port-mode-http": [1] } },
  {
    reason: "an app on port 80 receives only requests that match no hostname",
    requests: { "port-override-80": [0, 1] },
  },
  { reason: "each port has its own hostnames", requests: { "port-shared-vhost-lists": [2, 4] } },
  { reason: "the root is redirected on the service port, too", requests: { "rewrite-root-redirect": [5] } },
  {
    reason: "lost or unreachable tasks receive no traffic while other tasks are running",
    requests: { "task-states": [0, 1, 2, 3] },
  },
  { reason: "a redirect affects only its own app", requests: { "tls-redirect-hides-path-app": [0] } },
  {
    reason: "port 443 serves every certificate in the directory; the first by name is the default",
    requests: { "tls-service-port-certificate": [0], "tls-several-certificates": [3, 4] },
  },
  { reason: "an invalid REDIRECT_TO_HTTPS value closes the port", requests: { "other-sloppy-booleans": [0, 1] } },
  {
    reason: "an invalid host or an ambiguous path gets status 400",
    requests: { "path-one": [6, 7], "vhost-wildcard": [1] },
  },
  { reason: "the application ID port redirects to HTTPS too", requests: { "tls-redirect": [9] } },
  { reason: "a wildcard matches all subdomains", requests: { "vhost-wildcard": [0, 3] } },
];
