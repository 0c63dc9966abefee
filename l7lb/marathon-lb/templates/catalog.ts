// marathon-lb's templates, by name without the `HAPROXY_` prefix, with the default text of those that need one here.

const HOST = "host_{cleanedUpHostname}";
const SNI = "{{ ssl_fc_sni {hostname} }}";
const PATH = "path_{backend}";
const HOST_ACL = `acl ${HOST} hdr(host) -i {hostname}`;
const PATH_ACL = `acl ${PATH} path_beg {path}`;
const AUTH_ACL = "acl auth_{cleanedUpHostname} http_auth(user_{backend})";
const CHECK = "check inter {healthCheckIntervalSeconds}s fall {healthCheckFalls}{healthCheckPortOptions}";
const NETWORK_ACL = "acl network_allowed src {network_allowed}";

const route = (condition: string): string => `use_backend {backend} if ${condition}`;
const redirect = (condition: string): string => `redirect scheme https code 301 if !{{ ssl_fc }} ${condition}`;
const login = (condition: string): string[] => [
  `http-request auth realm "{realm}" if ${condition} !auth_{cleanedUpHostname}`,
  route(condition),
];

/**
 * The templates that a label can override for one port. An override that equals the default changes nothing. If an
 * application overrides one hostname rule, the defaults supply its other rules.
 */
export const PORT_TEMPLATES = {
  BACKEND_HEAD: ["backend {backend}", "balance {balance}", "mode {mode}"],
  BACKEND_HSTS_OPTIONS: ["rspadd Strict-Transport-Security:\\ max-age=15768000"],
  BACKEND_HTTP_HEALTHCHECK_OPTIONS: [
    "option httpchk GET {healthCheckPath}",
    "timeout check {healthCheckTimeoutSeconds}s",
  ],
  BACKEND_HTTP_OPTIONS: [
    "option forwardfor",
    "http-request set-header X-Forwarded-Port %[dst_port]",
    "http-request add-header X-Forwarded-Proto https if { ssl_fc }",
  ],
  BACKEND_REDIRECT_HTTP_TO_HTTPS: [redirect(HOST)],
  BACKEND_REDIRECT_HTTP_TO_HTTPS_WITH_PATH: [redirect(`${HOST} ${PATH}`)],
  BACKEND_SERVER_HTTP_HEALTHCHECK_OPTIONS: [CHECK],
  BACKEND_SERVER_OPTIONS: [
    "server {serverName} {host_ipv4}:{port} id {serverId}{cookieOptions}{healthCheckOptions}{otherOptions}",
  ],
  BACKEND_SERVER_TCP_HEALTHCHECK_OPTIONS: [CHECK],
  BACKEND_STICKY_OPTIONS: ["cookie mesosphere_server_id insert indirect nocache"],
  BACKEND_TCP_HEALTHCHECK_OPTIONS: [],
  FRONTEND_BACKEND_GLUE: ["use_backend {backend}"],
  FRONTEND_HEAD: ["frontend {backend}", "bind {bindAddr}:{servicePort}{sslCert}{bindOptions}", "mode {mode}"],
  HTTPS_FRONTEND_ACL: [route(SNI)],
  HTTPS_FRONTEND_ACL_ONLY_WITH_PATH: [PATH_ACL],
  HTTPS_FRONTEND_ACL_WITH_AUTH: [AUTH_ACL, ...login(SNI)],
  HTTPS_FRONTEND_ACL_WITH_AUTH_AND_PATH: [AUTH_ACL, ...login(`${SNI} ${PATH}`)],
  HTTPS_FRONTEND_ACL_WITH_PATH: [route(`${SNI} ${PATH}`)],
  HTTP_BACKEND_NETWORK_ALLOWED_ACL: [NETWORK_ACL],
  HTTP_BACKEND_PROXYPASS_GLUE: [
    "http-request set-header Host {hostname}",
    'reqirep "^([^ :]*)\\ {proxypath}/?(.*)" "\\1\\ /\\2"',
  ],
  HTTP_BACKEND_REVPROXY_GLUE: [
    "acl hdr_location res.hdr(Location) -m found",
    'rspirep "^Location: (https?://{hostname}(:[0-9]+)?)?(/.*)" "Location: {rootpath}" if hdr_location',
  ],
  HTTP_FRONTEND_ACL: [HOST_ACL, route(HOST)],
  HTTP_FRONTEND_ACL_ONLY: [HOST_ACL],
  HTTP_FRONTEND_ACL_ONLY_WITH_PATH: [PATH_ACL],
  HTTP_FRONTEND_ACL_ONLY_WITH_PATH_AND_AUTH: [PATH_ACL, AUTH_ACL],
  HTTP_FRONTEND_ACL_WITH_AUTH: [HOST_ACL, AUTH_ACL, ...login(HOST)],
  HTTP_FRONTEND_ACL_WITH_AUTH_AND_PATH: [HOST_ACL, AUTH_ACL, PATH_ACL, ...login(`${HOST} ${PATH}`)],
  HTTP_FRONTEND_ACL_WITH_PATH: [HOST_ACL, PATH_ACL, route(`${HOST} ${PATH}`)],
  HTTP_FRONTEND_APPID_ACL: [
    "acl app_{cleanedUpAppId} hdr(x-marathon-app-id) -i {appId}",
    route("app_{cleanedUpAppId}"),
  ],
  HTTP_FRONTEND_ROUTING_ONLY: [route(HOST)],
  HTTP_FRONTEND_ROUTING_ONLY_WITH_AUTH: [AUTH_ACL, ...login(HOST)],
  HTTP_FRONTEND_ROUTING_ONLY_WITH_PATH: [route(`${HOST} ${PATH}`)],
  HTTP_FRONTEND_ROUTING_ONLY_WITH_PATH_AND_AUTH: login(`${HOST} ${PATH}`),
  TCP_BACKEND_NETWORK_ALLOWED_ACL: [NETWORK_ACL],
  USERLIST_HEAD: ["userlist user_{backend}", "user {user} password {passwd}"],
} satisfies Readonly<Record<string, readonly string[]>>;

