import { expect } from "chai";
import { changeSettings, readStatus, waitForStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { EXTERNAL_RECORD } from "../hosts/systemd-lan.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { listPrintedCommands } from "../support/diagnosis/remedy-coverage.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS } from "../support/wait.ts";
import { AGENT_UNIT, RUNNING, readAgentPid, readUnitState, usePair } from "./cluster.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
};
const CONFIG = "/etc/dcos-net/config.json";
const GATEWAY = "192.168.7.1";
const RESTART = `systemctl restart ${AGENT_UNIT}`;
const RELOAD = `systemctl reload ${AGENT_UNIT}`;
const RESOLVE_EXTERNAL = `busybox timeout ${PROBE_SECONDS} busybox nslookup -type=a ${EXTERNAL_RECORD.name} 198.51.100.1`;

restAtFullLevel();

describePeer("the commands that findings print, on hosts with systemd", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  this.bail(true);
  const pair = usePair();
  let master: SystemdHost;
  let worker: SystemdHost;
  let onMaster: Remedies;
  let onWorker: Remedies;

  const saveSettings = (host: SystemdHost) => host.must(`cp ${CONFIG} /root/config.json`);
  const restoreSettings = (host: SystemdHost) => host.must(`cp /root/config.json ${CONFIG}`);
  const awaitHealthy = async () => {
    for (const host of [master, worker])
      await waitForStatus(
        host,
        ({ findings, agent }) => agent?.cluster?.alive === 2 && findings.every(({ severity }) => severity === "notice"),
      );
  };

  /** Answers the command's prompt with a new token. */
  async function join(printed: string): Promise<void> {
    const { token } = await master.json<{ token: string }>("dcos-net token create --json");
    await worker.must(`echo ${token} | ${printed.replace("ADDRESS", master.address)}`);
  }

  before("set up the hosts as `status` suggests", async () => {
    ({ master, worker } = pair());
    [onMaster, onWorker] = [Remedies.on(master), Remedies.on(worker)];
    for (const host of [master, worker]) await host.must(`dpkg --install ${pair().deb}`);
    await onMaster.apply("agent-absent", "dcos-net init");
    await join(await onWorker.command("agent-absent", "dcos-net join"));
    for (const host of [master, worker]) await saveSettings(host);
    await awaitHealthy();
  });
  afterEach(async function () {
    if (this.currentTest?.state === "passed") await awaitHealthy();
  });

  it("start the agent after a cleanup", async () => {
    await worker.must(`systemctl disable --now ${AGENT_UNIT}; dcos-net cleanup`);
    await onWorker.apply("agent-absent", "systemctl enable");
    expect(await readUnitState(worker, AGENT_UNIT)).to.deep.equal(RUNNING);
  });

  it("show the log of the overlay's first pass", async () => {
    // The finding ends with that pass, before `status` can be sure to see it, so the command comes from the rule.
    const printed = listPrintedCommands().find(({ kind }) => kind === "overlay-missing");
    await worker.must(`systemctl stop ${AGENT_UNIT}; ip link delete vtep1024`);
    await worker.must(`journalctl --rotate --vacuum-time=1ms; systemctl start ${AGENT_UNIT}`);
    await worker.retry(`${printed?.command} | grep 'overlay changed.*vtep1024'`);
  });

  it("show the log of a stopped agent, and restart it", async () => {
    await worker.must(`systemctl stop ${AGENT_UNIT}`);
    expect(await onWorker.run("agent-ended", "journalctl")).to.include(`Stopped ${AGENT_UNIT}`);
    await onWorker.apply("agent-ended", "systemctl restart");
  });

  it("restart an agent that another node misses", async () => {
    await worker.must(`systemctl stop ${AGENT_UNIT}`);
    await worker.must(await onMaster.command("node-missing", "systemctl restart"));
  });

  it("restart the agent only after its settings are corrected", async () => {
    await changeSettings(worker, { log_levle: "debug" });
    await worker.must(`! ${RESTART}`);
    const printed = await onWorker.command("agent-ended", "dcos-net config check && systemctl");
    expect((await worker.run(printed)).code).to.not.equal(0);
    await restoreSettings(worker);
    await worker.must(printed);
  });

  it("replace a hung agent", async () => {
    const pid = await readAgentPid(worker);
    // Unlike a signal, the freezer leaves the process in a sleeping state.
    await worker.must(`
      cd /sys/fs/cgroup/system.slice/${AGENT_UNIT}.service
      mkdir frozen; echo ${pid} >frozen/cgroup.procs; echo 1 >frozen/cgroup.freeze`);
    await onWorker.apply("agent-hung", "kill -KILL");
    await waitForStatus(worker, ({ agent }) => agent?.process.pid !== pid);
  });

  it("apply corrected settings, and settings that need a restart", async () => {
    await changeSettings(worker, { log_levle: "debug" });
    await worker.must(`! ${RELOAD}`);
    await onWorker.command("settings-invalid", "systemctl reload");
    await restoreSettings(worker);
    await changeSettings(worker, { dns_workers: "2" });
    await onWorker.apply("settings-invalid", "systemctl reload");
    await onWorker.apply("settings-need-restart", "systemctl restart");
    expect(`${(await readStatus(worker)).agent?.settings?.values["dns_workers"]?.value}`).to.equal("2");
  });

  it("remove an ignored local setting, or apply it to the cluster", async () => {
    await changeSettings(worker, { vxlan_port: "4789" });
    await worker.must(RELOAD);
    await onWorker.apply("setting-ignored", "dcos-net config unset");
    await changeSettings(worker, { vxlan_port: "4789" });
    await worker.must(RELOAD);
    await onWorker.apply("setting-ignored", "dcos-net config set");
    for (const host of [master, worker]) await host.retry("ip -d link show vtep1024 | grep 'dstport 4789'");
    await restoreSettings(worker);
    await worker.must(RESTART);
  });

  it("restore external names with a working upstream", async () => {
    await changeSettings(worker, { dns_upstreams: `${master.address}:5398` });
    await worker.must(`systemctl kill --kill-whom=main --signal=HUP ${AGENT_UNIT}`);
    await onWorker.apply("upstreams-dead", "dcos-net config set --local", {
      ADDRESS: `${master.address}:5398,${GATEWAY}`,
    });
    await onWorker.apply("upstream", "dcos-net config set --local", { ADDRESS: GATEWAY });
    await worker.retry(RESOLVE_EXTERNAL);
  });

  it("give a node without upstreams a local or cluster-wide one", async () => {
    const removeUpstreams = async () => {
      await restoreSettings(worker);
      await worker.write("/root/resolv.conf", "nameserver 198.51.100.1\n");
      await changeSettings(worker, { dns_resolv_conf: "/root/resolv.conf", dns_resolved: "off" });
      await worker.must(RESTART);
      await onWorker.command("upstreams-none", "");
    };
    await removeUpstreams();
    await onWorker.apply("upstreams-none", "dcos-net config set --local", { ADDRESS: GATEWAY });
    await worker.retry(RESOLVE_EXTERNAL);
    await removeUpstreams();
    await onWorker.apply("upstreams-none", "dcos-net config set", { ADDRESS: GATEWAY });
    await worker.retry(RESOLVE_EXTERNAL);
    await restoreSettings(worker);
    await worker.must(RESTART);
  });

  it("show the log entry for a DNS problem", async () => {
    await worker.must("mkdir /root/read-only; echo 'nameserver 192.168.7.1' >/root/read-only/resolv.conf");
    await worker.must("mount --bind -o ro /root/read-only /root/read-only");
    await changeSettings(worker, { dns_resolv_conf: "/root/read-only/resolv.conf" });
    await worker.must(RESTART);
    await onWorker.follow("dns-problem", /agent log/, async () => {
      expect(await onWorker.run("dns-problem", "journalctl")).to.include("/root/read-only/resolv.conf");
      await worker.must(`mount -o remount,bind,rw /root/read-only`);
    });
    await restoreSettings(worker);
    await worker.must(`${RESTART}; umount /root/read-only`);
  });

  it("show the log entry for a DNS process that cannot start", async () => {
    await worker.must(`systemctl stop ${AGENT_UNIT}; dcos-net dns remove; touch /run/dcos-net/dns; ${RESTART}`);
    await onWorker.follow("dns-process", /retries automatically/, async () => {
      expect(await onWorker.run("dns-process", "journalctl")).to.include("DNS process failed");
      await worker.must("rm /run/dcos-net/dns");
    });
    await worker.retry(RESOLVE_EXTERNAL);
  });

  it("disable a service that holds the DNS port", async () => {
    await worker.write(
      "/etc/systemd/system/dnsmasq.service",
      `[Service]
Type=forking
ExecStart=/usr/sbin/dnsmasq --bind-interfaces --listen-address=198.51.100.1 --except-interface=lo --no-resolv
[Install]
WantedBy=multi-user.target
`,
    );
    await worker.must(`systemctl stop ${AGENT_UNIT}; systemctl stop 'dcos-net-dns-*.scope'`);
    await worker.must(`systemctl enable --now dnsmasq; systemctl start ${AGENT_UNIT}`);
    await onWorker.apply("dns-address", "systemctl disable");
    await worker.retry(RESOLVE_EXTERNAL);
  });

  it("show that Docker is down, and restart it", async () => {
    await changeSettings(worker, { docker_tasks: "on" });
    await worker.must(`${RESTART}; systemctl start docker; systemctl kill --kill-whom=main --signal=STOP docker`);
    await worker.must(RESTART);
    const check = await onWorker.command("source-failing", "timeout 5 docker");
    expect((await worker.run(check)).code).to.equal(124);
    await onWorker.apply("source-failing", "systemctl restart docker");
    await worker.retry(check);
  });

  it("show why HAProxy does not start", async () => {
    await worker.must("mv /usr/sbin/haproxy /root/");
    await changeSettings(worker, { l7: "on" });
    await worker.must(RESTART);
    await onWorker.follow("l7-failing", /check the logs/, async () => {
      expect(await onWorker.run("l7-failing", "journalctl")).to.match(/"level":"error".*\/usr\/sbin\/haproxy/);
      await worker.must("mv /root/haproxy /usr/sbin/");
    });
    await restoreSettings(worker);
    await worker.must(RESTART);
  });

  it("clear a rejected change of the network file", async () => {
    const write = (...overlays: object[]) =>
      master.write(
        "/root/overlay.json",
        JSON.stringify({ ...original, overlays: [...original.overlays, ...overlays] }),
      );
    const original = {
      vtep_subnet: "44.128.0.0/20",
      vtep_subnet6: "fd01:a::/64",
      vtep_mac_oui: "70:B3:D5:00:00:00",
      overlays: [
        { name: "dcos", subnet: "9.0.0.0/8", prefix: 24 },
        { name: "dcos6", subnet6: "fd01:b::/64", prefix6: 80 },
      ],
    };
    await write();
    await changeSettings(master, { overlay_network_file: "/root/overlay.json" });
    await master.must(`${RESTART}; dcos-net network create blue --subnet 10.64.0.0/16`);
    await write({ name: "green", subnet: "10.64.0.0/16", prefix: 24 });
    await master.must(RELOAD);
    await onMaster.command("network-file-not-applied", "systemctl reload");
    await write();
    await onMaster.apply("network-file-not-applied", "systemctl reload");
  });

  it("finish an interrupted leave", async () => {
    const file = "/etc/cni/net.d/dcos-net.conflist";
    // A mount point cannot be deleted.
    await worker.retry(`mount --bind ${file} ${file}`);
    await worker.must("! dcos-net leave");
    await worker.must(`umount ${file}`);
    await onWorker.follow("leave-unfinished", /again/, async () => {
      await onWorker.run("leave-unfinished", "dcos-net leave");
      expect(await worker.must("ip link")).to.not.include("vtep1024");
      await join(await onWorker.command("agent-absent", "dcos-net join"));
    });
  });

  it("let a removed node join again", async () => {
    await master.must(`dcos-net node remove --force ${(await readStatus(worker)).agent?.node}`);
    const printed = await onWorker.command("node-untrusted", "dcos-net join");
    await onWorker.follow("node-untrusted", /with a new token/, async () => {
      await onWorker.run("node-untrusted", "dcos-net leave");
      await join(printed);
    });
  });

  it("give a clone a new ID", async () => {
    const clone = await pair().addHost();
    // Docker's data is not copied, so the agent must also remove the gateway of a network that Docker does not know.
    const disk = await worker.must("tar -cz /etc/dcos-net /var/lib/dcos-net 2>/dev/null | base64 -w0");
    await clone.must(`dpkg --install ${pair().deb}; echo ${disk} | base64 -d | tar -xz -C /`);
    // A clone that finds the original when it starts takes a new ID without help.
    await clone.must(`
      nft 'table inet cut { chain input { type filter hook input priority 0; iifname host0 drop; }; }'
      systemctl start ${AGENT_UNIT}; nft delete table inet cut`);
    const id = (await readStatus(worker)).agent?.node;
    expect((await readStatus(clone)).agent?.node).to.equal(id);
    await Remedies.on(clone).apply("node-copied", "systemctl restart");
    const { agent } = await waitForStatus(clone, (status) => status.healthy && status.agent?.cluster?.alive === 3);
    expect(agent?.node).to.not.equal(id);
    await clone.must("dcos-net leave");
  });
});
