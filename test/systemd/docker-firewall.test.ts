import { expect } from "chai";
import { FORWARDING_FILE } from "../hosts/docker-engine.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { expectHealthy, expectTraffic, formCluster, startContainers, usePair } from "./cluster.ts";

const SHOW_POLICY = "iptables -S FORWARD | sed -n 1p";

restAtFullLevel();

describeDockers("forwarding on Docker hosts", ["dpkg-deb", "debootstrap", "zstd"], function (engine) {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair([], engine);

  /** Starts a cluster with containers, runs `change`, and reboots both hosts. */
  async function expectWorkingAfterReboot(change: () => Promise<unknown>): Promise<void> {
    const { lan, deb } = pair();
    for (const host of lan.hosts) await host.must(`dpkg --install ${deb}`);
    await formCluster(pair());
    await startContainers(pair());
    await expectTraffic(pair());
    await change();
    await Promise.all(lan.hosts.map((host) => host.shutDown()));
    await Promise.all(lan.hosts.map((host) => host.boot()));
    await expectTraffic(pair());
    await expectHealthy(pair());
  }

  if (engine.firewall === "nftables") {
    it("lets Docker start at boot, whether the operator or the agent enables forwarding", async () => {
      const { lan, master } = pair();
      await expectWorkingAfterReboot(() => master.must(`rm ${FORWARDING_FILE}`));
      for (const host of lan.hosts) {
        expect(await host.must("docker info --format '{{.FirewallBackend.Driver}}'")).to.equal("nftables");
        expect(await host.must("systemctl show --value --property=NRestarts docker")).to.equal("0");
      }
    });
    return;
  }

  it("keeps Docker's DROP policy after a reboot, unless the host is configured as a router", async () => {
    const { lan, master, worker } = pair();
    for (const host of lan.hosts)
      expect(await host.retry(`docker info >/dev/null; ${SHOW_POLICY}`)).to.include("-P FORWARD DROP");
    await expectWorkingAfterReboot(() => worker.write(FORWARDING_FILE, "net.ipv4.ip_forward=1\n"));
    expect(await master.must(SHOW_POLICY)).to.include("-P FORWARD DROP");
    expect(await worker.must(SHOW_POLICY)).to.include("-P FORWARD ACCEPT");
  });
});
