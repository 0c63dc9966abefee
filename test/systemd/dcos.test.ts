import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import {
  expectConnectivity,
  expectHealthyUnits,
  expectMigrated,
  expectOldDaemon,
  expectPublisher,
  expectSameLines,
  expectVip,
  PUBLISHER,
  rebootAgent,
  snapshotFiles,
  snapshotNetwork,
  startTask,
  startTraffic,
  stopTask,
  waitForMesos,
} from "../hosts/dcos/checks.ts";
import { type DcosHost, type DcosHosts, useDcosHosts } from "../hosts/dcos/cluster.ts";
import { taskAddress } from "../hosts/dcos/layout.ts";
import { buildDeb } from "../hosts/deb.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { releasedDeb, requireRelease } from "../support/released.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
};
/** The last release whose migration stopped DC/OS's units and ran no publisher. */
const OLD_RELEASE = "a5a9f4e";

/** Boots a master and an agent with one task. Both hosts have this tree's package and the `others` in /root. */
function usePair(others: () => Promise<Readonly<Record<string, string>>>): () => DcosHosts & { agent: DcosHost } {
  let directory: string;
  let uploads: Readonly<Record<string, string>>;
  before("build the packages", async () => {
    directory = mkdtempSync(join(tmpdir(), "deb-"));
    uploads = { "/root/new.deb": await buildDeb(directory), ...(await others()) };
  });
  after(() => directory && rmSync(directory, { recursive: true }));
  const hosts = useDcosHosts({ withVm: false, listUploads: () => uploads });
  const pair = () => ({ ...hosts(), agent: hosts().agents[0] as DcosHost });
  before("start the task", async () => {
    await waitForMesos(pair().master);
    await startTask(pair().agent);
    await expectConnectivity(pair(), pair().agent);
  });
  return pair;
}

async function expectWorkingCluster(hosts: DcosHosts): Promise<void> {
  for (const agent of hosts.agents) {
    await expectConnectivity(hosts, agent);
    await expectVip(hosts, agent);
  }
  for (const each of [hosts.master, ...hosts.agents]) await expectMigrated(hosts, each);
}

restAtFullLevel();

