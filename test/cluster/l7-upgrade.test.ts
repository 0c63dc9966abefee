import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "chai";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import { samplePool } from "../support/l7lb/l7-pool-documents.ts";
import { buildApp } from "../support/l7lb/l7-standalone.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { HANG_MS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const RELEASE = "a5a9f4e";
const API = "127.0.0.1:62080";
const NODE = "10.77.0.1";
const ACCESS_RULE = { HAPROXY_0_BACKEND_HTTP_OPTIONS: "http-request deny if { path_beg /admin }" };
const TASK_LABELS = {
  shop: { HAPROXY_0_PORT: "10001", HAPROXY_0_VHOST: "shop.example", HAPROXY_0_FRONTEND_HEAD: "" },
  auto: { "edgelb.expose": "true", "edgelb.a.frontend.port": "10002", "edgelb.a.frontend.rules": "hostEq:a.example" },
  guarded: { HAPROXY_0_PORT: "10003", HAPROXY_0_AUTH: "realm:root:$6$salt$hashOfThePassword", ...ACCESS_RULE },
  bound: { HAPROXY_0_PORT: "80", HAPROXY_0_MODE: "http", HAPROXY_0_BIND_ADDR: "127.0.0.1" },
};
const APPS = [
  buildApp("/beside", 10_010, [8080], { HAPROXY_GROUP: "beside", HAPROXY_0_MODE: "http" }),
  buildApp("/private", 10_011, [8080], { HAPROXY_GROUP: "beside", HAPROXY_0_MODE: "http", ...ACCESS_RULE }),
  buildApp("/alone", 10_012, [8080], { HAPROXY_GROUP: "alone", HAPROXY_0_MODE: "http" }),
];
/** Acts as every task, and as an HTTP proxy that is the only path to Marathon. */
const SERVER = `Bun.serve({ port: 8080, fetch({ url, headers }) {
  if (url.includes("/v2/events")) return new Response("", { status: 404 });
  if (url.includes("/v2/")) return Response.json({ name: "marathon", apps: ${JSON.stringify(APPS)} });
  return new Response("task " + (headers.get("x-forwarded-proto") ?? "http"));
} })`;
const POOL = samplePool({
  haproxy: { stats: { bindPort: 8001 } },
  endpoint: { type: "ADDRESS", address: NODE, port: 8080, check: { customStr: "check port 1" } },
  backend: { rewriteHttp: { sticky: { customStr: "other insert" } } },
});
const POOL_WITH_DEAD_SERVER = samplePool({
  pool: { name: "dead" },
  frontend: { bindPort: 8002 },
  endpoint: { type: "ADDRESS", address: NODE, port: 1 },
});

restAtFullLevel();

