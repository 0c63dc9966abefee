import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import type { PoolNodeEntry } from "../../l7lb/api/pool-nodes.ts";
import type { NodeResult } from "../../l7lb/api/pool-status.ts";
import { createSelfSigned } from "../../l7lb/tls/make.ts";
import type { DrainProgress } from "../../services/drains/api/progress.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { startBackend } from "../support/l4lb/vip-lab.ts";
import { BACKEND_PORT } from "../support/l4lb/vip-network.ts";
import { startPeer } from "../support/l4lb/vip-peers.ts";
import { buildDefinition } from "../support/l7lb/pool-api.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually, eventuallyEquals } from "../support/lab/lab.ts";
import { atFullLevel, restAtFullLevel } from "../support/level.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const LABELS = ["--label", "HAPROXY_GROUP=external", "--label", "HAPROXY_0_VHOST=*"];
const POOL = "external.dcos-net.l4lb.thisdcos.directory";

describeLab("layer 7 load balancers on three hosts", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  const deploy = (name: string, host: number) =>
    lab.labs.ok(
      ...["lab", "run", "--node", String(host), "--name", name, "--task", "shop", "--vip", "shop:80", ...LABELS],
      ...["--", "dcos-net", "lab", "serve", "--text", name],
    );
  /** Sends 30 requests and returns the backends that responded, or the error if a request fails. */
  const servers = async (balancer: string) => {
    const fetch = ["dcos-net", "lab", "fetch", "--resolver", "198.51.100.1", "--count", "30", `http://${balancer}/`];
    const { status, stdout, stderr } = await lab.labs.exec({ name: "client" }, ...fetch);
    return status === 0 ? [...new Set(stdout.match(/^shop\d$/gm))].sort().join() : stderr + stdout;
  };
  const killBalancer = (host: number) => {
    const master = readFileSync(lab.path(host, "run/l7/external/haproxy.pid"), "utf8").trim();
    const workers = readFileSync(`/proc/${master}/task/${master}/children`, "utf8").match(/\d+/g) ?? [];
    Bun.spawnSync(["kill", "-KILL", master, ...workers]);
  };

  before(async () => {
    await lab.up("--nodes", "3", "--l7");
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "client", "--", "sleep", "1h");
    await deploy("shop1", 2);
    for (const host of [1, 2, 3]) await eventuallyEquals(HANG_MS, () => servers(`10.77.0.${host}`), "shop1");
  });

  atFullLevel(() => {
    it("report a task without a health check that they cannot reach, until it recovers", async () => {
      const rule = "table ip block { chain in { type filter hook input priority 0; tcp dport 80 drop; }; }";
      await lab.inContainer("shop1", "nft", rule);
      await lab.onHost(1, "sh", "-c", `curl -s --max-time ${REPLY_SECONDS} http://10.77.0.1/; true`);
      const remedies = Remedies.inLab(lab, 1);
      const command = await remedies.command("l7-backend-unreachable", "dcos-net trace");
      const trace = () => lab.labs.exec({ node: "1" }, "sh", "-c", command);
      await remedies.follow("l7-backend-unreachable", /find the cause with/, async ({ cause }) => {
        expect(cause).to.match(/^HAProxy cannot connect to task .*: no answer$/);
        const { status, stdout } = await trace();
        expect(status).to.equal(1);
        expect(stdout).to.match(/first broken hop: .*`tcp dport 80 drop` .*\(table ip block\) in container/);
        await lab.inContainer("shop1", "nft", "delete table ip block");
      });
      expect((await trace()).status).to.equal(0);
      await eventuallyEquals(HANG_MS, () => servers("10.77.0.1"), "shop1");
    });

    it("report a task that a policy closes to them as a notice that names the policy", async () => {
      await enforcePolicies(lab, [{ name: "closed", tasks: { name: "shop" }, ingress: [] }], [1, 2, 3]);
      await lab.onHost(1, "sh", "-c", `curl -s --max-time ${REPLY_SECONDS} http://10.77.0.1/; true`);
      const describe = () =>
        lab
          .findings(1)
          .flatMap(({ kind, severity, policies }) => (kind.startsWith("l7-") ? `${kind} ${severity} ${policies}` : []));
      await retry(() => expect(describe()).to.deep.equal(["l7-backend-unreachable notice closed"]));
      await enforcePolicies(lab, [], [1, 2, 3]);
      await eventuallyEquals(HANG_MS, () => servers("10.77.0.1"), "shop1");
      await retry(() => expect(describe()).to.deep.equal([]));
    });
  });

  it("keep serving while one is killed and restarted by its agent", async () => {
    killBalancer(3);
    for (const host of [1, 2]) expect(await servers(`10.77.0.${host}`)).to.equal("shop1");
    await eventuallyEquals(HANG_MS, () => servers("10.77.0.3"), "shop1");
  });

  it("count as connections of a drained task or node, as the virtual IPs of other nodes do", async () => {
    const server = await startBackend(lab, "stream", 3);
    const labels = { HAPROXY_GROUP: "external", HAPROXY_0_PORT: "10100", HAPROXY_0_MODE: "tcp" };
    const ports = [{ container: BACKEND_PORT, vips: ["11.9.0.1:80"] }];
    lab.setTask(3, "stream", { addresses: [server.address], ports, labels });
    const client = await startPeer(lab.kernelAt(await lab.netnsOf("client")));
    lab.defer(() => client.stop());
    const open = (address: string, port: number) =>
      retry(async () => {
        const connection = await client.open("tcp", { address, port });
        expect(connection.greeting).to.include(server.address);
        return connection;
      });
    const connections = [await open("11.9.0.1", 80), await open("10.77.0.1", 10_100)];
    // A connection by address does not end with a drain, so it must not count.
    await open(server.address, BACKEND_PORT);
    // The drain of the task ends before that of its node begins, so that each count depends on its own drain.
    for (const target of ["task stream.lab", "node n3"]) {
      await retry(async () => {
        const { status, stdout } = await lab.tryRun(
          3,
          `drain ${target} --force --wait --timeout ${PROBE_SECONDS}s --json`,
        );
        const { nodes, unknown }: DrainProgress = JSON.parse(stdout);
        expect(nodes.map(({ name, l4, l7 }) => [name, l4, l7])).to.deep.equal([
          ["n1", 0, 1],
          ["n2", 1, 0],
        ]);
        expect([status, unknown]).to.deep.equal([1, []]);
      });
      if (target !== "node n3") await lab.run(3, `drain ${target} --off`);
    }
    const waiting = lab.run(3, "drain node n3 --force --wait");
    for (const connection of connections) await connection.close();
    expect(await waiting).to.include("no connections remain");
    await lab.run(3, "drain node n3 --off");
    lab.setTask(3, "stream");
  });

  const restartWith = async (settings: object) => {
    lab.configure(3, { ...lab.config(3), ...settings });
    await lab.restart(3);
  };
  const pools = async () => (existsSync(lab.path(3, "run/l7")) ? readdirSync(lab.path(3, "run/l7")).join() : "");
  const haproxyListeners = async () => {
    const { stdout } = await lab.labs.exec({ node: "3" }, "ss", "-Hltnp");
    return stdout.split("\n").filter((line) => line.includes("haproxy"));
  };

  restAtFullLevel();

  it("keep the same HAProxy across a restart if the pool is still configured", async () => {
    const pid = () => readFileSync(lab.path(3, "run/l7/external/haproxy.pid"), "utf8");
    const before = pid();
    await restartWith({ l7_https_port: 9443 });
    await eventually(HANG_MS, haproxyListeners, (lines) => lines.join().includes(":9443"));
    expect(pid()).to.equal(before);
  });

  it("release the ports of a renamed pool to its successor", async () => {
    await restartWith({ l7_groups: "edge,external" });
    await eventuallyEquals(HANG_MS, pools, "edge");
    await eventuallyEquals(HANG_MS, () => servers("10.77.0.3"), "shop1");
  });

  it("stop when disabled, and serve again when enabled", async () => {
    await restartWith({ l7: "off" });
    await eventuallyEquals(HANG_MS, pools, "");
    expect(await haproxyListeners()).to.deep.equal([]);
    await restartWith({ l7: "on", l7_groups: "external" });
    await eventuallyEquals(HANG_MS, () => servers("10.77.0.3"), "shop1");
  });

  it("serve a pool only if it is placed on them", async () => {
    await restartWith({ l7_pool_roles: "*", l7_pool_attributes: "zone:east" });
    const file = lab.path(1, "pool.json");
    const write = (command: string, fields: object) => {
      writeFileSync(file, JSON.stringify(buildDefinition("inner", [8000], fields)));
      // The command exits 1 if a node is slow. The test waits for the nodes itself.
      return lab.tryCommand(1, "pool", command, file, "--json").then(({ stdout }) => JSON.parse(stdout));
    };
    const nodes = async () => {
      const { stdout } = await lab.tryCommand(2, "pool", "status", "inner", "--json");
      const entries: PoolNodeEntry[] = stdout === "" ? [] : JSON.parse(stdout)[0].nodes;
      return entries.map(({ name, state }) => `${name} ${state}`).join();
    };
    const isOpen = async () => (await haproxyListeners()).join().includes(":8000");
    // The other two hosts do not set l7_pool_roles, so they serve every pool.
    const { results } = await write("create", { role: "*", constraints: "zone:IS:east" });
    expect(results.map(({ node }: NodeResult) => node)).to.deep.equal(["n1", "n2", "n3"]);
    await eventuallyEquals(HANG_MS, nodes, "n1 serving,n2 serving,n3 serving");
    await eventually(HANG_MS, isOpen, (open) => open);
    const status = () => lab.tryCommand(2, "pool", "status", "inner");
    await eventually(HANG_MS, status, ({ stdout }) => stdout.includes("applied on n2, n1, n3"));
    expect((await write("update", { role: "*", constraints: "zone:IS:west" })).nodes).to.deep.equal(["n1", "n2"]);
    await eventuallyEquals(HANG_MS, nodes, "n1 serving,n2 serving");
    expect(await isOpen()).to.equal(false);
    await lab.tryCommand(1, "pool", "delete", "inner");
  });

  it("report their outages to a node that does not serve the pool", async () => {
    const definition = buildDefinition("dead", [8001]);
    const services = [{ endpoint: { type: "ADDRESS", address: "127.0.0.1", port: 8002 } }];
    Object.assign(definition.haproxy.backends[0] ?? {}, { services });
    writeFileSync(lab.path(3, "pool.json"), JSON.stringify(definition));
    await lab.tryCommand(3, "pool", "create", lab.path(3, "pool.json"));
    const { status, stdout } = await eventually(
      HANG_MS,
      () => lab.tryCommand(3, "pool", "status", "dead"),
      (result) => /! backend main: the only task is not in service .*last check/.test(result.stdout),
    );
    expect(stdout).to.include("not served by this node");
    expect(status).to.equal(1);
    await lab.tryCommand(3, "pool", "delete", "dead");
  });

  it("lose no HTTPS requests to the pool's virtual IP while an instance is added and stopped", async () => {
    const certificate = `${lab.labs.root}/lab/certificates/pool.pem`;
    writeFileSync(certificate, createSelfSigned(POOL, Date.now()), { mode: 0o600 });
    lab.defer(() => rmSync(certificate));
    const options = ["--resolver", "198.51.100.1", "--count", "30", "--cacert", certificate];
    const request = () => lab.inContainer("client", "dcos-net", "lab", "fetch", ...options, `https://${POOL}/`);
    await retry(request);
    let isChanging = true;
    let hasAnswered = false;
    const load = async () => {
      while (isChanging) hasAnswered = /^shop3$/m.test(await request()) || hasAnswered;
    };
    const change = async () => {
      await deploy("shop3", 3);
      await until(() => hasAnswered, "a response from shop3");
      await lab.labs.ok("lab", "stop", "--name", "shop3");
    };
    await Promise.all([
      load(),
      change().finally(() => {
        isChanging = false;
      }),
    ]);
    expect(await request()).not.to.match(/^shop3$/m);
  });

  it("follow a deployment while the only master and its load balancer are down", async () => {
    await lab.signal(1, "SIGKILL");
    killBalancer(1);
    await deploy("shop2", 3);
    await eventuallyEquals(HANG_MS, () => servers(POOL), "shop1,shop2");
    await lab.labs.ok("lab", "stop", "--name", "shop1");
    for (const balancer of ["10.77.0.2", "10.77.0.3", POOL])
      await eventuallyEquals(HANG_MS, () => servers(balancer), "shop2");
  });
});
