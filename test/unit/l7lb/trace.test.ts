import { expect } from "chai";
import type { Balancer } from "../../../l7lb/balancer.ts";
import { directive } from "../../../l7lb/directive.ts";
import type { Backend, Pool, Route } from "../../../l7lb/pool.ts";
import { traceUrl } from "../../../l7lb/trace.ts";
import { findClosestMatch } from "../../../lib/text/nearest.ts";

const backend = (name: string, weight: number): Backend => {
  const servers = [{ ip: "10.0.0.1", port: 80, weight, task: `${name}.1` }];
  return { name, mode: "http", balance: directive`roundrobin`, servers };
};
const route = (host: string, path: string, to: string): Route => ({
  host,
  path,
  backend: to,
  ignoreCase: false,
  weight: 0,
});
const POOL: Pool = {
  frontends: [{ name: "http", address: "", port: 80, mode: "http", by: "routes" }],
  backends: new Map([backend("shop", 1), backend("cart", 1), backend("idle", 0)].map((each) => [each.name, each])),
  routes: [
    route("shop.example", "/", "shop"),
    route("shop.example", "/cart", "cart"),
    route("*.wild.example", "/", "shop"),
    route("idle.example", "/", "idle"),
  ],
  applications: new Map(),
};
const REPORT = {
  name: "external",
  pool: () => POOL,
  balancer: () =>
    ({ listeners: POOL.frontends, refusals: [], pool: () => POOL, serversOf: () => undefined }) as unknown as Balancer,
  problems: () => [
    {
      object: "/bad",
      at: "HAPROXY_0_VHOST",
      problem: '"bad example" is not a valid hostname',
      remedy: "fix the label",
    },
  ],
};

describe("the trace of a hostname without a route", () => {
  it("points to dcos.labels if a service has an ignored hostname label", () => {
    const input = {
      pools: [REPORT],
      certificates: new Map(),
      suggest: () => undefined,
      listIgnoring: () => ["tool.docker"],
    };
    const hop = traceUrl({ isTls: false, host: "img.example", port: 80, path: "/" }, input).hops.at(-1);
    expect(hop?.text).to.include("tool.docker is ignored");
    expect(hop?.remedy).to.include("dcos.labels=HAPROXY_0_VHOST");
  });
});

function brokenAt(host: string, path = "/", port = 80): string | undefined {
  const input = { pools: [REPORT], certificates: new Map(), suggest: findClosestMatch };
  const { hops } = traceUrl({ isTls: false, host, port, path }, input);
  const broken = hops.find(({ ok, text }) => !ok && !text.includes("out of sync"));
  return broken && `${broken.hop}: ${broken.text}`;
}

describe("URL tracing", () => {
  it("follows the longest path and wildcard hostnames", () => {
    expect(brokenAt("shop.example", "/cart/1")).to.equal(undefined);
    expect(brokenAt("a.b.wild.example")).to.equal(undefined);
  });

  for (const [host, path, port, wanted] of [
    ["shop.example", "/", 81, /^frontend: no load balancer on this node listens on port 81/],
    ["shpo.example", "/", 80, /^route: .* did you mean shop.example\?/],
    ["idle.example", "/", 80, /^backend: idle: the only task is not in service .*: terminating, unhealthy or drained/],
  ] as const) {
    it(`reports the failing hop for ${host}:${port}${path}`, () => {
      expect(brokenAt(host, path, port)).to.match(wanted);
    });
  }
});
