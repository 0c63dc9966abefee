import { readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { Ensemble, engineProblem } from "../support/cluster/ensemble.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { type ClusterLab, useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { expectProblems, SmallDisk } from "../support/lab/small-disk.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** Above the threshold of the `disk` finding. */
const FREE_BYTES = 128 << 10;
const PORT_HOLDER = 'import socket,time; s=socket.socket(2,2); s.bind(("",64000)); print(flush=True); time.sleep(1e6)';

/** Cuts off the second half of a stopped agent's cluster definition. */
function damageDefinition(lab: ClusterLab, host: number): void {
  const path = lab.path(host, "state/definition");
  truncateSync(path, statSync(path).size >> 1);
}

restAtFullLevel();

describeLab("the suggested fix for a problem of one node in a cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const remedies = Remedies.inLab(lab, 3);

  const awaitPing = () =>
    retry(async () => lab.onHost(3, "ping", "-c", "1", "-W", String(PROBE_SECONDS), await lab.addressOf("far")));

  before(async () => {
    await lab.up("--nodes", "3");
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "far", "--", "sleep", "1d");
  });
  beforeEach(() => lab.agree());

  it("is to wait while the agent discovers the other nodes", async () => {
    // With peers that answer, the discovery would end before `status` can be sure to see it.
    for (const host of [1, 2]) {
      await lab.signal(host, "SIGSTOP");
      lab.defer(() => lab.signal(host, "SIGCONT"));
    }
    await lab.restart(3);
    await remedies.follow("starting", /wait 30 seconds/, async () =>
      expect(await remedies.run("starting", "dcos-net node ls")).to.match(/^n3 .* alive/m),
    );
    await awaitPing();
  });

  it("leads to the stopped master for which a new node waits", async () => {
    await lab.signal(3, "SIGUSR1");
    lab.wipe(3);
    await retry(() => lab.run(2, "node forget n3"));
    await lab.signal(1, "SIGKILL");
    lab.configure(3, { ...lab.config(3), join: "10.77.0.2" });
    await lab.start(3);
    await remedies.follow("unassigned", /start or reconnect a master/, async ({ severity }) => {
      expect(severity).to.equal("failing");
      await retry(async () =>
        expect(await remedies.run("unassigned", "dcos-net node ls")).to.match(/^n1 .* master.* unreachable/m),
      );
      await lab.start(1);
    });
    await awaitPing();
  });

  it("leads to the address that the host has lost", async () => {
    await lab.shell(3, "ip address del 10.77.0.3/24 dev eth0");
    const restore = () => lab.shell(3, "ip address replace 10.77.0.3/24 dev eth0");
    lab.defer(restore);
    await remedies.follow("cluster-problem", /restore the missing address/, async () => {
      expect(await remedies.run("cluster-problem", "ip -br address")).to.not.include("10.77.0.3");
      await restore();
    });
    await awaitPing();
  });

  it("finds the program that occupies the tunnel's port", async () => {
    await lab.signal(3, "SIGTERM");
    await lab.shell(3, "ip link delete vtep1024");
    const holder = lab.host(3).enter(() => Bun.spawn(["python3", "-c", PORT_HOLDER]));
    lab.defer(() => holder.kill());
    await holder.stdout.getReader().read();
    await lab.start(3);
    await remedies.follow("overlay-failing", /uses UDP port 64000 .* stop or remove it/, async () => {
      expect(await remedies.run("overlay-failing", "ss")).to.include(`"python3",pid=${holder.pid},`);
      holder.kill();
    });
    await awaitPing();
  });

  it("shows the route that overlaps the overlay", async () => {
    await lab.shell(3, "ip route add 9.0.0.0/9 dev eth0");
    await remedies.follow("overlay-limited", /remove or correct the route/, async () => {
      const shown = await remedies.run("overlay-limited", "dcos-net overlay show");
      await lab.shell(3, `ip route del ${/^! .* the unmanaged route (\S+ dev \S+)/m.exec(shown)?.[1]}`);
    });
    await awaitPing();
  });

  it("replaces a damaged cluster definition from another node", async () => {
    await lab.run(3, "binding add kept.example.com shop");
    for (const host of lab.hosts) await lab.signal(host, "SIGTERM");
    damageDefinition(lab, 3);
    await lab.start(3);
    await remedies.follow("definition-damaged", /start another node/, () => lab.start(2));
    expect(await lab.run(3, "binding ls")).to.include("kept.example.com");
    await lab.start(1);
  });

  it("saves the cluster definition once the disk has room for it", async () => {
    await lab.signal(3, "SIGTERM");
    const disk = await SmallDisk.mount(lab, lab.path(3, "state"));
    await lab.start(3);
    await lab.agree();
    disk.fill();
    truncateSync(`${disk.path}/filler`, statSync(`${disk.path}/filler`).size - FREE_BYTES);
    const policies = Array.from({ length: 8 }, (_, number) => ({
      name: `large${number}`,
      tasks: { name: `db${number}` },
      ingress: [{ from: Array.from({ length: 250 }, (_, client) => ({ name: `${"client".repeat(18)}${client}` })) }],
    }));
    for (const policy of policies) {
      writeFileSync(lab.path(1, "policy.json"), JSON.stringify(policy));
      await lab.run(1, `policy apply ${lab.path(1, "policy.json")} --wait 0`);
    }
    await remedies.follow("definition-not-saved", /free disk space/, () => disk.repair("full"));
    await expectProblems(lab, 3);
    expect(readFileSync(`${disk.path}/definition`, "utf8")).to.include("large7");
  });
});

