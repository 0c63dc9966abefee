import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";
import { AGENT_UNIT, expectHealthy, expectTraffic, formCluster, startContainers, usePair } from "./cluster.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd", "wireguard-go"],
};
const SHOW_LINK = "ip -oneline link show dcos-wg | cut -d : -f 1";

restAtFullLevel();

describePeer("required encryption under systemd", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  const getPair = usePair();

  before("form an encrypted cluster", async () => {
    const pair = getPair();
    for (const host of pair.lan.hosts) {
      await host.must(`dpkg --install ${pair.deb}`);
    }
    await formCluster(pair);
    await pair.master.must("dcos-net encryption set required");
    await startContainers(pair);
    await expectTraffic(pair);
  });

  it("keeps the device while the agent's unit stops and starts", async () => {
    const { worker } = getPair();
    const index = await worker.must(SHOW_LINK);
    await worker.must(`systemctl kill --signal=KILL ${AGENT_UNIT}; systemctl stop ${AGENT_UNIT}`);
    const address = await worker.must("podman inspect --format '{{.NetworkSettings.Networks.dcos.IPAddress}}' news");
    await getPair().master.retry(`docker exec web busybox ping -c 1 -W ${PROBE_SECONDS} ${address}`);
    await worker.must(`systemctl start ${AGENT_UNIT}`);
    await expectHealthy(getPair());
    expect(await worker.must(SHOW_LINK)).to.equal(index);
  });

  it("restores the containers of both runtimes after a reboot, and never creates a VXLAN device", async () => {
    const pair = getPair();
    for (const host of pair.lan.hosts) await host.reboot();
    await expectTraffic(pair);
    await expectHealthy(pair);
    for (const host of pair.lan.hosts) {
      const journal = await host.must(`journalctl --boot --unit ${AGENT_UNIT}`);
      expect(journal).to.include("add bridge link").and.not.include("add vxlan link");
    }
  });

  it("removes the device and its process when the node leaves", async () => {
    const { worker } = getPair();
    await worker.must("podman rm --force --time 0 news; dcos-net leave --force");
    await retry(async () => {
      const state = await worker.must("ip link; tc qdisc; ip route show table all; systemctl list-units; ps -e");
      expect(state).to.not.match(/dcos-wg|clsact|proto 171|wireguard/);
    });
  });
});
