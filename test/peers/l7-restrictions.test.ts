import { writeFileSync } from "node:fs";
import { expect } from "chai";
import * as fc from "fast-check";
import type { Config } from "../../agent/config/config.ts";
import { extractL7Labels } from "../../inventory/l7-labels.ts";
import { buildL7TraceBody } from "../../l7lb/api/l7.ts";
import { writePool } from "../../l7lb/api/pools.ts";
import type { Labels } from "../../l7lb/marathon-lb/port.ts";
import { freePort } from "../support/free-port.ts";
import { TestAuthority } from "../support/l7lb/certificates.ts";
import { eachHaproxy, L7Balancer } from "../support/l7lb/l7-balancer.ts";
import { createEchoServer, type Header, type RawRequest, sendRaw } from "../support/l7lb/l7-raw-request.ts";
import {
  type Entrance,
  INVALID_HOSTS,
  PRIVATE_PATHS,
  RESTRICTIONS,
  VALID_PATHS,
} from "../support/l7lb/l7-restrictions.ts";
import { createPoolState } from "../support/l7lb/pool-api.ts";
import { byLevel, IS_FULL } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { SEED } from "../support/seed.ts";
import { retry } from "../support/wait.ts";

const ENTRANCES: readonly Entrance[] = ["http", "https", "id", "service"];

/** Sends each path in origin form, in absolute form and over HTTP/2. The standard level uses these forms in turn. */
function spellPaths(base: RawRequest, paths: readonly string[]): RawRequest[] {
  return paths.flatMap((target, index) => {
    const forms: RawRequest[] = [
      { ...base, target },
      { ...base, target: `http://${base.host}${target}` },
      { ...base, target, version: "2" },
    ];
    return forms.filter((_, form) => IS_FULL || form === index % forms.length);
  });
}

function spellHosts(base: RawRequest): RawRequest[] {
  const { host = "" } = base;
  return [host.toUpperCase(), `${host}.`, `${host}:8080`, `${host}.:1`].map((each) => ({ ...base, host: each }));
}

function listInvalid(base: RawRequest): RawRequest[] {
  const { host = "", headers = [] } = base;
  const twoHosts: Header[] = [...headers, ["host", host], ["host", "other.example"]];
  const hosts = INVALID_HOSTS.map((each) => each.replaceAll("{}", host));
  return [
    ...hosts.flatMap((each) => (["1.1", "2"] as const).map((version) => ({ ...base, host: each, version }))),
    { ...base, host: undefined, headers: twoHosts },
    ...["private", "../private", "*/private", "http://other.example/public"].map((target) => ({ ...base, target })),
    { ...base, version: "1.0", host: undefined, target: `http://${host}?/public` },
  ];
}

async function expectStatuses(requests: readonly RawRequest[], statuses: readonly number[]): Promise<void> {
  for (const request of requests)
    expect((await sendRaw(request)).status, JSON.stringify(request)).to.be.oneOf(statuses);
}

function expectRestricted(base: RawRequest): Promise<void> {
  const hidden = { ...base, target: "/private" };
  const hosts = [
    ...spellHosts(hidden),
    { ...hidden, host: `${base.host}/public` },
    ...byLevel([], listInvalid(hidden)),
  ];
  return expectStatuses([...spellPaths(base, PRIVATE_PATHS), ...hosts], [0, 301, 400, 401, 403, 503]);
}

async function expectUnchanged(requests: readonly RawRequest[]): Promise<void> {
  for (const request of requests) {
    const { status, body } = await sendRaw(request);
    expect([status, body.split(" ")[2]], JSON.stringify(request)).to.deep.equal([200, request.target]);
  }
}

function definePool(ports: Readonly<Record<"rules" | "raw" | "redirect", number>>): object {
  const services = [{ marathon: { serviceID: "/open" }, endpoint: {} }];
  const common = { protocol: "HTTP", linkBackend: { defaultBackend: "open" } };
  const map = [
    { hostEq: "pool.example", pathBeg: "/private", backend: "denied" },
    { hostEq: "pool.example", pathBeg: "/caf%C3%A9", backend: "open" },
    { hostEq: "styles.example", pathEnd: ".css", backend: "open" },
    { hostEq: "styles.example", backend: "denied" },
  ];
  const frontends = [
    { ...common, bindPort: ports.rules, linkBackend: { defaultBackend: "open", map } },
    {
      ...common,
      bindPort: ports.raw,
      miscStrs: ["acl a path_reg ^/public", "http-request allow if a", "http-request deny"],
    },
    { ...common, bindPort: ports.redirect, redirectToHttps: { except: [{ pathBeg: "/public" }] } },
  ];
  const backends = [
    { name: "open", protocol: "HTTP", services },
    { name: "denied", protocol: "HTTP", services, miscStrs: ["http-request deny"] },
  ];
  return { name: "edge", haproxy: { frontends, backends } };
}

