import { expect } from "chai";
import { changeSettings, readStatus, waitForStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { EXTERNAL_RECORD } from "../hosts/systemd-lan.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import {
  AGENT_UNIT,
  expectContainerDns,
  expectTraffic,
  formCluster,
  readAgentPid,
  startContainers,
  usePair,
} from "./cluster.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
};
const CONFIG = "/etc/dcos-net/config.json";
const NETWORK_FILE = "/etc/systemd/network/10-lan.network";
/** A host process, because the task of a container has no names between a boot and the container's start. */
const HOST_TASKS = { framework: "host", tasks: [{ name: "clock", ports: [{ host: 37, vips: ["/clock:37"] }] }] };
const RESOLVE_CLUSTER = "getent ahostsv4 clock.host.l4lb.thisdcos.directory";
const RESOLVE_EXTERNAL = `getent ahostsv4 ${EXTERNAL_RECORD.name}`;
const WITHOUT_AGENT = "servers=$(resolvectl dns); [[ $servers != *198.51.100.1* ]]";

/** Restarts the agent with the settings that `join` wrote, and the given ones. */
async function restartWith(host: SystemdHost, settings: Readonly<Record<string, string>>): Promise<void> {
  await host.must(`cp /root/config.json ${CONFIG}`);
  await changeSettings(host, settings);
  await host.must(`systemctl restart ${AGENT_UNIT}`);
}

restAtFullLevel();

