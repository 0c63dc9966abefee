import { Agent, request } from "node:http";
import { connect, createServer } from "node:net";
import { expect } from "chai";
import { Control } from "../../l7lb/control.ts";
import { createSocketSender } from "../../l7lb/control-socket.ts";
import { directive, trustRawLine } from "../../l7lb/directive.ts";
import { PortClaims } from "../../l7lb/listeners.ts";
import type { Backend, Check, Frontend } from "../../l7lb/pool.ts";
import { systemClock } from "../../lib/clock.ts";
import { freePort } from "../support/free-port.ts";
import { eachHaproxy } from "../support/l7lb/l7-balancer.ts";
import { buildPool, EchoTask, httpBackend, Reconciler, serviceFrontend } from "../support/l7lb/l7-reconciler.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { TEST_LIMIT_MS, until } from "../support/wait.ts";

const CHECK: Check = { kind: "http", path: "/health", intervalSeconds: 1, timeoutSeconds: 20, fall: 1 };

/** Returns the response body, the status if it is not 200, or the connection error. */
function get(
  port: number,
  { host = "x", path = "/", headers = {}, agent = new Agent(), localAddress = "127.0.0.1" } = {},
) {
  return new Promise<string>((resolve) => {
    const options = { host: "127.0.0.1", port, path, agent, localAddress, headers: { host, ...headers } };
    const sent = request(options, async (response) => {
      const body = (await response.toArray()).join("");
      resolve(response.headers.location ?? (response.statusCode === 200 ? body : String(response.statusCode)));
    });
    sent.on("error", (error: NodeJS.ErrnoException) => resolve(error.code ?? "error")).end();
  });
}

async function getAll(port: number, count: number): Promise<string[]> {
  const answers = new Set<string>();
  for (let index = 0; index < count; index++) answers.add(await get(port));
  return [...answers].sort();
}

restAtFullLevel();

