import { existsSync } from "node:fs";
import { expect } from "chai";
import { createSelfSigned } from "../../../../l7lb/tls/make.ts";
import { CheckDirectory, listVerdicts, sampleApp, samplePool } from "../../../support/l7lb/l7-check.ts";

const HASH = "$6$salt$SecretHashValue";
const SHOP = sampleApp("/shop", { HAPROXY_0_VHOST: "shop.example" });

describe("dcos-net l7 check", () => {
  let directory: CheckDirectory;
  beforeEach(() => {
    directory = new CheckDirectory();
  });
  afterEach(() => directory.remove());
  const check = (content: unknown, ...args: string[]) =>
    directory.report([directory.write("input.json", content), ...args]);

  it("exits 0 for equivalent definitions, and leaves no state", async () => {
    const other = sampleApp("/db", { HAPROXY_GROUP: "internal" });
    const { status, output } = await directory.run([
      directory.write("all.json", [SHOP, other, samplePool("web", 8080)]),
    ]);
    expect(output).to.include("skipped     app /db: group internal\nequivalent  app /shop\nequivalent  pool web");
    expect(output)
      .to.include("HAProxy is not installed")
      .and.to.match(/2 equivalent, 0 different, 0 not served, 1 skipped$/);
    expect(status).to.equal(0);
    expect(["state", "run"].filter((name) => existsSync(`${directory.path}/${name}`))).to.deep.equal([]);
  });

  it("attributes each problem to its application", async () => {
    const report = await check([
      SHOP,
      sampleApp("/balance", { HAPROXY_0_BALANCE: "fastest" }),
      sampleApp("/closed", { HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "the office" }),
      sampleApp("/disabled", { HAPROXY_0_ENABLED: "false" }),
      sampleApp("/malformed", {}, { networks: [{ mode: "carrier pigeon" }] }),
      sampleApp("/login", { HAPROXY_0_VHOST: "login.example", HAPROXY_0_AUTH: `realm:user:${HASH}` }),
      { id: "/plain" },
    ]);
    expect(listVerdicts(report)).to.deep.equal({
      "/balance": "differs HAPROXY_0_BALANCE",
      "/closed": "not-served HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL",
      "/disabled": "skipped",
      "/login": "differs HAPROXY_0_AUTH",
      "/malformed": "not-served",
      "/plain": "skipped",
      "/shop": "equivalent",
    });
    expect(report.summary).to.deep.equal({ equivalent: 1, differs: 2, "not-served": 2, skipped: 2 });
    expect(report.status).to.equal(1);
  });

  it("reports conflicts between applications, but not within a deployment group", async () => {
    const port = { portDefinitions: [{ port: 10_000 }] };
    const color = { HAPROXY_DEPLOYMENT_GROUP: "cart", HAPROXY_0_PORT: "10100", HAPROXY_0_VHOST: "cart.example" };
    const newer = { ...color, HAPROXY_DEPLOYMENT_STARTED_AT: "2025-01-31T12:00:00" };
    const report = await check([
      ...[sampleApp("/dynamic"), sampleApp("/a", {}, port), sampleApp("/b", {}, port)],
      ...[SHOP, { ...SHOP, id: "/shop2" }, sampleApp("/cart-blue", color), sampleApp("/cart-green", newer)],
    ]);
    expect(report.conflicts.map(({ between }) => between.join(" "))).to.have.members(["/a /b", "/shop /shop2"]);
    expect(listVerdicts(report)).to.include({
      "/dynamic": "equivalent",
      "/cart-blue": "equivalent",
      "/cart-green": "equivalent",
    });
    expect(report.status).to.equal(1);
  });

  it("reports a deployment group whose older application is unknown", async () => {
    for (const started of [{}, { HAPROXY_DEPLOYMENT_STARTED_AT: "2025-01-31T12:00:00" }]) {
      const color = { HAPROXY_DEPLOYMENT_GROUP: "cart", ...started };
      const single = sampleApp("/single", { HAPROXY_DEPLOYMENT_GROUP: "other" });
      expect(listVerdicts(await check([sampleApp("/blue", color), sampleApp("/green", color), single]))).to.deep.equal({
        "/blue": "differs HAPROXY_DEPLOYMENT_STARTED_AT",
        "/green": "differs HAPROXY_DEPLOYMENT_STARTED_AT",
        "/single": "equivalent",
      });
    }
  });

  it("does not take a repeated application for a deployment group", async () => {
    expect(listVerdicts(await check([SHOP, SHOP]))).to.deep.equal({ "/shop": "equivalent" });
  });

  it("uses the agent's settings, or marathon-lb's defaults and options", async () => {
    const template =
      "backend {backend}\n  balance {balance}\n  mode {mode}\n  timeout server 90s\n  http-request deny if {{ path /admin }}\n";
    const app = sampleApp("/app", { HAPROXY_0_VHOST: "app.example", HAPROXY_0_BACKEND_HEAD: template });
    const verdict = async (...args: string[]) => listVerdicts(await check(app, ...args))["/app"];
    expect(await verdict()).to.equal("not-served HAPROXY_0_BACKEND_HEAD");
    expect(await verdict("--standalone")).to.equal("equivalent");
    expect(await verdict("--standalone", "--strict-mode")).to.equal("skipped");
    directory.settings = { l7_templates: "on" };
    expect(await verdict()).to.equal("equivalent");
    expect(await verdict("--group", "internal")).to.equal("skipped");
  });

  it("reports options that standalone mode does not apply", async () => {
    const path = directory.write("shop.json", SHOP);
    const report = await directory.report(["sse", path, "--standalone", "--group", "external", "--log-format", "x"]);
    expect(report.settings.differences.map(({ at }) => at)).to.deep.equal(["--log-format"]);
    expect(report.status).to.equal(1);
  });

  it("checks the arguments and environment of marathon-lb's own application", async () => {
    const container = { docker: { image: "mesosphere/marathon-lb:v1.14.2" } };
    const apps = [
      { id: "/plain", container, args: ["sse", "--group", "external"], env: { PORTS: "80" } },
      { id: "/strict", container, cmd: "cd /x && /marathon-lb/run sse --group 'external' --strict-mode --new && true" },
      { id: "/other", container, args: ["sse", "--group", "internal", "--strict-mode"] },
      { id: "/template", container, args: ["sse", "--group", "external"], env: { HAPROXY_HEAD: "global" } },
      { id: "/zdd", container, cmd: "/marathon-lb/zdd.py -j app.json" },
    ];
    expect(listVerdicts(await check(apps))).to.deep.equal({
      "/other": "equivalent",
      "/plain": "equivalent",
      "/strict": "differs --new --strict-mode",
      "/template": "differs HAPROXY_HEAD",
      "/zdd": "skipped",
    });
  });

  it("checks pools, their placement and their ports", async () => {
    const pools = [
      samplePool("first", 8080),
      samplePool("second", 8080),
      samplePool("http", 80),
      samplePool("typo", 8081, { balanse: "leastconn" }),
      samplePool("invalid", 8082, { protocol: "SMTP" }),
      samplePool("private", 8080, {}, { role: "*" }),
      samplePool("external", 8083),
      samplePool("metrics", 9090, {}, { count: 1 }),
    ];
    const report = await check([SHOP, { pools }]);
    expect(listVerdicts(report)).to.deep.equal({
      "/shop": "equivalent",
      external: "not-served name",
      first: "equivalent",
      http: "equivalent",
      invalid: "not-served haproxy.backends[0].protocol",
      metrics: "equivalent",
      private: "equivalent",
      second: "equivalent",
      typo: "differs haproxy.backends[0].balanse",
    });
    const conflicts = ({ conflicts: all }: typeof report) => all.map(({ between }) => between.join(", "));
    expect(conflicts(report)).to.deep.equal([
      "pool first, pool second, pool private",
      "task labels, pool http",
      "the setting l7_statistics, pool metrics",
    ]);
    expect(report.settings.differences.map(({ at }) => at)).to.deep.equal(["l7_pool_roles"]);
    expect(report.settings.differences[0]?.problem).to.match(/: private, metrics$/);
    directory.settings = { l7_pool_roles: "slave_public", l7_statistics: "127.0.0.1:9091" };
    const placed = await check(pools);
    expect(conflicts(placed)).to.deep.equal(["pool first, pool second"]);
    expect(listVerdicts(placed)).to.include({ private: "equivalent" });
    expect(placed.settings.differences).to.deep.equal([]);
  });

  it("reports the applications whose ports a global template closes", async () => {
    const path = directory.write("apps.json", [SHOP, sampleApp("/tcp")]);
    const run = async (env: Readonly<Record<string, string>>) => {
      const { status, output } = await directory.run([path, "--standalone", "--json"], env);
      return { status, ...listVerdicts(JSON.parse(output)) };
    };
    const oneLine = { HAPROXY_HTTP_FRONTEND_HEAD: "frontend in bind *:80 mode http" };
    expect(await run(oneLine)).to.deep.equal({ status: 1, "/shop": "differs", "/tcp": "equivalent" });
    const denied = { HAPROXY_HEAD: "defaults\n http-request deny" };
    expect(await run(denied)).to.deep.equal({ status: 1, "/shop": "differs", "/tcp": "differs" });
  });

  it("fails if every application is skipped", async () => {
    const { status, settings } = await check(SHOP, "--group", "typo");
    expect([status, settings.differences.map(({ at }) => at)]).to.deep.equal([1, ["l7_groups"]]);
  });

  it("treats a null label as empty, and names a label that is not text", async () => {
    const report = await check([sampleApp("/a", { HAPROXY_0_VHOST: null }), sampleApp("/b", { HAPROXY_0_PATH: [] })]);
    expect(listVerdicts(report)).to.deep.equal({ "/a": "equivalent", "/b": "not-served" });
    expect(report.results[1]?.differences[0]?.problem).to.include("label HAPROXY_0_PATH is not text");
  });

  it("accepts a pool's secrets and variables if its certificates exist", async () => {
    const pool = (name: string, bindPort: number, certificate: string, fields: object) => {
      const frontends = [
        { bindPort, protocol: "HTTPS", certificates: [certificate], linkBackend: { defaultBackend: "web" } },
      ];
      const plain = samplePool(name, bindPort);
      return { ...plain, ...fields, haproxy: { ...(plain["haproxy"] as object), frontends } };
    };
    directory.write("certificates/SHOP.pem", createSelfSigned("shop.example", Date.now()));
    const secrets = [{ secret: "shop", file: "SHOP" }];
    const report = await check([
      pool("secret", 8081, "$SECRETS/SHOP", { secrets }),
      pool("missing", 8082, "$SECRETS/other", { secrets }),
      pool("file", 8083, "$ENVFILE/SHOP", { environmentVariables: { SHOP: "x" } }),
      pool("variable", 8084, "$ENVFILE/SHOP", { environmentVariables: { SHOP: "x", LEVEL: "debug" } }),
    ]);
    expect(listVerdicts(report)).to.deep.equal({
      file: "equivalent",
      missing: "not-served haproxy.frontends[0].certificates[0]",
      secret: "equivalent",
      variable: "differs environmentVariables",
    });
  });

  it("reports pods whose labels have no effect", async () => {
    const containers = [{ name: "web" }];
    const report = await check([sampleApp("/labeled", {}, { containers }), { id: "/plain", containers }]);
    expect(listVerdicts(report)).to.deep.equal({ "/labeled": "not-served", "/plain": "skipped" });
  });

  it("reads directories, and continues after an unreadable file", async () => {
    directory.write("apps/windows.JSON", Buffer.from(`\uFEFF${JSON.stringify(SHOP, null, 2)}\r\n`, "utf16le"));
    directory.write("apps/x/cart.yml", "id: cart\nlabels:\n  HAPROXY_GROUP: external\n  HAPROXY_0_ENABLED: false\n");
    directory.write("apps/x/copy.json", SHOP);
    directory.write("apps/x/staging.json", { ...SHOP, instances: 2 });
    directory.write("apps/broken.json", '{"id": "/broken",\n');
    directory.write("apps/cycle.yaml", "&group { id: g, groups: [*group, *group] }");
    directory.write("apps/no-id.json", { labels: SHOP["labels"] });
    directory.write("apps/options.json", { service: { name: "kafka" } });
    const report = await directory.report([`${directory.path}/apps`, `${directory.path}/missing.json`]);
    const nameOf = (path: string) => path.replace(/.*\//, "");
    expect(listVerdicts(report)).to.deep.equal({ "/cart": "skipped", "/shop": "equivalent" });
    expect(report.errors.map(({ source }) => nameOf(source))).to.deep.equal([
      "broken.json",
      "cycle.yaml",
      "no-id.json",
      "missing.json",
      "staging.json",
    ]);
    expect(report.ignored.map(nameOf)).to.deep.equal(["options.json"]);
    expect(report.status).to.equal(1);
  });

  it("prints no credentials and no control characters", async () => {
    const container = { docker: { image: "mesosphere/marathon-lb" } };
    const args = [
      "sse",
      "--group",
      "external",
      "-m",
      "http://u:Secret@m",
      "--auth-credentials",
      "u:Secret",
      "--pw=Secret",
    ];
    const path = directory.write("apps.json", [
      sampleApp("/a", { HAPROXY_0_VHOST: "a.example", HAPROXY_0_AUTH: HASH }),
      sampleApp("/b", { HAPROXY_0_USERLIST_HEAD: `userlist x\n  user a password ${HASH}\n` }),
      sampleApp("/c", { HAPROXY_GROUP: "other" }, { id: "/c\u001b[2J" }),
      { id: "/lb", container, args, env: { MARATHON_PASSWORD: "Secret", VAULT_TOKEN: "Secret" } },
    ]);
    const broken = directory.write("broken.json", `{"labels": {"HAPROXY_0_AUTH": realm:user:${HASH}}}`);
    for (const options of [[], ["--json"], ["--standalone"]]) {
      const { output, notes } = await directory.run([path, broken, ...options]);
      expect(output + notes)
        .to.include("HAPROXY_0_AUTH")
        .and.not.to.include("Secret")
        .and.not.to.include("\u001b");
    }
  });

  for (const [args, message] of [
    [[], "specify files, directories or --marathon URL"],
    [["app.json", "--strict-mode"], "option '--strict-mode' requires --standalone"],
    [["--group", "external", "apps/"], "specify files and directories before --group"],
  ] as const) {
    it(`rejects the arguments [${args.join(" ")}]`, async () => {
      const { status, notes } = await directory.run(args);
      expect(notes).to.include(message);
      expect(status).to.equal(2);
    });
  }

  it("fails if the input contains no definition", async () => {
    const { status, notes } = await directory.run([directory.write("empty.json", { apps: [] })]);
    expect(notes).to.include("no application, pod or pool was found");
    expect(status).to.equal(1);
  });
});
