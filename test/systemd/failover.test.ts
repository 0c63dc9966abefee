import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { findCommand } from "../support/manual/manual.ts";
import { retry } from "../support/wait.ts";
import { expectHealthy, listNodes, usePair } from "./cluster.ts";

const NEEDS = { programs: ["dpkg-deb", "debootstrap", "zstd"] };
const PACKAGE_INFO = "var/lib/dpkg/info/etcd-server";

/** Returns a step of the guide, with the addresses of the test's hosts. */
function readStep(prefix: string): string {
  return findCommand("docs/operations/failover.md", prefix).replaceAll("10.0.0.", "192.168.7.1");
}

restAtFullLevel();

describePeer("the failover guide, on three hosts with systemd and Debian's etcd", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  this.bail(true);
  const pair = usePair(["services"]);
  let hosts: readonly SystemdHost[];

  /** The hosts have no mirror, so this unpacks the package from an image and runs its script, which starts etcd. */
  async function installEtcd(host: SystemdHost): Promise<void> {
    await pair().lan.gateway.script(`
      cd /images/services
      for file in $(cat ${PACKAGE_INFO}.list) /${PACKAGE_INFO}.postinst; do
        [ ! -f .$file ] || cp --parents .$file /disks/${host.name}/root
      done`);
    await host.must(
      `DPKG_MAINTSCRIPT_PACKAGE=etcd-server /${PACKAGE_INFO}.postinst configure; systemctl is-active etcd`,
    );
  }

  async function findLeader(): Promise<SystemdHost> {
    const leader = (await listNodes(pair().master)).find((node) => node.leader);
    return hosts.find(({ name }) => name === leader?.hostname) ?? expect.fail("no leader");
  }

  async function expectTargets(targets: readonly string[]): Promise<void> {
    await expectHealthy(pair());
    for (const host of hosts) {
      const list = () => host.json<{ target: string }[]>("dcos-net binding ls --json");
      await retry(async () => expect((await list()).map(({ target }) => target)).to.have.members(targets));
    }
  }

  before("create a cluster", async () => {
    const { master, deb, lan, addHost } = pair();
    await addHost();
    hosts = lan.hosts;
    for (const host of hosts) await Promise.all([host.must(`dpkg --install ${deb}`), installEtcd(host)]);
    const { invitation } = await master.json<{ invitation: { token: string } }>("dcos-net init --preset docker --json");
    for (const host of hosts.filter((each) => each !== master))
      await host.must(`dcos-net join ${master.address} --token ${invitation.token}`);
  });

  it("starts etcd, and moves the store there", async () => {
    const { master } = pair();
    await master.must(readStep("mkdir -p /etc/etcd"));
    const archive = await master.must("tar -C / -c etc/etcd | base64");
    for (const host of hosts) {
      await host.must(`echo '${archive}' | base64 -d | tar -C / -x`);
      await host.must(readStep("self=").replace(/^self=.*/, `self=${host.address}`));
    }
    await master.retry(readStep("dcos-net store move \\"));
    for (const host of hosts.filter((each) => each !== master)) await master.must(`dcos-net node promote ${host.name}`);
    expect(await master.must("dcos-net binding add first.example.com shop 2>&1")).to.include("in etcd and on 3 of 3");
    await expectTargets(["first.example.com"]);
  });

  it("confirms changes after the leader's host loses power", async () => {
    const leader = await retry(findLeader);
    const survivor = hosts.find((host) => host !== leader) as SystemdHost;
    await leader.cutPower();
    expect(await survivor.retry("dcos-net binding add second.example.com shop 2>&1")).to.include(
      "in etcd and on 2 of 3",
    );
    await survivor.must("dcos-net network create blue");
    await leader.boot();
    await expectTargets(["first.example.com", "second.example.com"]);
  });

  it("recovers after all hosts lose power", async () => {
    for (const host of hosts) await host.cutPower();
    await Promise.all(hosts.map((host) => host.boot()));
    expect(await pair().worker.retry("dcos-net binding rm first.example.com 2>&1")).to.include("in etcd");
    await expectTargets(["second.example.com"]);
    for (const host of hosts) await host.retry("docker network inspect blue");
  });
});
