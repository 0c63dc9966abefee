import type { MarathonApp } from "../../facts/sources/marathon-apps.ts";
import type { L7Answer, L7Case, L7Request } from "./l7-case.ts";

// Handwritten cases in the format of the recordings. One load balancer serves all their applications.

const HASH = "$5$Zx3$9sPHtjS.iEl8iY.M//s.Ew6jugDJredMO755MPmxbp0";

/** The labels of each application, without the `HAPROXY_0_` prefix. Each application has one port and one task. */
const APPS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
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
  // One application for each kind of invalid label.
  "/bad/host": { VHOST: "a b/c" },
  "/bad/port": { VHOST: "bad-port.example", PORT: "80 00" },
  "/bad/balance": { VHOST: "bad-balance.example", BALANCE: "roundrobin\n  server evil 127.0.0.1:1" },
  "/bad/auth": { VHOST: "bad-auth.example", AUTH: "open" },
  "/bad/network": { VHOST: "bad-network.example", BACKEND_NETWORK_ALLOWED_ACL: "everybody" },
  "/bad/certificate": { VHOST: "bad-certificate.example", SSL_CERT: "/etc/shadow" },
  "/bad/template": { VHOST: "bad-template.example", BACKEND_HEAD: "backend x {" },
  "/bad/group": { DEPLOYMENT: "", VHOST: "bad-group.example" },
};

function appOf([id, appLabels]: [string, Readonly<Record<string, string>>], index: number): MarathonApp {
  const labels = Object.entries(appLabels).map(([name, value]) => [`HAPROXY_0_${name}`, value]);
  const task = `${id.slice(1).replaceAll("/", "_")}.instance-00000000-0000-4000-8000-${String(index).padStart(12, "0")}`;
  return {
    id,
    labels: { HAPROXY_GROUP: "external", ...Object.fromEntries(labels) },
    networks: [{ mode: "host" }],
    portDefinitions: [{ port: 11_000 + index }],
    tasks: [{ id: `${task}._app.1`, host: "192.0.2.9", ports: [31_000 + index] }],
  };
}

/** An application with Edge-LB auto pool labels. */
const EDGE: MarathonApp = {
  ...appOf(["/edge", {}], 900),
  labels: {
    "edgelb.expose": "true",
    "edgelb.template": "external",
    "edgelb.web.frontend.rules": "hostEq:edge.example|pathBeg:/a",
  },
};

interface Question extends Omit<L7Request, "port" | "host"> {
  readonly port?: number;
  readonly app?: string;
  readonly status?: number;
  readonly seen?: string;
  readonly location?: string;
  readonly header?: readonly [name: string, value: string];
}

/** Requests by hostname, with their expected responses. */
const QUESTIONS: readonly (readonly [host: string, Question])[] = [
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
  ["bad-group.example", { path: "/", app: "/bad/group" }],
];

export const OWN_CASE: L7Case = {
  name: "own",
  about: "One application for each label, beside one for each kind of bad label.",
  arguments: ["--group", "external"],
  apps: [...Object.entries(APPS).map(appOf), EDGE],
  requests: QUESTIONS.map(
    ([host, { app: _, status: __, seen: ___, location: ____, header: _____, port = 80, ...rest }]) => {
      return { ...rest, host, port: rest.tls === true ? 443 : port };
    },
  ),
};

/** Describes how the responses to request `index` are wrong, or returns undefined if they match. */
export function findMismatch(index: number, answers: readonly L7Answer[]): string | undefined {
  const [host, { path, app, status = 200, seen, location, header }] = QUESTIONS[index] ?? ["", { path: "" }];
  const isRight = (answer: L7Answer): boolean => {
    const others = [answer.status === status, answer.app === app, answer.location === location];
    const path = seen === undefined || answer.seen?.path === seen;
    return others.every(Boolean) && path && (header === undefined || answer.headers?.[header[0]] === header[1]);
  };
  const invalid = answers.find((answer) => !isRight(answer));
  return invalid === undefined ? undefined : `${host}${path}: ${JSON.stringify(invalid)}`;
}