for (const program of eachHaproxy()) {
  describePeer(`layer 7: restrictions (${program})`, { programs: ["haproxy", "openssl"] }, () => {
    let balancer: L7Balancer;
    let settings: Partial<Config>;
    const ports = { id: 0, rules: 0, raw: 0, redirect: 0, adminRouter: 0, statistics: 0 };
    const servicePorts = new Map<string, number>();

    async function serve(name: string, own: Labels, framework = "marathon"): Promise<void> {
      servicePorts.set(name, await freePort());
      const all = {
        HAPROXY_GROUP: "external",
        VHOST: `${name}.example`,
        MODE: "http",
        PORT: `${servicePorts.get(name)}`,
        ...own,
      };
      const l7 = extractL7Labels(
        Object.entries(all).map(([key, text]) => [/^haproxy/i.test(key) ? key : `HAPROXY_0_${key}`, text]),
      );
      await balancer.serveWith(name, {}, createEchoServer(name), {
        ...(l7 && { l7 }),
        framework: { id: framework, name: framework },
      });
    }

    function to(name: string, entrance: Entrance | keyof typeof ports, more: Partial<RawRequest> = {}): RawRequest {
      const port = { ...ports, http: balancer.http, https: balancer.https, service: servicePorts.get(name) ?? 0 }[
        entrance
      ];
      const isTls = entrance === "https" || entrance === "adminRouter";
      return {
        port,
        isTls,
        host: `${name}.example`,
        target: "/public/x",
        headers: [["x-marathon-app-id", `/${name}`]],
        ...more,
      };
    }

    async function restart(more: Partial<Config>): Promise<void> {
      await balancer.leave();
      await balancer.start({ ...settings, ...more });
    }

    before(async () => {
      balancer = new L7Balancer();
      for (const name of Object.keys(ports)) Object.assign(ports, { [name]: await freePort() });
      const authority = new TestAuthority();
      writeFileSync(`${balancer.directory}/ca.crt`, authority.root);
      authority.remove();
      for (const [name, { labels, sibling }] of Object.entries(RESTRICTIONS)) {
        await serve(name, labels);
        if (sibling) await serve(`${name}-2`, { VHOST: `${name}.example`, ...sibling });
      }
      await serve("open", { VHOST: "open.example,under_score.example" });
      await serve("encoded", { VHOST: "sibling.example", PATH: "/caf%C3%A9 /@me" });
      await serve("below", { HTTP_BACKEND_PROXYPASS_PATH: "/", HTTP_BACKEND_PROXYPASS_TO: "/public" });
      await serve("limited", { RATE_LIMIT: "1" });
      await serve("container", {}, "docker");
      settings = {
        l7_haproxy: program,
        l7_templates: "on",
        l7_application_port: ports.id,
        l7_statistics: `127.0.0.1:${ports.statistics}`,
        l7_admin_router: "on",
        l7_admin_router_port: ports.adminRouter,
        l7_admin_router_http_port: 0,
        l7_admin_router_authorities: `${balancer.directory}/ca.crt`,
      };
      await balancer.start(settings);
      await writePool(createPoolState(balancer.source), { action: "create", pool: definePool(ports) });
      await retry(() => expectStatuses([to("open", "http"), to("open", "rules")], [200]));
      await retry(() => expectStatuses([to("open", "adminRouter")], [503]));
      expect(balancer.pools.flatMap((each) => each.balancer()?.refusals)).to.deep.equal([]);
    });
    after(() => balancer.stop());

    for (const [name, { statuses, exempt = [] }] of Object.entries(RESTRICTIONS)) {
      it(`hold on every port for each spelling: ${name}`, async () => {
        const found = await Promise.all(ENTRANCES.map(async (each) => (await sendRaw(to(name, each))).status));
        expect(found).to.deep.equal(statuses);
        for (const [index, entrance] of ENTRANCES.entries()) {
          const base = to(name, entrance);
          if (!exempt.includes(entrance)) await expectRestricted(base);
          if (statuses[index] === 200) await expectUnchanged([...spellPaths(base, VALID_PATHS), ...spellHosts(base)]);
        }
      });
    }

    it("hold for the rules of a pool", async () => {
      for (const base of [to("pool", "rules"), to("pool", "raw"), to("pool", "redirect")]) {
        await expectRestricted(base);
        await expectUnchanged([...spellPaths(base, VALID_PATHS), ...spellHosts(base)]);
      }
      await expectUnchanged([to("styles", "rules", { target: "/a%20b.css" })]);
      await expectStatuses([to("styles", "rules", { target: "/private;.css" })], [400]);
    });

    it("hold for encoded prefixes, long paths, rewrites, addresses and rates", async () => {
      for (const base of [to("sibling", "http"), to("pool", "rules")]) {
        await expectUnchanged(
          ["/caf%C3%A9/a", "/@me/a", `/a${"%".repeat(7000)}`].map((target) => ({ ...base, target })),
        );
        const targets = ["/caf%c3%a9", `${"/.".repeat(7000)}/private`, `/%70rivate${"%".repeat(14_000)}`];
        await expectStatuses(
          targets.map((target) => ({ ...base, target })),
          [400],
        );
      }
      await expectStatuses(
        ENTRANCES.map((each) => to("below", each, { target: "/../private" })),
        [400],
      );
      await expectUnchanged([to("address", "id", { address: "127.0.0.2" })]);
      for (const each of ENTRANCES) await retry(() => expectStatuses([to("limited", each)], [429]));
    });

    it("reject invalid hosts and targets on every frontend", async () => {
      for (const entrance of [...ENTRANCES, "rules", "raw", "adminRouter", "statistics"] as const) {
        // HAProxy's parser resets some HTTP/2 streams before any rule runs.
        for (const each of listInvalid(to("open", entrance)))
          await expectStatuses([each], each.version === "2" ? [0, 400] : [400]);
      }
    });

    it("forward only the host that an HTTP/2 request was routed by", async () => {
      for (const host of ["open.example", undefined]) {
        const headers: Header[] = [
          ["host", "open.example"],
          ["host", "auth.example"],
        ];
        const { body } = await sendRaw(to("open", "https", { version: "2", host, headers }));
        expect(body)
          .to.match(/^open /)
          .and.not.to.include("auth.example");
      }
    });

    it("leave an application without a path restriction alone", async () => {
      for (const entrance of [...ENTRANCES, "rules"] as const)
        await expectUnchanged(spellPaths(to("open", entrance), PRIVATE_PATHS));
      await expectUnchanged([
        to("under_score", "http"),
        to("open", "service", { version: "1.0", host: undefined }),
        to("open", "service", { method: "OPTIONS", target: "*" }),
        ...["[::1]", "[fd00::A]:8080", "127.0.0.1:80"].map((host) => to("open", "service", { host })),
      ]);
    });

    it("are traced as HAProxy applies them", async () => {
      const state = createPoolState(balancer.source, () => ({
        pools: () => balancer.pools,
        certificates: () => new Map(),
      }));
      const piece = fc.constantFrom(
        ..."/ / . % ; \\ + @me %2e %2F %3f %70 rivate private public Public caf%C3%A9 .css".split(" "),
      );
      const random = await fc.sample(fc.array(piece, { maxLength: 6 }), { seed: SEED, numRuns: byLevel(30, 1000) });
      const bases = [
        ...["path", "path-any-case", "any.wildcard", "sibling", "below"].map((name) => to(name, "http")),
        to("pool", "rules"),
        to("styles", "rules"),
      ];
      for (const target of [...PRIVATE_PATHS, ...VALID_PATHS, ...random.map((pieces) => `/${pieces.join("")}`)]) {
        for (const base of bases) {
          const url = `http://${base.host}.:${base.port}${target}`;
          const { backend, hops } = buildL7TraceBody(state, new URLSearchParams({ url }));
          const refusal = hops.at(-1)?.text.endsWith("returns 400") ? 400 : 503;
          await expectStatuses([{ ...base, target }], backend === undefined ? [refusal] : [200, 401, 403]);
        }
      }
    });

    it("can limit forwarding headers to trusted proxies, and application IDs to Marathon", async () => {
      const names = ["X-Forwarded-For", "X-Forwarded-Host", "X_Forwarded_Host", "Forwarded", "X-Real-IP"];
      const expectForwarded = async (count: number): Promise<void> => {
        for (const base of [...ENTRANCES, "rules" as const].map((each) => to("open", each))) {
          const { body } = await sendRaw({
            ...base,
            headers: [...(base.headers ?? []), ...names.map((name): Header => [name, "claimed"])],
          });
          expect(body).to.include("x-forwarded-for: 127.0.0.1");
          expect(body.match(/claimed/g) ?? []).to.have.length(count);
        }
      };
      await expectForwarded(0);
      await expectStatuses([to("container", "id")], [503]);
      await restart({ l7_trusted_proxies: "192.0.2.1" });
      await retry(() => expectForwarded(0));
      await restart({ l7_trusted_proxies: "127.0.0.1" });
      await retry(() => expectForwarded(names.length));
    });
  });
}
