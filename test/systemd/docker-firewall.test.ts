import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { expectHealthy, expectTraffic, formCluster, startContainers, usePair } from "./cluster.ts";

const SHOW_POLICY = "iptables -S FORWARD | sed -n 1p";

restAtFullLevel();

describePeer("forwarding on Docker hosts", { programs: ["dpkg-deb", "debootstrap", "zstd"] }, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();

  it("keeps Docker's DROP policy after a reboot, unless the host is configured as a router", async () => {
    const { lan, deb, master, worker } = pair();
    for (const host of lan.hosts) {
      expect(await host.retry(`docker info >/dev/null; ${SHOW_POLICY}`)).to.include("-P FORWARD DROP");
      await host.must(`dpkg --install ${deb}`);
    }
    await formCluster(pair());
    await startContainers(pair());
    await worker.must("mkdir -p /etc/sysctl.d; echo net.ipv4.ip_forward=1 >/etc/sysctl.d/router.conf");
    await Promise.all(lan.hosts.map((host) => host.shutDown()));
    await Promise.all(lan.hosts.map((host) => host.boot()));
    await expectTraffic(pair());
    await expectHealthy(pair());
    expect(await master.must(SHOW_POLICY)).to.include("-P FORWARD DROP");
    expect(await worker.must(SHOW_POLICY)).to.include("-P FORWARD ACCEPT");
  });
});
