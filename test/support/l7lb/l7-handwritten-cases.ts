import type { MarathonApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import { type Apps, appOf, buildCase, HASH, type Questions } from "./l7-questions.ts";

// One application for each label, beside one for each kind of invalid label. Template labels are disabled.

const APPS: Apps = {
  "/shop": { VHOST: "shop.example,www.shop.example", PORT: "10001" },
  "/cart": { VHOST: "shop.example", PATH: "/cart /checkout" },
  "/cart/gifts": { VHOST: "shop.example", PATH: "/cart/gifts" },
  "/wild": { VHOST: "*.wild.example" },
  "/secret": { VHOST: "secret.example", AUTH: `Staff only:ann:${HASH}`, PORT: "10002" },
  "/tls": { VHOST: "tls.example", REDIRECT_TO_HTTPS: "true", USE_HSTS: "true" },
  "/strip": { VHOST: "strip.example", PATH: "/wiki", HTTP_BACKEND_PROXYPASS_PATH: "/wiki" },
  "/root": { VHOST: "root.example", HTTP_BACKEND_REDIR: "/start" },
  "/inside": { VHOST: "inside.example", BACKEND_NETWORK_ALLOWED_ACL: "192.0.2.0/24 2001:db8::/32" },
  "/limited": { VHOST: "limited.example", RATE_LIMIT: "1000", COMPRESS: "true" },
  "/raw": { PORT: "10003", MODE: "tcp" },
  "/taken": { PORT: "10003", MODE: "tcp" },
  "/default-certificate": { PORT: "10004", SSL_CERT: "/etc/ssl/cert.pem", MODE: "http" },
  // Empty templates need no permission.
  "/no-port": { VHOST: "no-port.example", PORT: "10005", FRONTEND_HEAD: "", FRONTEND_BACKEND_GLUE: "" },
  "/no-http": { VHOST: "no-http.example", HTTP_FRONTEND_ACL: "" },
  // One application for each kind of invalid label.
  "/bad/host": { VHOST: "a b/c" },
  "/bad/port": { VHOST: "bad-port.example", PORT: "80 00" },
  "/bad/balance": { VHOST: "bad-balance.example", BALANCE: "roundrobin\n  server evil 127.0.0.1:1" },
  "/bad/auth": { VHOST: "bad-auth.example", AUTH: "open" },
  "/bad/network": { VHOST: "bad-network.example", BACKEND_NETWORK_ALLOWED_ACL: "everybody" },
  "/bad/certificate": { VHOST: "bad-certificate.example", SSL_CERT: "/etc/shadow" },
  "/bad/template": { VHOST: "bad-template.example", BACKEND_HEAD: "backend x {" },
  "/bad/deny": { VHOST: "bad-deny.example", BACKEND_HTTP_OPTIONS: "http-request deny if { path_beg /admin }" },
  "/bad/group": { DEPLOYMENT: "", VHOST: "bad-group.example" },
};

/** An application with Edge-LB auto pool labels. */
const EDGE: MarathonApp = {
  ...appOf(["/edge", {}], 900),
  labels: {
    "edgelb.expose": "true",
    "edgelb.template": "external",
    "edgelb.web.frontend.rules": "hostEq:edge.example|pathBeg:/a",
  },
};

const QUESTIONS: Questions = [
  ["shop.example", { path: "/", app: "/shop" }],
  ["WWW.shop.example:80", { path: "/cartoon", app: "/shop" }],
  ["shop.example", { path: "/cart/1", app: "/cart" }],
  ["shop.example", { path: "/checkout", app: "/cart" }],
  ["shop.example", { path: "/cart/gifts/1", app: "/cart/gifts" }],
  ["shop.example", { path: "/", tls: true, sni: "other.example", app: "/shop" }],
  ["x", { path: "/", port: 10_001, app: "/shop" }],
  ["x", { path: "/", port: 9091, headers: { "X-Marathon-App-Id": "/SHOP" }, app: "/shop" }],
  ["a.b.wild.example", { path: "/", app: "/wild" }],
  ["wild.example", { path: "/", status: 503 }],
  ["secret.example", { path: "/", status: 401, header: ["www-authenticate", 'Basic realm="Staff only"'] }],
  ["secret.example", { path: "/", credentials: "ann:read-only", app: "/secret" }],
  ["x", { path: "/", port: 10_002, status: 401 }],
  ["tls.example", { path: "/a?b=c", status: 301, location: "https://tls.example/a?b=c" }],
  ["tls.example", { path: "/", tls: true, app: "/tls", header: ["strict-transport-security", "max-age=15768000"] }],
  ["strip.example", { path: "/wiki/page?x=1", app: "/strip", seen: "/page?x=1" }],
  ["strip.example", { path: "/wiki", app: "/strip", seen: "/" }],
  ["root.example", { path: "/", status: 301, location: "/start" }],
  ["root.example", { path: "/start", app: "/root" }],
  ["inside.example", { path: "/", status: 403 }],
  ["inside.example", { path: "/", from: "192.0.2.77", app: "/inside" }],
  ["limited.example", { path: "/", app: "/limited" }],
  ["edge.example", { path: "/a", app: "/edge" }],
  ["edge.example", { path: "/b", status: 503 }],
  ["x", { path: "/", port: 10_003, app: "/raw" }],
  ["bad-port.example", { path: "/", app: "/bad/port" }],
  ["bad-balance.example", { path: "/", app: "/bad/balance" }],
  ["bad-auth.example", { path: "/", status: 503 }],
  ["bad-network.example", { path: "/", status: 503 }],
  ["bad-certificate.example", { path: "/", status: 503 }],
  ["bad-template.example", { path: "/", app: "/bad/template" }],
  ["x", { path: "/", port: 10_004, tls: true, app: "/default-certificate" }],
  ["no-port.example", { path: "/", app: "/no-port" }],
  ["x", { path: "/", port: 10_005, error: "refused" }],
  ["no-http.example", { path: "/", status: 503 }],
  ["no-http.example", { path: "/", tls: true, app: "/no-http" }],
  ["bad-deny.example", { path: "/admin", status: 503 }],
  ["bad-group.example", { path: "/", app: "/bad/group" }],
];

export const OWN_CASE = buildCase("own", APPS, QUESTIONS, { apps: [EDGE] });