/** Templates for each port that only the operator can override. The label `HTTP_BACKEND_REDIR` holds a path. */
export const OPERATOR_TEMPLATES = {
  HTTP_BACKEND_ACL_ALLOW_DENY: ["http-request allow if network_allowed", "http-request deny"],
  HTTP_BACKEND_REDIR: [
    "acl is_root path -i /",
    "acl is_domain hdr(host) -i {hostname}",
    "redirect code 301 location {redirpath} if is_domain is_root",
  ],
  TCP_BACKEND_ACL_ALLOW_DENY: ["tcp-request content accept if network_allowed", "tcp-request content reject"],
} satisfies Readonly<Record<string, readonly string[]>>;

export type TemplateName = keyof typeof PORT_TEMPLATES | keyof typeof OPERATOR_TEMPLATES;

export const DEFAULT_TEXT: Readonly<Record<TemplateName, readonly string[]>> = {
  ...PORT_TEMPLATES,
  ...OPERATOR_TEMPLATES,
};

/** The templates for the whole load balancer. */
export const GLOBAL_TEMPLATES: readonly string[] = [
  "HEAD",
  "HTTP_FRONTEND_HEAD",
  "HTTPS_FRONTEND_HEAD",
  "HTTP_FRONTEND_APPID_HEAD",
];

/** The templates of `--haproxy-map` and `--group-https-by-vhost`, which describe sections that do not exist here. */
export const UNSUPPORTED_TEMPLATES: readonly string[] = [
  "MAP_HTTP_FRONTEND_ACL",
  "MAP_HTTP_FRONTEND_ACL_ONLY",
  "MAP_HTTP_FRONTEND_APPID_ACL",
  "MAP_HTTPS_FRONTEND_ACL",
  "HTTPS_GROUPED_FRONTEND_HEAD",
  "HTTPS_GROUPED_VHOST_BACKEND_HEAD",
  "HTTPS_GROUPED_VHOST_FRONTEND_ACL",
  "HTTPS_GROUPED_VHOST_FRONTEND_HEAD",
];

/** Templates that marathon-lb defines but never uses. */
export const UNUSED_TEMPLATES: readonly string[] = [
  "HTTPS_FRONTEND_AUTH_ACL_ONLY",
  "HTTPS_FRONTEND_AUTH_REQUEST_ONLY",
  "HTTPS_FRONTEND_ROUTING_ONLY_WITH_PATH_AND_AUTH",
];

export const TEMPLATE_NAMES: readonly string[] = [
  ...Object.keys(DEFAULT_TEXT),
  ...GLOBAL_TEMPLATES,
  ...UNSUPPORTED_TEMPLATES,
  ...UNUSED_TEMPLATES,
];