describeLab(`the API and layer 7 load balancers during an upgrade from ${RELEASE}`, function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const children: Bun.Subprocess[] = [];
  let released = "";

  function spawn(command: readonly string[], env: object = {}): Bun.Subprocess {
    const child = Bun.spawn(["nsenter", `--net=${lab.path(1, "netns")}`, ...command], {
      env: { ...process.env, ...env },
      stdio: ["ignore", "ignore", "inherit"],
    });
    children.push(child);
    return child;
  }

  function startStandalone(executable: string, group: string, env: object = {}): Bun.Subprocess {
    const options = ["--group", group, "-m", "http://127.0.0.1:8081", "--dont-bind-http-https"];
    return spawn([executable, "l7", "marathon-lb", ...options], {
      http_proxy: "http://127.0.0.1:8080",
      no_proxy: "",
      NO_PROXY: "",
      DCOS_NET_CONFIG: lab.path(1, "config.json"),
      DCOS_NET_L7_APPLICATION_PORT: "0",
      DCOS_NET_L7_STATISTICS: "",
      ...env,
    });
  }

  /** Returns the headers and the body, or an empty string if the connection fails. */
  const curl = (...args: string[]): Promise<string> =>
    Bun.$`nsenter --net=${lab.path(1, "netns")} curl -ski --noproxy "*" -m ${REPLY_SECONDS} ${args}`.nothrow().text();
  const responds = (text: string, ...args: string[]) =>
    eventually(
      HANG_MS,
      () => curl(...args),
      (response) => response.includes(text),
    );
  const post = (path: string, body: object) => curl(`${API}${path}`, "--json", JSON.stringify(body));
  const standalonePid = () => readFileSync(lab.path(1, "run/l7/beside/haproxy.pid"), "utf8");

  async function expectReleasedBehavior(executable = EXECUTABLE): Promise<void> {
    const cli = (...args: string[]) =>
      Bun.$`nsenter --net=${lab.path(1, "netns")} ${executable} --config ${lab.path(1, "config.json")} ${args}`.quiet();
    for (const port of [10_001, 10_002, 10_010]) await responds("task http", `127.0.0.1:${port}`);
    await responds("task http", NODE, "-H", "Host: a.example");
    await responds("dcos-net-server=", `${NODE}:8000`);
    expect(await curl("127.0.0.1:9090/haproxy?stats;csv")).to.include("shop_10001,FRONTEND");
    for (const port of [9090, 8001]) expect(await curl(`${NODE}:${port}/_haproxy_health_check`)).to.equal("");
    expect(await curl(`https://${NODE}`, "-w", "%{certs}"))
      .to.include("Subject:")
      .and.not.include("stray.example");
    expect(readFileSync(lab.path(1, "state/l7/web/haproxy.cfg"), "utf8")).to.match(/check inter \d+s fastinter 1s/);
    await retry(() => cli("pool", "status", "dead"));
    expect(await cli("pool", "endpoints", "later", "--json").json()).to.deep.equal([]);
    const update = { action: "update", name: "web", pool: POOL, dryRun: null };
    expect(await post("/v1/pools", update)).to.include('"did":"updated"');
    await retry(async () =>
      expect(await post("/overlay-master/agents/delete", { agents: [], reason: "none" })).to.include("200 OK"),
    );
  }

  before(async function () {
    requireRelease(this, RELEASE);
    released = await releasedExecutable(RELEASE);
    await lab.up("--nodes", "1");
    await lab.signal(1, "SIGKILL");
    lab.wipe(1);
    mkdirSync(lab.path(1, "tls"));
    writeFileSync(lab.path(1, "tls/default.txt"), createSelfSigned("stray.example", Date.now()));
    lab.configure(1, { ...lab.config(1), l7: "on", l7_certificates: lab.path(1, "tls") });
    for (const [name, labels] of Object.entries(TASK_LABELS))
      lab.setTask(1, name, { ports: [{ host: 8080 }], labels: { HAPROXY_GROUP: "external", ...labels } });
    spawn([process.execPath, "-e", SERVER]);
    await lab.start(1, `PATH=${dirname(released)}`);
    await responds("401", `${NODE}:10003`);
    await responds("task http", NODE);
    for (const pool of [POOL, POOL_WITH_DEAD_SERVER])
      expect(await post("/v1/pools", { action: "create", pool })).to.include("200 OK");
    startStandalone(released, "beside");
    await expectReleasedBehavior(released);
  });
  lab.onClose(async () => {
    for (const child of children) child.kill();
    await Promise.all(children.map(({ exited }) => exited));
  });

  it("names a task file that only the new agent accepts", async () => {
    const labels = { HAPROXY_GROUP: "external", HAPROXY_0_BACKEND_HTTP_OPTIONS: "option forwardfor\noption httpclose" };
    lab.setTask(1, "dormant", { ports: [{ host: 8080 }], labels });
    expect((await lab.tryCommand(1, "preflight")).stdout).to.match(/changes +task files.*\n.*dormant/);
    lab.setTask(1, "dormant");
  });

  it("names misspelled access labels, and the new limits of the application ID port", async () => {
    const tasks = {
      typo: { HAPROXY_0_PAHT: "/a" },
      flag: { HAPROXY_0_REDIRECT_TO_HTTPS: "1" },
      partial: { HAPROXY_0_PATH: "/a" },
    };
    for (const [name, labels] of Object.entries(tasks))
      lab.setTask(1, name, {
        ports: [{ host: 8080 }],
        labels: { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: name, ...labels },
      });
    const lines = /\/typo: HAPROXY_0_PAHT|\/flag: HAPROXY_0_REDIRECT|\/partial: served only for its own paths/g;
    const listNamed = async (): Promise<string[]> => (await lab.tryCommand(1, "preflight")).stdout.match(lines) ?? [];
    await retry(async () => expect(await listNamed()).to.have.length(3));
    for (const name of Object.keys(tasks)) lab.setTask(1, name);
    await retry(async () => expect(await listNamed()).to.deep.equal([]));
  });

  it("names the applications whose ports will close, with the old agent running or stopped", async () => {
    const running = await lab.tryCommand(1, "preflight");
    await lab.signal(1, "SIGTERM");
    for (const { status, stdout } of [running, await lab.tryCommand(1, "preflight")]) {
      expect(stdout.match(/\/\w+(?=: HAPROXY_)/g), stdout).to.have.members(["/guarded", "/bound", "/private"]);
      expect(status).to.equal(1);
    }
  });

  it("closes those ports, and reports them in status, /health and the first scrape", async () => {
    const pid = standalonePid();
    await lab.start(1);
    await responds("503", NODE);
    expect(await curl(`${NODE}:10003`)).to.equal("");
    expect(standalonePid()).to.equal(pid);
    await retry(async () => {
      const { status, stdout } = await lab.tryCommand(1, "status", "--verbose");
      expect(stdout).to.include("an application is failing").and.include("/guarded").and.include("/bound");
      expect(status).to.equal(1);
    });
    expect(await curl(`${API}/health`)).to.match(/^HTTP\S+ 503/);
    const metrics = await curl(`${API}/metrics`);
    expect(metrics).to.include('dcos_net_findings{severity="failing"} 2').and.include("dcos_net_l4lb_connections{");
    const listNames = (page: string) => [...new Set(page.match(/^dcos_net_\w+/gm))];
    expect(listNames(metrics)).to.include.members(listNames(await curl(`${API}/metrics`)));
  });

  it("serves everything else as before", async () => {
    for (const name of ["guarded", "bound"]) lab.setTask(1, name);
    await responds("200 OK", `${API}/health`);
    await expectReleasedBehavior();
  });

  it("warns every client about extra fields, but limits the log", async () => {
    for (let count = 0; count < 30; count++) {
      const response = await post("/v1/pools", { action: "delete", name: "web", dryRun: true, ticket: count });
      expect(response).to.include('299 dcos-net "unknown fields ignored: ticket"');
    }
    expect(lab.log(1).match(/"event":"unknown request fields ignored"/g)?.length).to.be.within(10, 29);
  });

  it("stores a pool whose port is in use, and exits with status 0", async () => {
    writeFileSync(lab.path(1, "next.json"), JSON.stringify({ ...POOL, name: "next" }));
    const output = await lab.command(1, "pool", "create", lab.path(1, "next.json"));
    expect(output).to.include("warning: port 8000 is used by pool web").and.include("haproxy.stats: is ignored");
  });

  it("keeps the defaults of a standalone load balancer without an agent, also after a second restart", async () => {
    const env = {
      DCOS_NET_STATE_DIR: lab.path(1, "s"),
      DCOS_NET_RUN_DIR: lab.path(1, "r"),
      DCOS_NET_L7_STATISTICS: "127.0.0.1:9095",
    };
    for (const executable of [released, EXECUTABLE, EXECUTABLE]) {
      const child = startStandalone(executable, "alone", env);
      expect(await responds("task", "127.0.0.1:10012", "-H", "X-Forwarded-Proto: forged")).to.include("task http");
      expect(await curl("127.0.0.1:9095/_haproxy_getconfig")).to.match(/^HTTP\S+ 503/);
      expect(await curl("127.0.0.1:9095/haproxy?stats;csv")).to.include("alone_10012,FRONTEND");
      child.kill();
      await child.exited;
    }
  });
});
