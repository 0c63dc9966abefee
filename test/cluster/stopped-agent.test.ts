import { cpSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { loadPreviousState } from "../../cluster/saved/snapshot-writer.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import type { DrainProgress } from "../../services/drains/api/progress.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { type ClusterLab, useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const DROP_PINGS = "table inet quiet { chain in { type filter hook input priority 0; icmp type echo-request drop; }; }";

const readId = (lab: ClusterLab, host: number) => readFileSync(lab.path(host, "state/node-id"), "utf8").trim();
const listNodes = async (lab: ClusterLab, host: number): Promise<NodeEntry[]> =>
  JSON.parse(await lab.run(host, "node ls --json"));

/** Removes a stopped host's links and rules, as a reboot does. */
const resetKernel = (lab: ClusterLab, host: number) => lab.run(host, "cleanup --force");

restAtFullLevel();

for (const options of [[], ["--encrypt"]]) {
  describeLab(`a host whose agent is stopped${options.length > 0 ? ", with encryption" : ""}`, function () {
    this.timeout(TEST_LIMIT_MS);
    this.bail(true);
    const lab = useClusterLab();

    before(async () => {
      await lab.up("--nodes", "3", ...options);
      for (const host of [1, 2])
        await lab.labs.ok("lab", "run", "--node", String(host), "--name", `c${host}`, "--", "sleep", "1h");
    });

    const expectPing = () =>
      retry(async () => lab.inContainer("c1", "ping", "-c1", `-W${PROBE_SECONDS}`, await lab.addressOf("c2")));

    /** Boots host 3 from a copy of the disk of a host whose agent is stopped. */
    async function bootClone(original: number): Promise<void> {
      for (const host of [original, 3]) await lab.signal(host, "SIGTERM");
      await resetKernel(lab, 3);
      lab.wipe(3);
      cpSync(lab.path(original, "state"), lab.path(3, "state"), { recursive: true });
      lab.configure(3, {
        ...lab.config(3),
        role: lab.config(original)["role"] ?? "agent",
        advertise_address: "10.77.0.3",
      });
      await lab.start(3);
      expect(readId(lab, 3)).not.to.equal(readId(lab, original));
    }

    it("is neither forgotten nor removed without --force, and regains its subnet after a forced forget", async () => {
      const subnets = await lab.subnetsOf(2);
      await retry(async () => expect((await lab.tryRun(3, "node renumber n2")).stderr).to.include("--force"));
      await lab.signal(2, "SIGTERM");
      await lab.agree([1, 3], 2, 1);
      for (const command of ["forget", "remove"]) {
        const { status, stderr } = await lab.tryRun(3, `node ${command} n2 --json`);
        expect([status, JSON.parse(stderr).error.code]).to.deep.equal([1, "busy"]);
      }
      await expectPing();
      await lab.run(3, "node forget n2 --force");
      await lab.start(2);
      await lab.agree();
      await expectPing();
      expect(await lab.subnetsOf(2)).to.deep.equal(subnets);
    });

    it("keeps its ID and subnet if a clone boots, even if it ignores pings", async () => {
      await lab.onHost(2, "nft", DROP_PINGS);
      await bootClone(2);
      await lab.agree([1, 3], 2, 1);
      await expectPing();
      await lab.onHost(2, "nft", "delete table inet quiet");
      await lab.start(2);
      await lab.agree();
    });

    it("stays the master if a clone boots", async () => {
      await lab.run(1, "node promote n2");
      await lab.run(1, "node promote n1");
      await retry(() => expect(readFileSync(lab.path(1, "state/definition"), "utf8")).to.include('"epoch":2'));
      await retry(async () =>
        expect(await lab.run(2, "facts --kind status --json")).to.match(/"containers": 1.*"containers": 1/s),
      );
      await bootClone(1);
      await retry(() => expect(lab.agentStatus(3).cluster?.isSynced).to.equal(true));
      await expectPing();
      await lab.start(1);
      await lab.agree();
      expect((await listNodes(lab, 3)).flatMap(({ id, leader }) => (leader ? id : []))).to.deep.equal([readId(lab, 1)]);
    });

    if (options.length > 0) {
      it("stays connected through WireGuard after `encryption set off`", async () => {
        await lab.signal(2, "SIGTERM");
        await lab.agree([1, 3], 2, 1);
        await lab.run(1, "encryption set off");
        await expectPing();
        await lab.restart(1);
        await retry(() => expect(lab.agentStatus(1).cluster?.isSettled).to.equal(true));
        // The path would move to VXLAN within a few probes.
        for (let round = 0; round < 10; round++) await Promise.all([expectPing(), Bun.sleep(1000)]);
        await lab.start(2);
        await lab.agree();
        await lab.run(1, "encryption set required");
      });
    }

    for (const [number, hasRebooted] of [false, true].entries()) {
      it(`keeps its ID at a new address ${hasRebooted ? "after" : "without"} a reboot, although another host has the old one`, async () => {
        const id = readId(lab, 2);
        const [from, to] = [`10.77.0.${2 + 10 * number}`, `10.77.0.${12 + 10 * number}`];
        await lab.signal(2, "SIGTERM");
        if (hasRebooted) await resetKernel(lab, 2);
        await lab.shell(2, `ip address del ${from}/24 dev eth0; ip address add ${to}/24 dev eth0`);
        await lab.shell(3, `ip address add ${from}/24 dev eth0`);
        lab.configure(2, { ...lab.config(2), node: `renamed${number}` });
        await lab.start(2);
        expect(readId(lab, 2)).to.equal(id);
        await retry(async () =>
          expect((await listNodes(lab, 1)).find((node) => node.id === id)).to.include({ private_ip: to }),
        );
        if (!hasRebooted) await expectPing();
      });
    }
  });
}

describeLab("a master without containers", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  it("moves to a host that has its files and a configured address, although the old host is up", async () => {
    await lab.upAndAgree(3);
    for (const host of [1, 3]) await lab.signal(host, "SIGTERM");
    await resetKernel(lab, 3);
    lab.wipe(3);
    cpSync(lab.path(1, "state"), lab.path(3, "state"), { recursive: true });
    lab.configure(3, { ...lab.config(3), role: "master", advertise_address: "10.77.0.3" });
    await lab.start(3);
    expect(readId(lab, 3)).to.equal(readId(lab, 1));
    await retry(() => expect(lab.agentStatus(3).cluster?.leader?.leads).to.equal(true));
  });
});

describeLab("nodes that cannot follow a change", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();

  before(() => lab.upAndAgree(3));

  async function expectUnknown(cause: string): Promise<void> {
    await retry(async () => {
      const { status, stdout } = await lab.tryRun(1, `drain node n2 --wait --timeout ${PROBE_SECONDS}s --json`);
      const { isComplete, connections, unknown }: DrainProgress = JSON.parse(stdout);
      expect({ status, isComplete, connections }).to.deep.equal({ status: 1, isComplete: false, connections: 0 });
      expect(unknown).to.deep.equal([{ id: readId(lab, 3), name: "n3", cause }]);
    });
  }

  it("prevent the all-clear of a drain if they are absent", async () => {
    await lab.restart(3);
    await lab.agree();
    await lab.signal(3, "SIGTERM");
    await expectUnknown("no agent is reachable");
  });

  it("do not prevent a change of the tunnel if their host is down", async () => {
    await lab.plug(3, false);
    expect(JSON.parse(await retry(() => lab.run(1, "config set vxlan_vni 7 --json"))).pendingOn).to.deep.equal(["n3"]);
  });
});

describeLab("a host whose agent crashes before its next snapshot", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();

  it("has saved the tasks that its peers know", async () => {
    await lab.upAndAgree(2);
    const path = lab.path(2, "state/facts.snapshot");
    await until(() => existsSync(path), "the first snapshot");
    // The directory makes all further snapshots fail.
    await retry(() => mkdirSync(`${path}.part`));
    lab.setTasks(2, "shop", [{ id: "latest", name: "latest", addresses: ["9.0.1.9"] }]);
    await retry(async () => expect(await lab.run(1, "task ls")).to.include("latest"));
    await lab.signal(2, "SIGKILL");
    expect(readFileSync(path, "utf8")).not.to.include("latest");
    const own = loadPreviousState(linuxFiles, path, SILENT_LOG)?.logs.find(({ owner }) => owner === readId(lab, 2));
    expect(own?.entries.filter(({ key }) => key.includes("latest"))).to.have.length(1);
  });
});
