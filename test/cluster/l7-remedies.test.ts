import { rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { buildDefinition } from "../support/l7lb/pool-api.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const DAY_MS = 86_400_000;
const NAME = "shop.example.com";
const SERVER_PORT = 8002;
const KEY_BLOCK = /-----BEGIN PRIVATE KEY-----.*?-----END PRIVATE KEY-----\n?/s;

restAtFullLevel();

describeLab("the suggested fixes for layer 7 load balancers", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const [first, second] = [Remedies.inLab(lab, 1), Remedies.inLab(lab, 2)];

  before(async () => {
    await lab.up("--nodes", "2", "--l7");
    await lab.agree();
  });

  /** Starts an HTTP server on a host. With `pem`, it uses TLS. */
  function serve(host: number, port: number, pem?: string) {
    const tls = pem === undefined ? {} : { tls: { cert: pem, key: pem } };
    const fetch = () => new Response("served");
    const server = lab.host(host).enter(() => Bun.serve({ hostname: "0.0.0.0", port, fetch, ...tls }));
    lab.defer(() => server.stop(true));
    return server;
  }

  const expectServed = (host: number, ...words: string[]) =>
    retry(async () =>
      expect(await lab.onHost(host, "curl", "-sS", "--max-time", String(PROBE_SECONDS), ...words)).to.equal("served"),
    );

  /** Restarts an agent with other settings until the end of the test. */
  async function restartWith(host: number, settings: Record<string, string | number>): Promise<void> {
    lab.restoreAfterTest(host);
    await lab.restart(host, settings);
  }

  function declareShop(labels: object): void {
    lab.setTask(1, "shop", { ports: [{ host: SERVER_PORT }], labels: { HAPROXY_GROUP: "external", ...labels } });
    lab.defer(() => lab.setTask(1, "shop"));
  }

  /** Creates a pool that proxies port 8001 to the server port of its own host, and returns the definition's file. */
  async function createPool(name: string, fields: object = {}): Promise<string> {
    const definition = buildDefinition(name, [8001], fields);
    const services = [{ endpoint: { type: "ADDRESS", address: "127.0.0.1", port: SERVER_PORT } }];
    Object.assign(definition.haproxy.backends[0] ?? {}, { services });
    const file = lab.path(1, `${name}.json`);
    writeFileSync(file, JSON.stringify(definition));
    // The command exits 1 if the pool is stored, but does not work.
    await retry(async () => {
      const { stderr } = await lab.tryCommand(1, "pool", "create", file);
      expect(await lab.run(1, "pool ls --json"), stderr).to.include(name);
    });
    lab.defer(() => lab.tryRun(1, `pool delete ${name}`));
    return file;
  }

  describe("for a certificate", () => {
    /** Returns the file's path. */
    function install(file: string, pem: string): string {
      const path = `${lab.labs.root}/lab/certificates/${file}`;
      writeFileSync(path, pem, { mode: 0o600 });
      lab.defer(() => rmSync(path, { force: true }));
      return path;
    }
    const expectTrusted = (path: string) =>
      expectServed(1, "--cacert", path, "--resolve", `${NAME}:443:10.77.0.1`, `https://${NAME}/`);

    beforeEach(() => {
      serve(1, SERVER_PORT);
      declareShop({ HAPROXY_0_VHOST: NAME });
    });

    it("add its private key", async () => {
      const pem = createSelfSigned(NAME, Date.now());
      const path = install("keyless.pem", pem.replace(KEY_BLOCK, ""));
      await first.follow("certificate", /add the matching private key .* a \.key file/, () =>
        install("keyless.key", KEY_BLOCK.exec(pem)?.[0] ?? ""),
      );
      await expectTrusted(path);
    });

    it("renew it after its expiry", async () => {
      const path = install("expired.pem", createSelfSigned(NAME, Date.now() - 2 * DAY_MS, DAY_MS));
      await first.follow("certificate", /renew the certificate/, ({ severity }) => {
        expect(severity).to.equal("failing");
        install("expired.pem", createSelfSigned(NAME, Date.now()));
      });
      await expectTrusted(path);
    });
  });

  it("correct an invalid label with the suggested value", async () => {
    serve(1, SERVER_PORT);
    declareShop({ HAPROXY_0_PORT: "http" });
    await first.follow("l7-refused", /use a port such as 10101/, ({ cause }) => {
      expect(cause).to.include("HAPROXY_0_PORT");
      declareShop({ HAPROXY_0_PORT: "10101" });
    });
    await expectServed(2, "http://10.77.0.1:10101/");
  });

  it("lead to the server that fails its health check", async () => {
    serve(2, SERVER_PORT);
    await createPool("dead");
    const command = await first.command("l7-backend-down", "dcos-net l7 ls");
    await first.follow("l7-backend-down", /check the application/, async () => {
      const { stdout } = await lab.labs.exec({ node: "1" }, "sh", "-c", command);
      expect(stdout).to.match(new RegExp(`127\\.0\\.0\\.1:${SERVER_PORT}.*refused`, "i"));
      serve(1, SERVER_PORT);
    });
    await expectServed(1, "http://127.0.0.1:8001/");
  });

  describe("for a pool with too few nodes", () => {
    const ADVICE = /enable l7 on a node that has the role slave_public .* restart its agent/;

    beforeEach(async () => {
      for (const host of lab.hosts) serve(host, SERVER_PORT);
      await restartWith(2, { l7: "off", l7_pool_roles: "slave_public" });
    });

    it("enable a load balancer", async () => {
      await restartWith(1, { l7_pool_roles: "other" });
      await lab.agree();
      await createPool("web", { role: "slave_public" });
      await first.follow("l7-pool-unplaced", ADVICE, () => lab.restart(2, { l7: "on" }));
      await expectServed(2, "http://127.0.0.1:8001/");
    });

    it("enable a second load balancer, and select the nodes again", async () => {
      await restartWith(1, { l7_pool_roles: "slave_public" });
      await lab.agree();
      const file = await createPool("pair", { role: "slave_public", count: 2 });
      await first.follow("l7-pool-unplaced", ADVICE, async ({ cause }) => {
        expect(cause).to.equal("the pool has 1 of its 2 nodes");
        await lab.restart(2, { l7: "on" });
        await lab.agree();
        await first.run("l7-pool-unplaced", "dcos-net pool update", { FILE: file });
      });
      await expectServed(2, "http://127.0.0.1:8001/");
    });
  });

  describe("for the Admin Router proxy", () => {
    const SETTINGS = { l7_admin_router: "on", l7_admin_router_http_port: 0, l7_admin_router_master_port: 9443 };
    const authorities = () => ({ l7_admin_router_authorities: lab.path(2, "ca.pem") });
    const expectProxied = (port: number) => expectServed(1, "--insecure", `https://10.77.0.2:${port}/`);

    beforeEach(() => {
      const pem = createSelfSigned("master.mesos", Date.now());
      writeFileSync(lab.path(2, "ca.pem"), pem.replace(KEY_BLOCK, ""));
      serve(1, SETTINGS.l7_admin_router_master_port, pem);
    });

    it("set the CA file", async () => {
      const missing = { l7_admin_router_authorities: lab.path(2, "missing.pem") };
      await restartWith(2, { ...SETTINGS, ...missing, l7_admin_router_port: 8443 });
      await second.apply("admin-router", "dcos-net config set", { FILE: lab.path(2, "ca.pem") });
      await expectProxied(8443);
    });

    it("stop the program that holds the port", async () => {
      const holder = serve(2, 8444);
      await restartWith(2, { ...SETTINGS, ...authorities(), l7_admin_router_port: 8444 });
      await second.follow("admin-router", /stop that program/, () => holder.stop(true));
      await expectProxied(8444);
    });

    it("choose a port that the other load balancer does not use", async () => {
      await restartWith(2, { ...SETTINGS, ...authorities() });
      await second.follow("admin-router", /choose another port.* set l7_admin_router_port/, () =>
        lab.restart(2, { l7_admin_router_port: 8445 }),
      );
      await expectProxied(8445);
    });
  });
});
