import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { APPLY_TIMEOUT_MS } from "../../l7lb/api/pool-query.ts";
import { awaitLocalResult } from "../../l7lb/api/pool-status.ts";
import { findDocumentReport } from "../../l7lb/edge-lb/report.ts";
import { DocumentTable } from "../../l7lb/edge-lb/table.ts";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { freePort } from "../support/free-port.ts";
import { endPrograms, L7Balancer } from "../support/l7lb/l7-balancer.ts";
import { buildDefinition, createPoolState, type PoolApi, startPoolApi } from "../support/l7lb/pool-api.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_MS, until } from "../support/wait.ts";

restAtFullLevel();

describePeer("layer 7: the life cycle of a pool", { programs: ["haproxy"] }, () => {
  const node = new L7Balancer();
  const l7 = { pools: () => node.pools, certificates: () => new Map() };
  const { pools } = node.source;
  let api: PoolApi;
  let [port, tlsPort, otherPort, moves] = [0, 0, 0, 0];

  const start = () => node.start({ l7_templates: "on", l7_pool_roles: "slave_public" });
  const store = (definition: { readonly name: string; readonly haproxy: unknown }) =>
    pools.write(definition.name, JSON.stringify(definition));
  const report = () => findDocumentReport(l7, "web");
  const problems = () => [...(report()?.problems() ?? [])].map(({ problem }) => problem).join();
  const fetchText = (at: number, scheme = "http") =>
    fetch(`${scheme}://127.0.0.1:${at}/`, {
      keepalive: false,
      tls: { rejectUnauthorized: false },
      signal: AbortSignal.timeout(PROBE_MS),
    }).then(
      (response) => response.text(),
      (error: Error) => (error.name === "TimeoutError" ? "timeout" : "closed"),
    );
  const responds = (at: number, text: string, scheme?: string) =>
    until(async () => (await fetchText(at, scheme)) === text, `port ${at} responds with ${text}`);
  /** Moves the task to a new port, and waits until the pool on `at` follows it. */
  const moveTask = async (at: number) => {
    const text = `shop ${moves++}`;
    await node.serve("shop", {}, (_, response) => void response.end(text), { l7: { values: {} }, health: "healthy" });
    await responds(at, text);
    return text;
  };
  const withTls = () => {
    const definition = buildDefinition("web", [port, tlsPort]);
    Object.assign(definition.haproxy.frontends[1] ?? {}, { protocol: "HTTPS", certificates: ["$SECRETS/shop.pem"] });
    return definition;
  };

  before(async () => {
    [port, tlsPort, otherPort] = [await freePort(), await freePort(), await freePort()];
    await start();
    api = await startPoolApi(createPoolState(node.source, () => l7));
    await store(buildDefinition("web", [port]));
    await moveTask(port);
  });
  printsLogsOfFailures(() => ({ agent: node.log.join("") }));
  after(async () => {
    await api.stop();
    await node.stop();
  });

  it("gets its virtual IP only after HAProxy listens, and keeps it through an agent restart", async () => {
    const readPorts = () =>
      [...node.view.snapshot().inventory.registrations.values()].find(({ body }) => body.name === "fresh")?.body.ports
        .length ?? 0;
    const seen: string[] = [];
    const cancel = node.view.subscribe(() => {
      const state = readPorts() === 0 ? "absent" : node.logged(/balancer started.*fresh/) ? "listening" : "early";
      if (state !== (seen.at(-1) ?? "absent")) seen.push(state);
    });
    await store(buildDefinition("fresh", [await freePort()]));
    await until(() => readPorts() > 0, "the pool has a virtual IP");
    await node.leave();
    await start();
    await until(() => findDocumentReport(l7, "fresh")?.state() === "applied", "the pool is applied");
    cancel();
    await pools.write("fresh", undefined);
    await until(() => findDocumentReport(l7, "fresh") === undefined, "the pool is removed");
    expect(seen).to.deep.equal(["listening"]);
  });

  it("shows its configuration and endpoints", async () => {
    expect((await api.run("lb-config", "web")).output).to.include(`bind 127.0.0.1:${port}`);
    expect(await (await fetch(`${api.url}/v2/pools/web/lbconfig`)).text()).to.include(`bind 127.0.0.1:${port}`);
    const endpoints = JSON.parse((await api.run("endpoints", "web", "--json")).output);
    expect(endpoints).to.deep.equal([{ port, addresses: ["127.0.0.1"], name: "web.dcos-net.l4lb.thisdcos.directory" }]);
    const metadata = await (await fetch(`${api.url}/v2/pools/web/metadata`)).json();
    expect(metadata).to.nested.include({ "frontends[0].endpoints[0].port": port });
  });

  it("takes over the label pool's unused port, and reports dead servers only in its status", async () => {
    const definition = buildDefinition("dead", [node.http]);
    const services = [{ endpoint: { type: "ADDRESS", address: "127.0.0.1", port: await freePort() } }];
    Object.assign(definition.haproxy.backends[0] ?? {}, { services });
    await store(definition);
    await until(() => findDocumentReport(l7, "dead")?.balancer()?.listeners?.length === 1, "the port is handed over");
    await until(async () => {
      const { status, output } = await api.run("status", "dead");
      return status === 1 && /! backend main: the only task is not in service .*last check/.test(output);
    }, "the outage is reported");
    expect((await api.write(node.directory, "update", definition)).status).to.equal(0);
    await api.run("delete", "dead");
  });

  it("has a result before the time limit if a port is busy", async () => {
    const busy = Number(new URL(api.url).port);
    await store(buildDefinition("busy", [busy]));
    await until(() => findDocumentReport(l7, "busy")?.state() === "applied", "the pool is applied");
    // Each poll advances this clock, so the machine's speed does not matter.
    let now = 0;
    const clock: Clock = {
      ...systemClock,
      monotonic: () => now,
      schedule(delay, action) {
        now += delay;
        return systemClock.schedule(0, action);
      },
    };
    const state = createPoolState(node.source, () => l7);
    const result = await awaitLocalResult(state, "busy", 0, clock);
    expect(result?.problems.map(({ object }) => object)).to.deep.equal(["main in pool busy"]);
    expect(now).to.be.within(2000, APPLY_TIMEOUT_MS / 2);
    await api.run("delete", "busy");
  });

  it("keeps the previous definition if the parser or HAProxy rejects an update", async () => {
    const balancer = report()?.balancer();
    const invalidLine = buildDefinition("web", [otherPort]);
    Object.assign(invalidLine.haproxy.backends[0] ?? {}, { miscStrs: ["http-request deny if undefined_acl"] });
    for (const [definition, reason] of [
      [{ name: "web", haproxy: 7 }, "haproxy: expected an object"],
      [buildDefinition("web", [otherPort], { constraints: "zone" }), "constraints"],
      [invalidLine, "HAProxy rejected"],
    ] as const) {
      await store(definition);
      await until(() => report()?.state() === "rejected", problems);
      expect(problems()).to.include("the previous definition remains in effect").and.include(reason);
      await moveTask(port);
      expect(await fetchText(otherPort)).to.equal("closed");
    }
    expect(report()?.balancer()).to.equal(balancer);
  });

  it("reports a missing certificate in the result of the update and in the status", async () => {
    for (const { status, output } of [
      await api.write(node.directory, "update", withTls()),
      await api.run("status", "web"),
    ]) {
      expect(output).to.include("the previous definition remains in effect").and.include("shop.pem");
      expect(output).not.to.include("the frontend is closed");
      expect(status).to.equal(1);
    }
  });

  it("keeps the previous definition across a restart and a reboot", async () => {
    for (const isReboot of [false, true]) {
      await node.leave();
      if (isReboot) {
        await endPrograms(`${node.directory}/run/l7`);
        rmSync(`${node.directory}/run`, { recursive: true });
      }
      await start();
      await moveTask(port);
      expect(problems()).to.include("the previous definition remains in effect");
    }
  });

  it("applies the update when the certificate appears", async () => {
    const [text, balancer] = [await fetchText(port), report()?.balancer()];
    writeFileSync(`${node.certificates}/shop.pem`, createSelfSigned("shop.example", Date.now()), { mode: 0o600 });
    await responds(tlsPort, text, "https");
    await until(() => report()?.state() === "applied", problems);
    expect([problems(), report()?.balancer()]).to.deep.equal(["", balancer]);
  });

  it("recovers from an exception during a task update, which does not affect another pool", async () => {
    await store(buildDefinition("other", [otherPort]));
    await moveTask(otherPort);
    const { change } = DocumentTable.prototype;
    DocumentTable.prototype.change = function (delta) {
      if (this.pool().frontends[0]?.port === port) throw new Error("injected");
      return change.call(this, delta);
    };
    try {
      await responds(port, await moveTask(otherPort));
    } finally {
      DocumentTable.prototype.change = change;
    }
  });

  it("works if it is created again before or while its HAProxy stops", async () => {
    for (const isStopping of [false, true]) {
      const deletion = pools.write("web", undefined);
      if (isStopping) await until(() => report()?.balancer() === undefined, problems);
      await Promise.all([deletion, store(buildDefinition("web", [port]))]);
      await until(() => report()?.state() === "applied", problems);
      await moveTask(port);
      expect(await fetchText(tlsPort, "https")).to.equal("closed");
    }
  });

  it("stops when it is moved off this node, and retries if stopping fails", async () => {
    // The agent cannot test a lock that is a directory, so it cannot tell whether it may stop HAProxy.
    const lock = `${node.directory}/run/marathon-lb-web.lock`;
    mkdirSync(lock);
    await store(buildDefinition("web", [port], { role: "*" }));
    await until(() => problems().includes(lock), problems);
    await moveTask(otherPort);
    rmSync(lock, { recursive: true });
    await until(() => report() === undefined, problems);
    expect(await fetchText(port)).to.equal("closed");
  });

  it("stops if it was deleted while the agent was down", async () => {
    await node.leave();
    await pools.write("other", undefined);
    await start();
    await responds(otherPort, "closed");
    await until(() => !existsSync(`${node.directory}/state/l7/other`), "the pool's files are removed");
  });
});

