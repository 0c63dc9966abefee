import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { waitForStatus } from "../hosts/agent.ts";
import { buildDeb } from "../hosts/deb.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { QemuHost } from "../hosts/qemu-host.ts";
import { QEMU_NEEDS } from "../hosts/serial-shell.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS } from "../support/wait.ts";

const SETTINGS = {
  cluster_secret_file: "/etc/dcos-net/secret",
  role: "master",
  overlay_subnets: "yes",
  advertise_address: "192.168.7.11",
  task_dir: "/etc/dcos-net/tasks",
};
/** An address in the neighbor's namespace. */
const NEIGHBOR = "192.168.7.12";
const PING = `busybox ping -c 1 -W ${PROBE_SECONDS} ${NEIGHBOR}`;

describePeer("the commands that findings print for machine-wide kernel state", QEMU_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;
  let remedies: Remedies;

  before("boot and start the agent", async () => {
    const directory = mkdtempSync(join(tmpdir(), "deb-"));
    try {
      vm = await QemuHost.start(await buildDeb(directory));
    } finally {
      rmSync(directory, { recursive: true });
    }
    remedies = Remedies.on(vm);
    await vm.write("/etc/dcos-net/config.json", JSON.stringify(SETTINGS));
    await vm.must(`
      ip netns add neighbor
      ip link add eth0 up type veth peer name eth0 netns neighbor
      ip address add ${SETTINGS.advertise_address}/24 dev eth0
      ip -n neighbor address add ${NEIGHBOR}/24 dev eth0
      ip -n neighbor link set eth0 up
      mkdir ${SETTINGS.task_dir}
      (umask 077; head -c 32 /dev/urandom | base64 >${SETTINGS.cluster_secret_file})
      setsid --fork dcos-net agent >/dev/console 2>&1
      until test -e /sys/class/net/dcos-wg; do sleep 1; done`);
    await waitForStatus(vm, ({ healthy }) => healthy);
  });
  printsLogsOfFailures(() => ({ console: vm?.readConsole() ?? "" }));
  after(() => vm?.stop());

  it("make room in the connection tracking table", async () => {
    const count = "cat /proc/sys/net/netfilter/nf_conntrack_count";
    // Each datagram has a new source port, and its entry outlasts the test.
    const send = `for _ in {1..350}; do echo >/dev/udp/${NEIGHBOR}/9 || true; done 2>/dev/null`;
    // The kernel trims a full table to 95 entries per whole 100 of the limit, so other small limits hide the finding.
    await vm.must(`sysctl -w net.netfilter.nf_conntrack_udp_timeout=3600 net.netfilter.nf_conntrack_max=300; ${send}`);
    expect(await vm.json<number>(count)).to.be.at.most(300);
    await remedies.apply("conntrack-full", "sysctl -w");
    expect(await vm.json<number>(`${send}; ${count}`)).to.be.above(300);
    await vm.must("sysctl -w net.netfilter.nf_conntrack_max=65536");
  });

  it("make room in the neighbor table", async () => {
    // The kernel does not evict entries that are reachable.
    await vm.must(`
      sysctl -w net.ipv4.neigh.default.gc_thresh2=16 net.ipv4.neigh.default.gc_thresh3=16
      sysctl -w net.ipv4.neigh.eth0.base_reachable_time_ms=3600000
      ip neighbor flush all
      setsid --fork bash -c 'while sleep 0.5; do
        for n in {100..131}; do echo "neighbor replace 192.168.7.$n lladdr 2:0:0:0:0:1 dev eth0 nud reachable"; done |
          ip -force -batch -; test -e /run/enough && exit
      done' >/dev/null 2>&1`);
    await remedies.apply("neighbors-full", "sysctl -w");
    await vm.retry(`test $(ip neighbor show nud reachable | wc -l) -ge 32; ${PING}`);
    await vm.must("touch /run/enough");
  });

  it("load the module that policies need", async () => {
    await vm.write("/run/policy.json", JSON.stringify({ name: "db", tasks: { name: "db" }, ingress: [] }));
    const { plugins, ...network } = JSON.parse(await vm.retry("cat /etc/cni/net.d/dcos-net.conflist"));
    await vm.write("/run/cni.json", JSON.stringify({ ...network, ...plugins[0] }));
    const { ips } = await vm.json<{ ips: [{ address: string }] }>(`
      ip netns add db
      CNI_COMMAND=ADD CNI_CONTAINERID=db CNI_NETNS=/run/netns/db CNI_IFNAME=eth0 CNI_PATH=/opt/cni/bin \
        /opt/cni/bin/${plugins[0].type} </run/cni.json`);
    const tasks = [{ name: "db", addresses: [ips[0].address.replace(/\/.*/, "")] }];
    await vm.write(`${SETTINGS.task_dir}/db.json`, JSON.stringify({ tasks }));
    // The command reports that the node does not enforce the policy.
    await vm.run("dcos-net policy apply /run/policy.json");
    await remedies.apply("policy-failed", "modprobe");
    await vm.must("grep ^br_netfilter /proc/modules; dcos-net policy apply /run/policy.json");
  });

  it("show why the disk is read-only, and make it writable", async () => {
    await vm.must("echo u >/proc/sysrq-trigger");
    expect(await remedies.run("disk", "dmesg")).to.include("Emergency Remount");
    await remedies.apply("disk", "mount -o");
    await vm.must("touch /var/lib/dcos-net/written");
  });
});
