import { expect } from "chai";
import { changeSettings } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PREVIOUS_RELEASE, releasedDeb, requireRelease } from "../support/released.ts";
import {
  AGENT_UNIT,
  expectContainerDns,
  expectHealthy,
  expectTraffic,
  formCluster,
  readAgentPid,
  startContainers,
  usePair,
} from "./cluster.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
};

restAtFullLevel();

describePeer(`two systemd hosts with release ${PREVIOUS_RELEASE}`, NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  before(function () {
    requireRelease(this, PREVIOUS_RELEASE);
  });
  const pair = usePair();

  it("upgrade one at a time with running containers, work after a reboot, and roll back", async () => {
    const { lan, deb, master } = pair();
    const released = await releasedDeb(PREVIOUS_RELEASE);
    for (const host of lan.hosts) await host.must(`dpkg --install ${await host.upload(released)}`);
    await formCluster(pair());
    await startContainers(pair());
    await expectTraffic(pair());
    await changeSettings(master, { dns_resolv_conf: "/etc/resolv.conf" });
    await master.must(`systemctl restart ${AGENT_UNIT}`);
    await master.retry("getent ahostsv4 ready.spartan");

    for (const host of lan.hosts) {
      const oldPid = await readAgentPid(host);
      await host.must(`dpkg --install ${deb}`);
      await expectHealthy(pair());
      const pid = await readAgentPid(host);
      expect(pid).to.not.equal(oldPid);
      await host.must(`test /proc/${pid}/exe -ef /usr/bin/dcos-net`);
      await expectTraffic(pair());
    }

    await master.must("getent ahostsv4 ready.spartan");
    await expectContainerDns(master, "docker");

    await Promise.all(lan.hosts.map((host) => host.reboot()));
    await expectTraffic(pair());
    await expectHealthy(pair());

    await master.must(`dpkg --install ${await master.upload(released)}`);
    // The previous release would leave the filter of forwarded traffic behind.
    expect(await master.must("nft list tables")).not.to.include("dcos_transit");
    await expectTraffic(pair());
    await expectHealthy(pair());
    await master.retry("getent ahostsv4 ready.spartan");
  });
});