describePeer("the agent's unit", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();

  before("form a cluster", async () => {
    const { lan, deb, worker } = pair();
    for (const host of lan.hosts) await host.must(`dpkg --install ${deb}`);
    await formCluster(pair());
    await startContainers(pair());
    await worker.write("/etc/dcos-net/tasks/host.json", JSON.stringify(HOST_TASKS));
    await worker.must(`cp ${CONFIG} /root/config.json`);
  });

  it("registers the zones again after systemd-resolved has lost them", async () => {
    const { worker } = pair();
    await worker.retry(RESOLVE_CLUSTER);
    for (const loss of [
      "resolvectl revert spartan",
      "ip link delete spartan",
      "systemctl stop systemd-resolved; rm -r /run/systemd/resolve/netif; systemctl start systemd-resolved",
    ]) {
      await worker.must(loss);
      await worker.retry(`resolvectl domain spartan | grep thisdcos; ${RESOLVE_CLUSTER}`);
    }
  });

  it("removes the registration if dns_resolved is off", async () => {
    const { worker } = pair();
    await restartWith(worker, { dns_resolved: "off" });
    await worker.must(WITHOUT_AGENT);
  });

  it("keeps external DNS on a host that has only fallback servers", async () => {
    const { worker } = pair();
    const file = "/etc/systemd/resolved.conf.d/fallback.conf";
    await worker.must(`
      mkdir -p $(dirname ${file}); printf '[Resolve]\\nFallbackDNS=${EXTERNAL_RECORD.address}' >${file}
      sed -i s/^DNS=/#DNS=/ ${NETWORK_FILE}; systemctl restart systemd-networkd systemd-resolved`);
    await worker.retry(`resolvectl dns host0 | grep -v ${EXTERNAL_RECORD.address}; ${RESOLVE_EXTERNAL}`);
    await restartWith(worker, {});
    await worker.must(`resolvectl flush-caches; ${RESOLVE_EXTERNAL}`);
    await waitForStatus(worker, ({ findings }) => findings.some(({ kind }) => kind === "dns-problem"));
    await worker.must(`sed -i s/^#DNS=/DNS=/ ${NETWORK_FILE}; systemctl restart systemd-networkd; rm ${file}`);
    await worker.retry(`${RESOLVE_CLUSTER}; ${RESOLVE_EXTERNAL}`);
    await waitForStatus(worker, ({ findings }) => findings.every(({ kind }) => kind !== "dns-problem"));
  });

  it("keeps a VPN's routing domain with dns_resolv_conf, and serves containers by default", async () => {
    const { worker } = pair();
    await worker.must(`
      ip link add vpn up type bridge; ip address add 10.8.0.1/32 dev vpn
      systemd-run --service-type=forking dnsmasq --no-resolv --bind-interfaces --listen-address=10.8.0.1 \
        --host-record=git.corp.example,10.8.0.9
      resolvectl domain vpn '~corp.example'; resolvectl dns vpn 10.8.0.1`);
    const resolveAtNode = "busybox nslookup -type=a git.corp.example 198.51.100.1 | grep -F 10.8.0.9";
    await worker.retry(resolveAtNode);
    await restartWith(worker, { dns_resolv_conf: "/etc/resolv.conf" });
    await worker.retry(resolveAtNode);
    await worker.must(`test -L /etc/resolv.conf; getent ahostsv4 git.corp.example; ${RESOLVE_CLUSTER}`);
    await expectContainerDns(worker, "podman");
    const invocation = "systemctl show --property=InvocationID systemd-resolved";
    const before = await worker.must(invocation);
    expect(await worker.must(`systemctl restart ${AGENT_UNIT}; ${invocation}`)).to.equal(before);
  });

  it("stays registered when dns_resolv_conf is removed", async () => {
    const { worker } = pair();
    await restartWith(worker, {});
    expect(await worker.retry("resolvectl domain spartan")).to.include("thisdcos");
    await restartWith(worker, { dns_resolv_conf: "/etc/resolv.conf" });
  });

  it("keeps resolving if a killed agent cannot start again, and withdraws from systemd-resolved without DNS", async () => {
    const { worker } = pair();
    await worker.must(`echo '{' >${CONFIG}; systemctl kill --signal=KILL ${AGENT_UNIT}`);
    await worker.retry(`systemctl is-failed ${AGENT_UNIT}`);
    await worker.must(`resolvectl flush-caches; ${RESOLVE_EXTERNAL}; ${RESOLVE_CLUSTER}`);
    await worker.must("systemctl stop 'dcos-net-dns-*.scope'");
    await worker.must(`${RESOLVE_EXTERNAL}; ${WITHOUT_AGENT}`);
  });

  it("can load eBPF programs in its sandbox", async () => {
    const { worker } = pair();
    // The test hosts have no /sys/fs/bpf.
    await worker.must("mkdir /run/bpf");
    await restartWith(worker, { l4lb: "socket", l4lb_bpf_dir: "/run/bpf/dcos-net" });
    const vips = (await readStatus(worker)).agent?.vips;
    expect(vips?.dataplane?.kind, vips?.failure).to.equal("socket");
    await expectTraffic(pair());
  });

  it("replaces a hung agent", async () => {
    const { worker } = pair();
    const directory = `/run/systemd/system/${AGENT_UNIT}.service.d`;
    await worker.must(
      `mkdir ${directory}; printf '[Service]\\nWatchdogSec=15s' >${directory}/a.conf; systemctl daemon-reload`,
    );
    await restartWith(worker, {});
    const lastPing = `systemctl show --value --property=WatchdogTimestampMonotonic ${AGENT_UNIT}`;
    const pid = await readAgentPid(worker);
    await worker.retry(`test $(${lastPing}) -gt ${await worker.must(lastPing)}`);
    await worker.must(`kill -STOP ${pid}`);
    await waitForStatus(worker, ({ healthy, agent }) => healthy && agent?.process.pid !== pid);
  });

  it("lets Docker start and a later unit resolve cluster names at boot while the master is down", async () => {
    const { master, worker } = pair();
    await worker.write(
      "/etc/systemd/system/client.service",
      `[Unit]\nAfter=${AGENT_UNIT}.service\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=${RESOLVE_CLUSTER}\n`,
    );
    await worker.must("systemctl add-wants multi-user.target client.service");
    await master.cutPower();
    await worker.reboot();
    await worker.must("systemctl is-active client; systemctl is-active docker");
    expect((await readStatus(worker)).findings.map(({ kind }) => kind)).to.not.include("starting");
  });

  for (const [obstacle, script] of Object.entries({
    "invalid settings": `echo '{' >${CONFIG}`,
    "a disabled unit": `systemctl disable ${AGENT_UNIT}`,
  })) {
    it(`keeps external DNS without systemd-resolved after a power cut and ${obstacle}`, async () => {
      const { worker } = pair();
      await worker.must(`
        systemctl mask --now systemd-resolved
        rm /etc/resolv.conf; echo nameserver ${EXTERNAL_RECORD.address} >/etc/resolv.conf`);
      await restartWith(worker, { dns_resolv_conf: "/etc/resolv.conf" });
      await worker.must(`${RESOLVE_CLUSTER}; ${script}`);
      await worker.cutPower();
      await worker.boot();
      await worker.must(`${RESOLVE_EXTERNAL}; ! systemctl is-active ${AGENT_UNIT}`);
    });
  }
});