describePeer("layer 7: a certificate that appears while a pool is being validated", { programs: ["haproxy"] }, () => {
  const node = new L7Balancer();
  after(() => node.stop());

  it("opens the frontend", async () => {
    const { directory } = node;
    const [program, waiting, gate] = [`${directory}/haproxy`, `${directory}/waiting`, `${directory}/gate`];
    const pause = `touch ${waiting}; until [ -e ${gate} ]; do sleep 0.05; done`;
    writeFileSync(program, `#!/bin/sh\ncase "$*" in */late/*) ${pause};; esac\nexec haproxy "$@"\n`, { mode: 0o755 });
    await node.start({ l7_haproxy: program });
    const definition = buildDefinition("late", [await freePort()]);
    Object.assign(definition.haproxy.frontends[0] ?? {}, { protocol: "HTTPS", certificates: ["$SECRETS/late.pem"] });
    await node.source.pools.write("late", JSON.stringify(definition));
    await until(() => existsSync(waiting), "the validation starts");
    writeFileSync(`${node.certificates}/late.pem`, createSelfSigned("late.example", Date.now()), { mode: 0o600 });
    await until(() => node.logged(/certificate taken.*late\.pem/), "the label pool loads the certificate");
    writeFileSync(gate, "");
    const balancer = () => node.pools.find(({ name }) => name === "late")?.balancer();
    await until(() => balancer()?.isApplied === true, "the pool is applied");
    expect(balancer()?.listeners).to.have.length(1);
  });
});
