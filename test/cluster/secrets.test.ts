import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import type { SecretReport } from "../../cluster/trust/commands.ts";
import { declareTask, startBackend, startLoad, waitForBackends } from "../support/l4lb/vip-lab.ts";
import { expectServed } from "../support/l4lb/vip-load-assertions.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { atFullLevel, itAtFullLevel, restAtFullLevel } from "../support/level.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { HANG_MS, REPLY_MS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VIPS = { tcp: ["11.9.0.1:80"], udp: ["11.9.0.1:53"] };
const LOAD = {
  tcp: { address: "11.9.0.1", port: 80 },
  udp: { address: "11.9.0.1", port: 53, localPort: 5300 },
  everyMs: 20,
  timeoutMs: REPLY_MS,
};

describeLab("cluster secrets and node identities", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  const command = (host: number) => ["dcos-net", "--config", lab.path(host, "config.json")];
  const secretOf = (host: number) => readFileSync(lab.path(host, "secret"), "utf8");
  const awaitStatus = (host: number, pattern: RegExp) =>
    retry(async () => {
      const { stdout, status } = await lab.labs.run(
        "lab",
        "exec",
        "--node",
        `${host}`,
        "--",
        ...command(host),
        "status",
      );
      expect(status, stdout).to.equal(1);
      return pattern.exec(stdout.replace(/\s+/g, " "))?.[0] ?? expect.fail(stdout);
    });

  before(async () => {
    await lab.upAndAgree(3);
    // Lab hosts share one secret file, which would give them a new secret without a transfer.
    for (const host of lab.hosts) {
      const config = lab.config(host);
      copyFileSync(config["cluster_secret_file"] ?? "", lab.path(host, "secret"));
      lab.configure(host, { ...config, cluster_secret_file: lab.path(host, "secret") });
      await lab.signal(host, "SIGHUP");
    }
  });

  itAtFullLevel("accept a second secret file that is added and removed by a reload", async () => {
    const original = lab.config(1);
    const path = lab.path(1, "secret.old");
    writeFileSync(path, "the second secret of this cluster\n", { mode: 0o600 });
    for (const [config, count] of [
      [{ ...original, old_cluster_secret_file: path }, 2],
      [original, 1],
    ] as const) {
      lab.configure(1, config);
      await lab.signal(1, "SIGHUP");
      await retry(async () => {
        const { nodes }: SecretReport = JSON.parse(await lab.run(2, "secret ls --json"));
        const { primary, accepted = [] } = nodes.find(({ hostname }) => hostname === "n1") ?? {};
        expect(new Set([primary, ...accepted]).size).to.equal(count);
      });
    }
  });

  it("lose no request during two concurrent rotations, and stay out of the logs", async () => {
    const [client, backend] = [await startBackend(lab, "client", 2), await startBackend(lab, "backend", 3)];
    declareTask(lab, backend, { vips: VIPS });
    await waitForBackends(lab, 2, "udp 11.9.0.1:53", { [backend.address]: 1 });
    const before = secretOf(1);
    const load = startLoad(lab, client.kernel, LOAD);
    await Promise.all([lab.run(2, "secret rotate"), lab.run(3, "secret rotate")]);
    await lab.agree();
    expectServed(await load.end(), []);
    for (const host of lab.hosts) {
      expect(secretOf(host)).to.equal(secretOf(1)).and.not.equal(before);
      const secret = secretOf(host).trim();
      expect(lab.log(host)).not.to.include(secret).and.not.include(btoa(secret));
    }
  });

  restAtFullLevel();

  it("reach a node that was down for two rotations", async () => {
    await lab.signal(1, "SIGKILL");
    for (const host of [2, 3]) expect(await lab.run(host, "secret rotate")).to.include("if they return: n1");
    rmSync(lab.path(1, "state/facts.snapshot"), { force: true });
    await lab.start(1);
    await lab.agree([1, 2, 3], 3);
    expect(secretOf(1)).to.equal(secretOf(2));
  });

  it("converge after both sides of a partition rotate", async () => {
    await lab.plug(3, false);
    await Promise.all([lab.run(1, "secret rotate"), lab.run(3, "secret rotate")]);
    await lab.plug(3, true);
    await lab.agree([1, 2, 3], 3);
    expect(secretOf(3)).to.equal(secretOf(1));
  });

  it("recover from a lost key file with the command that status suggests", async () => {
    await lab.signal(2, "SIGTERM");
    rmSync(lab.path(2, "state/identity.pem"));
    await lab.start(2);
    await lab.run(3, await awaitStatus(2, /node trust \S+ [0-9a-f]{64}/));
    await lab.agree([1, 2, 3], 3);
  });

  it("exclude a removed node with its tasks and routes, also under a new ID", async () => {
    const [subnet = ""] = await lab.subnetsOf(3);
    const lookUpRoute = () => lab.onHost(2, "ip", "route", "get", subnet.replace(/0\/24$/, "2")).catch(String);
    expect(await lookUpRoute()).to.include("dev vtep1024");
    await lab.run(2, "node remove n3 --force");
    await lab.agree([1, 2], 2);
    await retry(async () => expect(await lookUpRoute()).to.include("No route to host"));
    expect(await lab.run(1, "task ls")).not.to.include("backend");
    await awaitStatus(3, /was removed from the cluster/);
    await lab.signal(3, "SIGTERM");
    rmSync(lab.path(3, "state/node-id"));
    await lab.start(3);
    await awaitStatus(3, /does not trust this node/);
    expect(secretOf(3)).not.to.equal(secretOf(1));
    const { nodes } = JSON.parse(await lab.run(1, "secret ls --json")) as SecretReport;
    expect(nodes.map(({ identity }) => identity)).to.deep.equal(["trusted", "trusted", "removed"]);
  });
});

atFullLevel(() => {
  describeLab("join tokens and node removal", function () {
    this.timeout(TEST_LIMIT_MS);
    let hosts: BareHosts;
    before(async () => {
      hosts = await bareHosts();
    });
    after(() => hosts?.stop());

    it("keep a token valid after a rotation, and readmit a removed host only with a new token", async () => {
      const { a, b } = hosts;
      const joinCommand = async () =>
        `dcos-net join ${a.address} --token ${JSON.parse(await a.must("dcos-net token create --json")).token}`;
      await a.must("dcos-net init");
      const first = await joinCommand();
      await a.must("dcos-net secret rotate");
      await b.must(first);
      await a.must("dcos-net node remove node-b --force");
      const second = await joinCommand();
      for (const line of [first, second]) expect(await b.refused(line)).to.include("was removed");
      await b.must("dcos-net leave --force");
      expect(await b.refused(first)).to.include("revoked");
      await b.must(second);
      await b.must("dcos-net secret rotate");
    });

    it("suggest a promotion after the only master was removed, and let that host leave", async () => {
      const { a, b } = hosts;
      expect(await b.must("dcos-net node remove node-a --force")).to.include("dcos-net node promote");
      const status = () => a.must("dcos-net status --verbose || true");
      await eventually(HANG_MS, status, (text) => text.includes("was removed"));
      expect(await a.refused("dcos-net network create rogue")).to.include("was removed");
      expect(await a.must("dcos-net leave")).to.include("To rejoin, run `dcos-net join`");
      await b.must("dcos-net node promote");
    });
  });
});