describeLab("the suggested fix for a problem of a cluster's only node", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const remedies = Remedies.inLab(lab, 1);

  before(() => lab.upAndAgree(1));

  it("restores a damaged cluster definition from a backup", async () => {
    const backup = lab.path(1, "backup.json");
    await lab.run(1, "binding add kept.example.com shop");
    await lab.run(1, `backup ${backup}`);
    await lab.signal(1, "SIGTERM");
    damageDefinition(lab, 1);
    await lab.start(1);
    await remedies.follow("definition-damaged", /restore a backup and delete/, async ({ remedy }) => {
      await retry(() => lab.run(1, `restore ${backup}`));
      rmSync(remedy.split(" ").at(-1) ?? "");
    });
    await expectProblems(lab, 1);
    expect(await lab.run(1, "binding ls")).to.include("kept.example.com");
  });

  it("shows that the allocation store is down", async function () {
    const problem = engineProblem("etcd");
    if (problem !== undefined) skipBecause(this, problem);
    const etcd = await Ensemble.create("etcd", [{ address: "10.77.0.1", netns: lab.path(1, "netns") }]);
    lab.onClose(() => etcd.remove());
    await lab.command(1, "store", "move", etcd.url("/dcos-net"));
    await etcd.kill(0);
    await remedies.follow("leadership", /check that the allocation store is available/, async () => {
      const shown = await remedies.run("leadership", "dcos-net store show");
      expect(/^ *problem .*/m.exec(shown)?.[0], shown).to.include(etcd.servers[0]);
      await etcd.recover();
    });
    await expectProblems(lab, 1);
    await lab.run(1, "network create blue");
  });
});

describeLab("the suggested fix for a problem of a static cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  it("is to correct the nodes file", async () => {
    await lab.up("--nodes", "1", "--static");
    const path = lab.config(1)["nodes_file"] ?? "";
    const valid = readFileSync(path, "utf8");
    writeFileSync(path, valid.replace("10.77.0.1", "10.77.0"));
    await Remedies.inLab(lab, 1).follow("cluster-problem", /correct the nodes file/, ({ cause }) => {
      expect(cause).to.include(path).and.include("address");
      writeFileSync(path, valid);
    });
  });
});