describePeer("DC/OS hosts with systemd and without IPVS", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  this.bail(true);
  const pair = usePair(async () => ({}));
  let files: string[][];
  let network: string[][];
  const onBoth = <T>(action: (host: DcosHost) => Promise<T>) => Promise.all([pair().master, pair().agent].map(action));

  it("migrate in the full mode under traffic, and keep DC/OS's units healthy", async () => {
    const { master, agent } = pair();
    await onBoth(({ host }) => host.must("dpkg --install /root/new.deb"));
    files = await onBoth(snapshotFiles);
    network = await onBoth(snapshotNetwork);
    const targets = [`${taskAddress(agent.member)}:80`];
    const stopTraffic = await startTraffic(master.host, "", targets);
    for (const { host } of [master, agent]) {
      expect(await host.json("dcos-net migrate plan --json")).to.include({ mode: "full" });
      await host.must("dcos-net migrate apply");
    }
    await stopTraffic();
    await expectWorkingCluster(pair());
    await onBoth(expectPublisher);
    await onBoth(expectHealthyUnits);
  });

  it("work after a reboot that replaces resolv.conf and closes the FORWARD chain", async () => {
    const { master, agent } = pair();
    await Promise.all([master.host.reboot(), rebootAgent(agent)]);
    await waitForMesos(master);
    await expectWorkingCluster(pair());
    await onBoth(expectPublisher);
    await onBoth(expectHealthyUnits);
  });

  it("recover from a stopped publisher and a failed refresh with the printed commands", async () => {
    const { master, agent } = pair();
    const remedies = Remedies.on(agent.host);
    await agent.host.must(`systemctl stop ${PUBLISHER}`);
    expect(await remedies.run("publisher-down", "journalctl")).to.include("Stopped");
    await remedies.apply("publisher-down", "systemctl start");
    await expectPublisher(agent);

    const file = "/opt/mesosphere/etc/dcos-dns.json";
    await agent.host.must(`cp ${file} /run/dns.json; echo { >${file}; ! dcos-net migrate refresh`);
    await agent.host.must(`cat /run/dns.json >${file}`);
    await remedies.apply("migration-refresh-failed", "systemctl restart");
    await expectWorkingCluster(pair());

    await agent.host.must(`systemctl stop ${PUBLISHER}`);
    await remedies.apply("publisher-down", "dcos-net migrate finish");
    await master.host.must("dcos-net migrate finish --undo");
    await onBoth(expectPublisher);
  });

  it("keep a value from config set through the translation of the DC/OS configuration", async () => {
    const { host } = pair().agent;
    expect(await host.json("dcos-net config set dns_workers 2 --json")).to.include({ appliedBy: "restart" });
    expect(await host.must("dcos-net migrate refresh >&2; dcos-net config get dns_workers")).to.equal("2");
    await host.must("dcos-net config unset dns_workers");
    await expectWorkingCluster(pair());
  });

  it("return to their original state with undo", async () => {
    const { master, agent } = pair();
    // The task's plugin must stay installed for as long as the task runs.
    await stopTask(agent);
    for (const { host } of [agent, master]) await host.must("dcos-net migrate undo");
    await startTask(agent);
    await onBoth(expectOldDaemon);
    await expectConnectivity(pair(), agent);
    await onBoth(expectHealthyUnits);
    expectSameLines(await onBoth(snapshotFiles), files);
    expectSameLines(await onBoth(snapshotNetwork), network);

    await rebootAgent(agent);
    await expectOldDaemon(agent);
    await expectConnectivity(pair(), agent);
  });
});

describePeer(`DC/OS hosts that release ${OLD_RELEASE} migrated`, NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  this.bail(true);
  before(function () {
    requireRelease(this, OLD_RELEASE);
  });
  const pair = usePair(async () => ({ "/root/old.deb": await releasedDeb(OLD_RELEASE) }));
  const onBoth = <T>(action: (host: DcosHost) => Promise<T>) => Promise.all([pair().master, pair().agent].map(action));
  const snapshotDcosFiles = async (host: DcosHost) =>
    (await snapshotFiles(host)).filter((line) =>
      /\/opt\/mesosphere|\/etc\/systemd\/system\/dcos|resolv\.conf/.test(line),
    );
  let files: string[][];

  it("upgrade without losing requests", async () => {
    const { master, agent } = pair();
    await onBoth(({ host }) => host.must("dpkg --install /root/old.deb"));
    files = await onBoth(snapshotDcosFiles);
    for (const { host } of [master, agent]) await host.must("dcos-net migrate apply");
    await expectVip(pair(), agent);
    const stopTraffic = await startTraffic(master.host, "", [`${taskAddress(agent.member)}:80`]);
    for (const { host } of [master, agent]) {
      await host.must("dpkg --install /root/new.deb");
      await expectWorkingCluster(pair());
    }
    await stopTraffic();
  });

  it("get the reboot fixes from a repeated apply", async () => {
    const { master, agent } = pair();
    for (const { host } of [master, agent])
      await Remedies.on(host).apply("migration-outdated", "dcos-net migrate apply");
    await onBoth(expectHealthyUnits);
    await rebootAgent(agent);
    await expectWorkingCluster(pair());
    await onBoth(expectHealthyUnits);
  });

  it("return to the old daemon with undo", async () => {
    const { master, agent } = pair();
    await stopTask(agent);
    for (const { host } of [agent, master]) await host.must("dcos-net migrate undo");
    await startTask(agent);
    await onBoth(expectOldDaemon);
    await expectConnectivity(pair(), agent);
    await onBoth(expectHealthyUnits);
    expectSameLines(await onBoth(snapshotDcosFiles), files);
  });
});
