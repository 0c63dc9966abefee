import { expect } from "chai";
import { changeSettings, readStatus, waitForStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { EXTERNAL_RECORD } from "../hosts/systemd-lan.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { REPLY_SECONDS } from "../support/wait.ts";
import {
  AGENT_UNIT,
  expectHealthy,
  expectTraffic,
  formCluster,
  listNodes,
  RUNNING,
  readAgentPid,
  readUnitState,
  STOPPED,
  startContainers,
  usePair,
} from "./cluster.ts";

const CURL_CONNECTION_REFUSED = 7;
const DNS_ADDRESS = "198.51.100.1";

/** Lists the network objects of a host, and the files, rules, units and processes that could belong to dcos-net. */
async function listFootprint(host: SystemdHost): Promise<string[]> {
  const lines = await host.must(`
    ip -brief link | cut -d ' ' -f 1 | cut -d @ -f 1
    ip -4 route show table all; ip -4 rule; ip -6 rule
    docker network ls --format '{{.Name}}'
    readlink /etc/resolv.conf
    {
      find / /run /sys/fs/bpf -xdev -path /root -prune -o -printf '%p %l\\n'
      nft list ruleset
      systemctl list-units --type=service --plain
      ps -e -o exe=
    } | grep -i dcos || true`);
  return lines.split("\n");
}

/** Lets the agent manage resolv.conf, and makes systemd-resolved adopt its servers, as it does at boot. */
async function manageResolvConf(host: SystemdHost): Promise<void> {
  await changeSettings(host, { dns: "on", dns_resolved: "off", dns_resolv_conf: "/etc/resolv.conf" });
  await host.must(`systemctl restart ${AGENT_UNIT}`);
  await host.retry(`grep -F ${DNS_ADDRESS} /etc/resolv.conf`);
  // reset-failed clears the start rate limit, which these tests could otherwise reach.
  await host.must("systemctl reset-failed systemd-resolved; systemctl restart systemd-resolved");
  expect(await host.must("resolvectl dns")).to.include(DNS_ADDRESS);
}

async function expectOriginalResolver(host: SystemdHost): Promise<void> {
  await host.retry(`test -L /etc/resolv.conf; servers=$(resolvectl dns); [[ $servers != *${DNS_ADDRESS}* ]]`);
  expect(await host.retry(`getent ahostsv4 ${EXTERNAL_RECORD.name}`)).to.include(EXTERNAL_RECORD.address);
}

restAtFullLevel();

describePeer("two systemd hosts", { programs: ["dpkg-deb", "debootstrap", "zstd"] }, function () {
  this.timeout(MAX_UPTIME_MS);
  // Each test continues with the hosts of the previous test.
  this.bail(true);
  const pair = usePair();
  const footprints = new Map<SystemdHost, string[]>();

  it("install the package without starting the agent", async () => {
    const { lan, deb } = pair();
    for (const host of lan.hosts) {
      expect(await host.must("systemctl --failed --no-legend")).to.equal("");
      footprints.set(host, await listFootprint(host));
      await host.must(`dpkg --install ${deb}`);
      expect(await readUnitState(host, AGENT_UNIT)).to.deep.equal(STOPPED);
      expect(await readStatus(host)).to.include({ code: 1, healthy: false });
    }
  });

  it("form a cluster with init and join, in which containers communicate by name", async () => {
    await formCluster(pair());
    await startContainers(pair());
    await expectTraffic(pair());
    await expectHealthy(pair());
  });

  it("are healthy and resolve cluster names as soon as a restart returns", async () => {
    const { worker } = pair();
    await worker.must(`
      systemctl restart ${AGENT_UNIT}; dcos-net status
      getent ahostsv4 web.shop.l4lb.thisdcos.directory; test -L /etc/resolv.conf`);
    expect(await worker.must(`journalctl --unit ${AGENT_UNIT}`)).to.not.match(/left-over|remains running/);
  });

  it("use the CNI server despite the unit's sandbox", async () => {
    expect(await pair().worker.json("grep -m 1 ADD /var/log/dcos-net/cni.log")).to.include({ via: "server" });
  });

  it("fail a reload and a restart with invalid settings, log an error, and do not retry", async () => {
    const { worker } = pair();
    await worker.must(`systemctl reload ${AGENT_UNIT}; cp /etc/dcos-net/config.json /root/config.json`);
    await changeSettings(worker, { dns_upstreams: "not-an-address" });
    for (const [verb, ActiveState] of Object.entries({ reload: "active", restart: "failed" })) {
      expect((await worker.run(`systemctl ${verb} ${AGENT_UNIT}`)).code, verb).to.equal(1);
      expect(await readUnitState(worker, AGENT_UNIT)).to.include({ ActiveState });
      if (verb !== "reload") continue;
      await worker.must(
        "until dcos-net status --json | grep -q settings-invalid; do sleep 0.2; done; dcos-net node ls",
      );
    }
    const errors = await worker.must(`journalctl --sync; journalctl --unit ${AGENT_UNIT} --priority err`);
    expect(errors).to.include("not-an-address").and.not.include('"level":"info"');
    expect((await worker.run("dcos-net status --verbose")).stdout)
      .to.include("not-an-address")
      .and.include("config check");
    await worker.must(`cp /root/config.json /etc/dcos-net/config.json; systemctl start ${AGENT_UNIT}`);
  });

  it("keep their identities, subnets and container traffic after both reboot", async () => {
    const { lan, master } = pair();
    const allocations = async () => (await listNodes(master)).map(({ id, subnets }) => ({ id, subnets }));
    const before = await allocations();
    await Promise.all(lan.hosts.map((host) => host.shutDown()));
    await Promise.all(lan.hosts.map((host) => host.boot()));
    await expectTraffic(pair());
    await expectHealthy(pair());
    expect(await allocations()).to.have.deep.members(before);
    for (const host of lan.hosts) {
      expect(await host.must("systemctl --failed --no-legend")).to.equal("");
      expect(await host.retry(`getent ahostsv4 ${EXTERNAL_RECORD.name}`)).to.include(EXTERNAL_RECORD.address);
    }
  });

  it("report a peer that lost power, and recover from a power cut with the master back last", async () => {
    const { master, worker } = pair();
    const listTasks = (host: SystemdHost) => host.must("dcos-net task ls --json");
    expect(await listTasks(worker)).to.include('"web"');
    // Keep Docker from starting at boot, so that the container of the previous boot stays down.
    await master.must("systemctl mask docker.service docker.socket");
    await master.cutPower();
    await waitForStatus(worker, ({ agent }) => agent?.cluster?.unreachable === 1);
    await worker.cutPower();
    await worker.boot();
    await master.boot();
    for (const host of [master, worker]) {
      await waitForStatus(host, ({ agent }) => agent?.cluster?.alive === 2 && agent.cluster.isSettled);
      expect(await listTasks(host), host.name)
        .to.include('"news"')
        .and.not.include('"web"');
    }
    await master.must("systemctl unmask docker.service docker.socket; systemctl start docker.service");
    await expectTraffic(pair());
    await expectHealthy(pair());
  });

  it("report carrier loss, keep the node's address, and recover without a restart", async () => {
    const { worker } = pair();
    const pid = await readAgentPid(worker);
    await worker.must("ip -4 address show docker0 | grep inet");
    await worker.setCarrier(false);
    await worker.retry('test -z "$(ip -4 address show host0)"');
    await waitForStatus(worker, ({ agent }) => agent?.cluster?.unreachable === 1);
    expect((await listNodes(worker)).find(({ self }) => self)?.addresses).to.deep.equal([worker.address]);
    await waitForStatus(worker, ({ code, healthy }) => code === 1 && !healthy);
    await worker.retry("report=$(dcos-net status --json || true); [[ $report == *link-dead* ]]");
    expect((await worker.run("dcos-net status --verbose")).stdout).to.not.match(/node promote|advertise_address/);
    await worker.setCarrier(true);
    await expectTraffic(pair());
    await expectHealthy(pair());
    expect(await readAgentPid(worker)).to.equal(pid);
  });

  it("report a default-deny firewall until its suggested fixes are applied, and use cluster-wide values", async () => {
    const { master, worker } = pair();
    await master.must("dcos-net config set vxlan_port 4789; dcos-net config set overlay_mtu 1300");
    await worker.retry("ip -details link show vtep1024 | grep 'dstport 4789'; ip link show m-dcos | grep 'mtu 1300'");
    await worker.retry("dcos-net overlay show");
    await worker.must(`nft 'table inet site { chain input {
      type filter hook input priority 0; policy drop; ct state established,related accept; iif lo accept; }; }'`);
    const preflight = await worker.run("dcos-net preflight");
    expect(preflight.stdout).to.include("udp dport 4789 accept").and.include("udp dport 62501 accept");
    await worker.retry("report=$(dcos-net status --json || true); [[ $report == *dns-dropped* ]]");
    const { code, stdout } = await worker.run("dcos-net status --verbose");
    expect(code).to.equal(1);
    for (const [, fix = ""] of stdout.matchAll(/`(nft [^`]+)`/g)) await worker.must(fix);
    await expectTraffic(pair());
    await expectHealthy(pair());
    await worker.must("nft delete table inet site");
    await master.must("dcos-net config unset overlay_mtu");
  });

  it("restart the agent's unit for config set, and undo a change after which the unit fails", async () => {
    const { worker } = pair();
    const original = await worker.must("cat /etc/dcos-net/config.json");
    const pid = await readAgentPid(worker);
    const change = await worker.json<{ appliedBy: string }>("dcos-net config set dns_workers 2 --json");
    expect(change.appliedBy).to.equal("restart");
    expect(await readAgentPid(worker)).to.not.equal(pid);
    expect((await readStatus(worker)).agent?.settings?.values["dns_workers"]?.value).to.equal(2);

    const dropIns = `/run/systemd/system/${AGENT_UNIT}.service.d`;
    await worker.write(
      `${dropIns}/picky.conf`,
      `[Service]\nExecStartPre=/bin/sh -c '! grep -q "dns_workers.: 3" /etc/dcos-net/config.json'\n`,
    );
    await worker.must("systemctl daemon-reload");
    const failed = await worker.run("dcos-net config set dns_workers 3");
    expect([failed.code, failed.stderr.includes("the change was undone")], failed.stderr).to.deep.equal([1, true]);
    expect(await readUnitState(worker, AGENT_UNIT)).to.deep.equal(RUNNING);
    expect((await readStatus(worker)).agent?.settings?.values["dns_workers"]?.value).to.equal(2);

    await worker.must(`rm -r ${dropIns}; systemctl daemon-reload; dcos-net config unset dns_workers`);
    expect(await worker.must("cat /etc/dcos-net/config.json")).to.equal(original);
    await worker.write("/etc/dcos-net/tasks/broken.yaml", "tasks: [");
    await worker.must(`systemctl reload ${AGENT_UNIT}; rm /etc/dcos-net/tasks/broken.yaml`);
    await expectTraffic(pair());
    await expectHealthy(pair());
  });

  it("stop HAProxy and disable its unit when l7 is set to off, also after a reboot", async () => {
    const { master, worker } = pair();
    const request = `curl -fsS --max-time ${REPLY_SECONDS} --header 'Host: shop.example' http://${master.address}`;
    const labels = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "shop.example" };
    const tasks = [{ name: "front", ports: [{ host: 8080 }], labels }];
    await worker.write("/etc/dcos-net/tasks/front.json", JSON.stringify({ tasks }));
    await master.must("dcos-net config set l7 on");
    expect(await worker.retry(request)).to.equal("news");
    const unit = await master.must("systemctl show --value --property=Id 'dcos-net-l7@*'");
    expect(await readUnitState(master, unit)).to.deep.equal(RUNNING);
    const haproxyWorker = await master.must("pgrep --newest --exact haproxy");
    await master.must(`systemctl reload ${unit}`);
    await master.retry(`test ! -e /proc/${haproxyWorker}`);
    expect(await worker.retry(request)).to.equal("news");
    expect(await master.json(`systemctl show --value --property=NRestarts ${unit}`)).to.equal(0);

    // The pool conflicts with this job as it does with a shutdown, but the agent keeps running.
    await master.write(`/run/systemd/system/${unit}.d/pending.conf`, "[Unit]\nConflicts=pending.service\n");
    await master.write("/run/systemd/system/pending.service", "[Service]\nType=oneshot\nExecStart=sleep infinity\n");
    await master.must("systemctl daemon-reload; systemctl --no-block start pending");
    await master.retry(`journalctl --unit ${AGENT_UNIT} | grep 'is destructive'`);
    expect(await master.must("systemctl show --value --property=ActiveState pending")).to.equal("activating");
    await master.must("systemctl stop pending");
    expect(await worker.retry(request)).to.equal("news");

    const expectDisabled = async (): Promise<void> => {
      await expectHealthy(pair());
      expect(await readUnitState(master, unit)).to.deep.equal(STOPPED);
      expect((await worker.run(request)).code).to.equal(CURL_CONNECTION_REFUSED);
    };
    await master.must("dcos-net config set l7 off");
    await master.retry("! pgrep --exact haproxy");
    await expectDisabled();
    await master.reboot();
    await expectDisabled();
  });

  for (const settings of [{ dns: "off" }, { dns_resolv_conf: "" }]) {
    it(`restore the host's resolver with ${JSON.stringify(settings)}`, async () => {
      const { worker } = pair();
      await manageResolvConf(worker);
      await changeSettings(worker, settings);
      await worker.must(`systemctl restart ${AGENT_UNIT}`);
      await expectOriginalResolver(worker);
    });
  }

  it("keep DNS running and restore the host's resolver despite invalid settings", async () => {
    const { worker } = pair();
    await worker.must("cp /etc/dcos-net/config.json /root/config.json");
    await manageResolvConf(worker);
    await changeSettings(worker, { foo: "x", dns_upstreams: "not-an-address" });
    await worker.must(`systemctl stop ${AGENT_UNIT}; getent ahostsv4 ready.spartan`);
    const { code, stderr } = await worker.run("dcos-net dns resolvconf --restore");
    expect(code, stderr).to.equal(0);
    expect(stderr).to.include("foo").and.include("dns_upstreams");
    await expectOriginalResolver(worker);
    await worker.must(`cp /root/config.json /etc/dcos-net/config.json; systemctl start ${AGENT_UNIT}`);
  });

  for (const [kind, settings] of Object.entries({ valid: {}, invalid: { foo: "x" } })) {
    it(`restore the host's resolver when the package is removed with ${kind} settings`, async () => {
      const { worker, deb } = pair();
      await worker.must("cp /etc/dcos-net/config.json /root/config.json");
      await manageResolvConf(worker);
      await changeSettings(worker, settings);
      await worker.must("dpkg --remove dcos-net");
      await expectOriginalResolver(worker);
      await worker.must(`cp /root/config.json /etc/dcos-net/config.json; dpkg --install ${deb}`);
    });
  }

  it("keep an enabled agent enabled when the package is removed and reinstalled", async () => {
    const { worker, deb } = pair();
    await worker.must("dpkg --remove dcos-net");
    expect(await readUnitState(worker, AGENT_UNIT)).to.include({ ActiveState: "inactive" });
    await worker.must(`dpkg --install ${deb}`);
    expect(await readUnitState(worker, AGENT_UNIT)).to.deep.equal(RUNNING);
    await expectTraffic(pair());
    await expectHealthy(pair());
  });

  it("keep a disabled agent disabled when the package is removed and reinstalled", async () => {
    const { worker, deb } = pair();
    await worker.must(`systemctl disable --now ${AGENT_UNIT}; dpkg --remove dcos-net; dpkg --install ${deb}`);
    expect(await readUnitState(worker, AGENT_UNIT)).to.deep.equal(STOPPED);
    expect(await readStatus(worker)).to.include({ code: 1, healthy: false });
  });

  it("keep only the administrator's keys and drop-ins after a purge", async () => {
    const { lan, master, worker } = pair();
    await master.must("docker rm --force web");
    await worker.must("podman rm --force news");
    await worker.must("cd /etc/dcos-net; mkdir -p certificates; touch certificates/site.pem mesos.key");
    const dropIns = `/etc/systemd/system/${AGENT_UNIT}.service.d`;
    await worker.must(`mkdir ${dropIns}; touch ${dropIns}/site.conf`);
    for (const host of lan.hosts) {
      const output = await host.must("dpkg --purge dcos-net 2>&1");
      if (host === worker) {
        await host.must("cd /etc/dcos-net; rm certificates/site.pem mesos.key; rmdir certificates /etc/dcos-net");
        await host.must(`rm ${dropIns}/site.conf; rmdir ${dropIns}`);
      }
      expect(await listFootprint(host), `${host.name}: ${output}`).to.deep.equal(footprints.get(host));
    }
  });
});