for (const program of eachHaproxy()) {
  describePeer(`layer 7: the reconciler (${program})`, { programs: ["haproxy"] }, function () {
    this.timeout(TEST_LIMIT_MS);
    let cleanups: (() => unknown)[];
    let [a, b]: [EchoTask, EchoTask] = [new EchoTask("a"), new EchoTask("b")];
    let [http, one, two] = [0, 0, 0];
    let lb: Reconciler;
    let shared: Frontend;

    const create = (options = {}): Reconciler => {
      const reconciler = new Reconciler(program, options);
      cleanups.push(() => reconciler.stop());
      return reconciler;
    };
    const occupy = async (port: number) => {
      const other = createServer();
      await new Promise<void>((resolve) => other.listen(port, "0.0.0.0", resolve));
      cleanups.push(() => other.close());
      return other;
    };
    /** Blocks validation, and therefore reloads, until the returned function is called. */
    const holdReloads = (): (() => void) => {
      const { promise, resolve } = Promise.withResolvers<void>();
      lb.overrides = { check: (file) => promise.then(() => lb.host.check(file)) };
      cleanups.unshift(resolve);
      return resolve;
    };
    const shop = (backend: Backend) => buildPool([shared, serviceFrontend("shop", one)], [backend]);

    beforeEach(async () => {
      [a, b] = [await new EchoTask("a").start(), await new EchoTask("b").start()];
      cleanups = [() => a.stop(), () => b.stop()];
      [http, one, two] = [await freePort(), await freePort(), await freePort()];
      shared = { name: "http", address: "", port: http, mode: "http", by: "routes" };
      lb = create();
    });
    afterEach(async () => {
      for (const cleanup of cleanups) await cleanup();
    });

    for (const name of ["wildcards", "routes"] as const) {
      it(`routes a name that was requested while the empty ${name} map was being filled`, async () => {
        const routes = [{ host: "*.example", path: "/", ignoreCase: false, weight: 0, backend: "shop" }];
        await lb.apply(buildPool([shared], [httpBackend("shop", [a.server()])], { routes }));
        await lb.leave();
        const lines = (await lb.control.readMap(name)) ?? [];
        await lb.control.setMap(name, []);
        // Each HAProxy thread has its own cache.
        const getMany = () => Promise.all(Array.from({ length: 16 }, () => get(http, { host: "x.example" })));
        const send = createSocketSender(systemClock);
        const control = new Control(lb.environment, async (socket, command) => {
          expect(new Set(await getMany()), `before ${command}`).to.deep.equal(new Set(["503"]));
          return send(socket, command);
        });
        await control.setMap(name, lines);
        expect(new Set(await getMany())).to.deep.equal(new Set(["a"]));
      });
    }

    it("closes a removed service without waiting for a reload, and opens it again", async () => {
      const both = buildPool(
        [shared, serviceFrontend("shop", one), serviceFrontend("old", two)],
        [httpBackend("shop", [a.server()]), httpBackend("old", [b.server()])],
      );
      await lb.apply(both);
      expect([await get(two), await get(http, { host: "old.example" })]).to.deep.equal(["b", "b"]);
      const release = holdReloads();
      lb.set(shop(httpBackend("shop", [a.server()])));
      await until(
        async () => (await get(two)) === "ECONNREFUSED",
        () => "the port is open",
      );
      expect([await get(one), await get(http, { host: "old.example" })]).to.deep.equal(["a", "503"]);
      expect(lb.balancer.metrics.reloads).to.equal(0);
      lb.set(both);
      release();
      await lb.until(() => lb.balancer.isApplied);
      expect([await get(two), await get(http, { host: "old.example" })]).to.deep.equal(["b", "b"]);
    });

    it("keeps serving a backend that is renamed or changes its server options while the reload is pending", async () => {
      const route = (backend: string) => [{ host: "x", path: "/", ignoreCase: false, weight: 0, backend }];
      const other = (options = {}) => httpBackend("other", [b.server(options)]);
      const frontends = [shared, serviceFrontend("other", two)];
      await lb.apply(buildPool(frontends, [httpBackend("v1", [a.server()]), other()], { routes: route("v1") }));
      const release = holdReloads();
      lb.set(
        buildPool(frontends, [httpBackend("v2", [a.server()]), other({ options: directive`maxconn 7` })], {
          routes: route("v2"),
        }),
      );
      await lb.balancer.refresh();
      expect([await get(http), await get(two)]).to.deep.equal(["a", "b"]);
      release();
      await lb.until(() => lb.balancer.isApplied);
      expect([await get(http), await get(two)]).to.deep.equal(["a", "b"]);
      expect(lb.balancer.configText()).to.match(new RegExp(`server s1\\.\\w+ 127.0.0.1:${b.port} maxconn 7`));
      expect(lb.balancer.configText()).not.to.include("backend v1");
    });

    it("serves the first task of a backend that started empty, without a reload", async () => {
      await lb.apply(shop(httpBackend("shop", [])));
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      expect([await get(one), lb.balancer.metrics.reloads]).to.deep.equal(["a", 0]);
    });

    it("serves the rest while a port is taken, and takes the port when it is free", async () => {
      const other = await occupy(one);
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      expect(lb.balancer.refusals.map(({ problem }) => problem)).to.deep.equal([
        `port ${one} on this node is in use by another program`,
      ]);
      const routes = [{ host: "new.example", path: "/", ignoreCase: false, weight: 0, backend: "shop" }];
      await lb.apply({ ...shop(httpBackend("shop", [a.server()])), routes });
      for (const host of ["new.example", "NEW.example", "new.example:80", "new.example."]) {
        expect(await get(http, { host }), host).to.equal("a");
      }
      expect(await get(http, { host: "new.example.org" })).to.equal("503");
      other.close();
      await until(
        async () => (await get(one)) === "a",
        () => lb.log.join(""),
      );
      expect(lb.balancer.refusals).to.deep.equal([]);
    });

    it("gives a port to only one of two pools that start together", async () => {
      const claims = new PortClaims();
      const [first, second] = [create({ name: "first", claims }), create({ name: "second", claims })];
      const pool = (task: EchoTask) =>
        buildPool([serviceFrontend("shop", one)], [httpBackend("shop", [task.server()])]);
      await Promise.all([first.apply(pool(a)), second.apply(pool(b))]);
      expect(await getAll(one, 20)).to.deep.equal(["a"]);
      expect(second.balancer.refusals[0]?.problem).to.equal(`port ${one} on this node is in use by pool first`);
      await first.apply(buildPool([], []));
      await until(
        async () => (await get(one)) === "b",
        () => second.log.join(""),
      );
    });

    it("omits only the parts that HAProxy rejects, and follows tasks meanwhile", async () => {
      const rules = (backend: string, line: string) => ({ backend, lines: [trustRawLine(line)] });
      const backendRules = [rules("rule", "http-request nonsense"), rules("late", "use_backend absent if TRUE")];
      const pool = (task: EchoTask) =>
        buildPool(
          [{ ...shared, backendRules }, serviceFrontend("shop", one, { bindOptions: trustRawLine("nonsense") })],
          [
            httpBackend("shop", [task.server()]),
            httpBackend("line", [a.server()], { extra: [trustRawLine("timeout nonsense 1s")] }),
            httpBackend("option", [a.server({ options: trustRawLine("nonsense") })]),
            ...["rule", "late"].map((name) => httpBackend(name, [a.server()])),
          ],
          { defaultLines: [trustRawLine("option nonsense")] },
        );
      await lb.apply(pool(a));
      const refused = lb.balancer.refusals.map(({ backend }) => backend).sort();
      expect(refused).to.deep.equal(["global configuration", "late", "line", "option", "rule", "shop"]);
      await lb.apply(pool(b));
      expect([await get(http, { host: "shop.example" }), await get(http, { host: "line.example" })]).to.deep.equal([
        "b",
        "503",
      ]);
      expect(lb.balancer.metrics.reloads).to.equal(0);
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      expect([await get(one), lb.balancer.refusals]).to.deep.equal(["a", []]);
    });

    it("settles if a rejected backend has rules on a blocked port, and falls back to a backend's defaults", async () => {
      await occupy(http);
      const bad = { extra: [trustRawLine("timeout nonsense 1s")] };
      const backendRules = [{ backend: "bad", lines: [directive`http-request deny if { path /x }`] }];
      await lb.apply(
        buildPool(
          [{ ...shared, backendRules }, serviceFrontend("shop", one)],
          [
            httpBackend("bad", [b.server()], bad),
            httpBackend("shop", [a.server()], { ...bad, defaults: httpBackend("", []) }),
          ],
        ),
      );
      expect(lb.balancer.refusals.map(({ backend }) => backend).sort()).to.deep.equal(["bad", "http", "shop"]);
      expect([await get(one), lb.balancer.metrics.reloads]).to.deep.equal(["a", 0]);
    });

    it("blames no backend for a check that fails once", async () => {
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      let checks = 0;
      lb.overrides = { check: async (file) => (checks++ === 0 ? "" : lb.host.check(file)) };
      lb.set(shop(httpBackend("shop", [a.server()], { sticky: "id" })));
      await lb.until(() => lb.balancer.failure !== undefined || lb.balancer.isApplied);
      expect([await get(one), lb.balancer.refusals]).to.deep.equal(["a", []]);
    });

    it("adds routes and servers only together with their access rule", async () => {
      await lb.apply({ ...shop(httpBackend("shop", [a.server()])), routes: [] });
      const release = holdReloads();
      lb.set(shop(httpBackend("shop", [b.server()], { allowed: ["192.0.2.0/24"] })));
      await until(async () => (await get(one)) !== "a", "the old server is removed");
      await lb.balancer.refresh();
      expect(await get(one)).to.equal("503");
      expect(await lb.control.readMap("routes")).to.deep.equal([]);
      release();
      await lb.until(() => lb.balancer.isApplied);
      expect(await get(http, { host: "shop.example" })).to.equal("403");
      expect(lb.servers("shop")[0]?.haproxy).to.equal("ok");
    });

    it("admits held servers with static balancing algorithms", async () => {
      const backends = ["static-rr", "uri whole"].map((text, index) =>
        httpBackend(`b${index}`, [a.server({ mustProve: true })], {
          check: CHECK,
          extra: [trustRawLine(`balance ${text}`)],
        }),
      );
      await lb.apply(buildPool([shared], backends));
      for (const { name } of backends)
        await lb.until(async () => (await get(http, { host: `${name}.example` })) === "a");
    });

    it("does not check a server on the check port of its slot's previous server", async () => {
      b.health = 500;
      await lb.apply(shop(httpBackend("shop", [a.server({ checkPort: b.port })], { check: CHECK })));
      await lb.until(() => lb.servers("shop")[0]?.health === "down");
      await lb.apply(shop(httpBackend("shop", [a.server({ mustProve: true })], { check: CHECK })));
      await lb.until(() => lb.servers("shop")[0]?.health === "up" && a.checks > 0);
      expect(lb.balancer.metrics.reloads).to.equal(0);
    });

    for (const victim of ["worker", "master"]) {
      it(`reports and replaces a killed ${victim} without waiting for a drift check`, async () => {
        // Timers of a second or more never fire.
        lb.clock = { ...systemClock, schedule: (ms, run) => (ms < 1000 ? systemClock.schedule(ms, run) : () => {}) };
        await lb.apply(shop(httpBackend("shop", [a.server()])));
        await lb.balancer.refresh();
        const { pid } = await lb.control.identify();
        expect([...lb.failures]).to.deep.equal([undefined]);
        process.kill(victim === "worker" ? pid : lb.master, "SIGKILL");
        await until(
          () => lb.failures.size > 1 && lb.balancer.failure === undefined,
          "HAProxy has failed and recovered",
        );
        expect((await lb.control.identify()).pid).to.not.equal(pid);
        expect(await get(one)).to.equal("a");
      });
    }

    it("keeps the running process if the new executable does not work", async () => {
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      await lb.leave();
      lb.overrides = { check: () => Promise.reject(new Error("no executable")), runsOtherProgram: () => true };
      lb.set(shop(httpBackend("shop", [b.server()])));
      await lb.until(() => lb.balancer.failure === "no executable");
      expect(await get(one)).to.equal("b");
    });

    it("follows tasks while validation is broken, and reports the failure", async () => {
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      lb.overrides = { check: () => Promise.reject(new Error("no executable")) };
      const withSecond = (task: EchoTask) =>
        buildPool(
          [shared, serviceFrontend("shop", one)],
          [httpBackend("shop", [task.server()]), httpBackend("new", [])],
        );
      lb.set(withSecond(a));
      await lb.until(() => lb.balancer.failure === "no executable");
      lb.set(withSecond(b));
      await lb.until(async () => (await get(one)) === "b");
      await lb.apply(shop(httpBackend("shop", [b.server()])));
      expect(lb.balancer.failure).to.equal(undefined);
    });

    it("admits a new server after a passed check, and keeps a failed server out across a reload", async () => {
      b.health = 503;
      const backend = (mustProve: boolean) =>
        httpBackend("shop", [a.server(), b.server({ mustProve })], { check: CHECK });
      await lb.apply(shop(backend(true)));
      expect(await getAll(one, 10)).to.deep.equal(["a"]);
      await lb.until(() => lb.servers("shop")[1]?.lastCheck !== undefined);
      expect(lb.servers("shop")[1]).to.include({ health: "starting", lastCheck: "HTTP status 503 (L7STS)" });
      b.health = 200;
      await lb.until(() => lb.servers("shop")[1]?.health === "up");
      await lb.apply(shop(backend(false)));
      b.health = 500;
      await lb.until(() => lb.servers("shop")[1]?.health === "down");
      let isReloading = true;
      const answers = new Set<string>();
      const load = (async () => {
        while (isReloading) answers.add(await get(one));
      })();
      await lb.apply(buildPool([shared, serviceFrontend("shop", one)], [backend(false), httpBackend("new", [])]));
      isReloading = false;
      await load;
      expect([...answers, ...(await getAll(one, 10))]).to.deep.equal(["a", "a"]);
      expect(lb.servers("shop")[1]?.health).to.equal("down");
    });

    it("admits a waiting server as soon as its scheduler reports it healthy", async () => {
      const check = { ...CHECK, intervalSeconds: 60, fall: 4 };
      b.health = 503;
      await lb.apply(shop(httpBackend("shop", [a.server(), b.server({ mustProve: true })], { check })));
      await lb.apply(shop(httpBackend("shop", [b.server()], { check })));
      expect(await get(one)).to.equal("b");
    });

    it("repairs changes that another program makes through the runtime API", async () => {
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      for (const command of [
        "set server shop/s1 state drain",
        "set server shop/s1 health down",
        `set server shop/s1 addr 127.0.0.1 port ${b.port}`,
        `clear map ${lb.environment.maps}/routes.map`,
        "disable frontend http",
        "shutdown frontend http",
      ]) {
        await lb.leave();
        await lb.until(() => lb.balancer.isApplied);
        lb.log.length = 0;
        await lb.control.run([command]);
        await lb.until(() => lb.log.some((line) => line.includes("foreign change")));
        await lb.until(async () => (await get(http, { host: "shop.example" })) === "a");
        expect(lb.balancer.refusals, command).to.deep.equal([]);
      }
    });

    it("attaches without a reload, applies what changed meanwhile, and restarts a killed HAProxy", async () => {
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      const { pid } = await lb.control.identify();
      await lb.leave();
      await lb.apply(shop(httpBackend("shop", [b.server()])));
      expect([await get(one), (await lb.control.identify()).pid]).to.deep.equal(["b", pid]);
      await lb.leave();
      await lb.apply(buildPool([shared], []));
      expect(await get(one)).to.equal("ECONNREFUSED");
      process.kill((await lb.control.identify()).pid, "SIGKILL");
      lb.set(shop(httpBackend("shop", [a.server()])));
      await lb.until(async () => (await get(one)) === "a");
    });

    /** Sends a request that claims to come from `client` over HTTPS. Returns the status and the forwarded scheme. */
    const sendForwarded = async (port: number, from: string, client: string, prefix = "") => {
      const socket = connect({ port, host: "127.0.0.1", localAddress: from });
      const headers = `Host: shop.example\r\nX-Forwarded-For: ${client}\r\nX-Forwarded-Proto: https`;
      socket.write(`${prefix}GET /headers HTTP/1.0\r\n${headers}\r\n\r\n`);
      const response = (await socket.toArray().catch(() => [])).join("");
      return `${response.slice(9, 12)} ${/"x-forwarded-proto":"(\w+)"/.exec(response)?.[1] ?? "-"}`;
    };
    const allowed = ["127.0.0.1/32", "203.0.113.7/32"];
    const trustedProxies = ["127.0.0.2/32"];

    it("takes the client's address and scheme only from trusted proxies", async () => {
      lb = create({ environment: { forwarding: { trustedProxies, keepsProto: false } } });
      const options = { forwarded: { for: true, port: true, proto: true }, redirectToHttps: true };
      await lb.apply(shop(httpBackend("shop", [a.server()], { allowed, http: options })));
      expect(await sendForwarded(http, "127.0.0.2", "203.0.113.7")).to.equal("200 https");
      expect(await sendForwarded(http, "127.0.0.2", "203.0.113.7, 203.0.113.8")).to.equal("403 -");
      expect(await sendForwarded(http, "127.0.0.3", "203.0.113.7")).to.equal("403 -");
      expect(await sendForwarded(http, "127.0.0.1", "203.0.113.7")).to.equal("301 -");
    });

    it("trusts no headers on any port if the proxies use the PROXY protocol", async () => {
      lb = create({ environment: { forwarding: { trustedProxies, keepsProto: false, proxyProtocolPorts: [http] } } });
      await lb.apply(shop(httpBackend("shop", [a.server()], { allowed })));
      const header = (client: string) => `PROXY TCP4 ${client} 127.0.0.1 1234 80\r\n`;
      expect(await sendForwarded(http, "127.0.0.2", "203.0.113.8", header("203.0.113.7"))).to.equal("200 -");
      expect(await sendForwarded(http, "127.0.0.2", "203.0.113.7", header("203.0.113.8"))).to.equal("403 -");
      expect(await sendForwarded(http, "127.0.0.1", "203.0.113.8")).to.equal("200 -");
      expect(await sendForwarded(one, "127.0.0.2", "203.0.113.7")).to.equal("403 -");
    });

    it("opens only the first of a pool's listeners on one port", async () => {
      const management = [{ name: "health", address: "0.0.0.0", port: one, statistics: false }];
      await lb.apply({ ...shop(httpBackend("shop", [a.server()])), management });
      expect(await getAll(one, 20)).to.deep.equal(["a"]);
      expect(lb.balancer.refusals.map(({ backend }) => backend)).to.deep.equal(["health"]);
    });

    it("frees the ports of a hung worker when it stops HAProxy", async () => {
      await lb.apply(shop(httpBackend("shop", [a.server()])));
      await lb.leave();
      process.kill((await lb.control.identify()).pid, "SIGSTOP");
      await lb.host.stop();
      expect(await get(one)).to.equal("ECONNREFUSED");
    });

    it("rewrites only the application's own redirects", async () => {
      const http = { forwarded: { for: true, port: true, proto: true }, locationBelow: "/shop" };
      await lb.apply(shop(httpBackend("shop", [a.server()], { http })));
      for (const [location, expected = location] of [
        ["/cart", "/shop/cart"],
        ["https://Shop.example:8443/cart?a=1,2", "/shop/cart?a=1,2"],
        [`http://127.0.0.1:${a.port}/cart`, "/shop/cart"],
        ["https://login.example/authorize"],
        ["//login.example/authorize"],
        ["cart"],
      ]) {
        expect(await get(one, { host: "shop.example", headers: { "x-redirect": location } })).to.equal(expected);
      }
    });
  });
}
