import { dirname } from "node:path";
import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { describeLab, sweepLabs } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { expectNoLossTillSignal } from "../support/traffic/ping.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const RELEASE_WITHOUT_LANES = "a8c58f30";

describeLab("promotion with a file store", function () {
  this.timeout(2 * TEST_LIMIT_MS);
  let lab: ClusterLab;

  const runContainer = (host: number, name: string) =>
    lab.labs.ok("lab", "run", "--node", String(host), "--name", name, "--", "sleep", "1h");
  const statusOf = async (host: number) => (await lab.tryCommand(host, "status", "--json")).stdout;
  const awaitFinding = (host: number, kind: string) =>
    retry(async () => expect(await statusOf(host)).to.include(`"${kind}"`));
  const awaitPing = (from: string, to: string) =>
    retry(async () => lab.inContainer(from, "ping", "-c1", "-W1", await lab.addressOf(to)));

  beforeEach(async () => {
    await sweepLabs();
    lab = new ClusterLab();
  });
  printsLogsOfFailures(() => lab.labs.logs());
  afterEach(() => lab.close());

  it("replaces a lost master without losing a packet", async () => {
    await lab.up("--nodes", "3");
    await lab.run(1, "config set vxlan_port 4789");
    for (const host of [2, 3]) {
      await retry(async () => expect(await lab.command(host, "overlay", "show")).to.include("port 4789"));
      await runContainer(host, `c${host}`);
    }
    const output = await lab.pinging("c2", "c3", async () => {
      await lab.signal(1, "SIGKILL");
      for (const host of [2, 3]) await awaitFinding(host, "no-master");
      await lab.command(3, "node", "forget", "n1", "--force");
      await lab.command(3, "node", "promote", "n2");
      await lab.start(1);
      await retry(() => lab.command(3, "node", "promote"));
      await lab.agree([1, 2, 3], 3);
    });
    expectNoLossTillSignal(output);
    expect(await lab.command(1, "store", "show")).to.match(/masters +n3\n +leader +n3/);
    expect(await lab.command(1, "overlay", "show")).to.include("port 4789");
  });

  atFullLevel(() => {
    /** Lets two masters allocate to hosts 3 and 4, which run the containers "old" and "c4". */
    const allocateApart = async (...environment: string[]) => {
      await lab.up("--nodes", "4");
      for (const host of [3, 4]) {
        await lab.signal(host, "SIGUSR1");
        lab.wipe(host);
        await retry(() => lab.command(2, "node", "forget", `n${host}`));
      }
      for (const host of environment.length > 0 ? [1, 2] : []) {
        await lab.signal(host, "SIGTERM");
        await lab.start(host, ...environment);
      }
      await lab.agree([1, 2], 2);
      await retry(() => expect(lab.agentStatus(2).cluster?.isSynced).to.equal(true));
      // Each master allocates while the other side is disconnected.
      await lab.plug(2, false);
      await lab.start(3, ...environment);
      await lab.agree([1, 3], 2, 1);
      await runContainer(3, "old");
      for (const host of [1, 3, 2]) await lab.plug(host, host === 2);
      await lab.command(2, "node", "promote");
      lab.configure(4, { ...lab.config(4), join: "10.77.0.2" });
      await lab.start(4, ...environment);
      await retry(async () => expect(await lab.subnetsOf(4)).not.to.be.empty);
      await runContainer(4, "c4");
      for (const host of [1, 3]) await lab.plug(host, true);
    };

    /** Leaves the stored state of a release whose masters always took the lowest free subnet. */
    const allocateTwice = async (context: Mocha.Context) => {
      requireRelease(context, RELEASE_WITHOUT_LANES);
      await allocateApart(`PATH=${dirname(await releasedExecutable(RELEASE_WITHOUT_LANES))}`);
      for (const host of lab.hosts) await lab.signal(host, "SIGTERM");
      for (const host of lab.hosts) await lab.start(host);
      for (const host of [1, 2, 3, 4]) await awaitFinding(host, "subnet-conflict");
    };

    it("connects the hosts that joined two masters during a partition", async () => {
      await allocateApart();
      await lab.agree([1, 2, 3, 4], 4);
      expect(await lab.addressOf("old")).not.to.equal(await lab.addressOf("c4"));
      await awaitPing("old", "c4");
    });

    it("reports a subnet that was allocated twice, and the remedy restores connectivity", async function () {
      await allocateTwice(this);
      const renumber = await Remedies.inLab(lab, 1).command("subnet-conflict", "dcos-net node renumber n3-");
      const words = renumber.split(" ").slice(1);
      expect((await lab.tryCommand(1, ...words)).stderr).to.include("--force");
      await lab.command(1, ...words, "--force");
      await Remedies.inLab(lab, 3).follow("address-outdated", /restart the container/, async () => {
        await lab.labs.ok("lab", "stop", "--name", "old");
        await runContainer(3, "c3");
      });
      await awaitPing("c3", "c4");
      await retry(async () => expect(await statusOf(3)).to.not.match(/subnet-conflict|address-outdated/));
    });

    it("renumbers a node without --force once its containers are stopped", async function () {
      await allocateTwice(this);
      const remedies = Remedies.inLab(lab, 3);
      await remedies.follow("subnet-conflict", /stop the containers on n3, .* start the containers again/, async () => {
        await lab.labs.ok("lab", "stop", "--name", "old");
        // The agent notices both the stopped container and its new subnet in the background.
        const output = await retry(() => remedies.run("subnet-conflict", "dcos-net node renumber n3-"));
        const subnet = /now has ([\d.]+\/)/.exec(output)?.[1];
        await retry(() => lab.shell(3, `grep -F ${subnet} ${lab.config(3)["cni_dir"]}/dcos.conf`));
        await runContainer(3, "c3");
      });
      await awaitPing("c3", "c4");
      for (const host of lab.hosts) await Remedies.inLab(lab, host).awaitResolved("subnet-conflict");
    });

    it("ends a subnet conflict with a decommissioned node with the printed command", async function () {
      await allocateTwice(this);
      await lab.signal(3, "SIGKILL");
      await lab.plug(3, false);
      await retry(() => Remedies.inLab(lab, 1).apply("subnet-conflict", "dcos-net node forget n3-"));
      await runContainer(1, "c1");
      await awaitPing("c1", "c4");
    });

    it("gives a refused node the subnet of a decommissioned node with the printed command", async () => {
      await lab.up("--nodes", "3");
      await lab.signal(3, "SIGUSR1");
      lab.wipe(3);
      await retry(() => lab.command(1, "node", "forget", "n3"));
      await lab.command(1, "network", "create", "small", "--subnet", "198.18.0.0/23", "--prefix", "24");
      const findSubnet = (host: number) => retry(() => lab.onHost(host, "sh", "-c", "ip route | grep 'dev m-small'"));
      const subnet = (await findSubnet(2)).split(" ")[0];
      await lab.start(3);
      await awaitFinding(3, "overlay-refused");
      await lab.signal(2, "SIGKILL");
      await lab.plug(2, false);
      await awaitFinding(3, "node-missing");
      const nodes: NodeEntry[] = JSON.parse(await lab.command(3, "node", "ls", "--json"));
      const ID = nodes.find(({ id }) => id.startsWith("n2-"))?.id ?? "";
      await Remedies.inLab(lab, 3).apply("overlay-refused", "dcos-net node forget", { ID });
      expect((await findSubnet(3)).split(" ")[0]).to.equal(subnet);
    });

    it("removes one of two networks that two masters gave the same range with the printed command", async () => {
      await lab.up("--nodes", "2");
      await lab.plug(2, false);
      await awaitFinding(2, "no-master");
      await lab.command(2, "node", "promote");
      for (const host of [1, 2])
        await retry(() => lab.command(host, "network", "create", `net${host}`, "--subnet", "198.18.0.0/16"));
      await lab.plug(2, true);
      const remedies = Remedies.inLab(lab, 2);
      const name = (await remedies.command("network-conflict", "dcos-net network rm")).split(" ").at(-1) ?? "";
      await remedies.apply("network-conflict", "dcos-net network rm");
      for (const host of [1, 2])
        await retry(async () => expect((await lab.command(host, "network", "ls")).match(/^net\d/gm)).to.have.length(1));
      await lab.command(2, "network", "create", name, "--subnet", "198.19.0.0/16");
      for (const host of [1, 2]) await retry(() => lab.onHost(host, "ip", "link", "show", `m-${name}`));
      await remedies.awaitResolved("network-conflict");
    });
  });
});
