import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { REFRESH_FAILURE_FILE } from "../../dcos/host/refresh-failure.ts";
import { Machine } from "../support/machine/machine.ts";
import { PLUGINS } from "../support/machine/needs.ts";
import { needsRoot } from "../support/needs-root.ts";

const DCOS_NET = fileURLToPath(new URL("../../dist/dcos-net", import.meta.url));
const CONFIG = "/etc/dcos-net/config.json";
const NODES = "/etc/dcos-net/nodes.json";
const OVERLAY = { name: "dcos", subnet: "9.0.0.0/8", prefix: 24 };
const LIBRARY = /libnftables/;
const MESSAGE = /NFNL_SUBSYS_NFTABLES|NFT_MSG_|NFNL_MSG_BATCH_BEGIN/;

/** Records the files that a command opens and the messages that it sends. */
const traced = (name: string): string =>
  `strace -f --seccomp-bpf -qq -e trace=open,openat,sendto,sendmsg -A -o /run/${name}.trace ${DCOS_NET}`;

describe("the agent in the DC/OS mode", () => {
  let machine: Machine;

  const writeNodes = (overlay: object) =>
    machine.write(NODES, JSON.stringify({ overlays: [overlay], nodes: [{ name: "n1", address: "10.0.0.1" }] }));
  const configure = (settings: object) =>
    machine.write(CONFIG, JSON.stringify({ node: "n1", state_dir: "/run/state", ...settings }));
  const startAgent = (name: string) => machine.script(`${traced(name)} agent >/run/${name}.log 2>&1 &`);
  // Until a new agent has written its status, the status names the previous process.
  const stopAgent = () =>
    machine.script(`until pid=$(${DCOS_NET} status --json | jq .agent.process.pid) && kill $pid; do sleep 0.2; done
      while test -e /proc/$pid; do sleep 0.1; done`);
  const waitForStatus = (pattern: string) =>
    machine.script(`until ${DCOS_NET} status --verbose | grep -q '${pattern}'; do sleep 0.2; done`);

  before(async function () {
    needsRoot.call(this);
    machine = await Machine.start(PLUGINS, [], false);
    // The agent runs the host's iptables, which must not add nf_tables messages to the trace.
    await machine.script(`for name in iptables ip6tables
      do ln -sf /usr/sbin/xtables-legacy-multi /etc/alternatives/$name; done
      for link in eth0 m-dcos d-dcos; do ip link add $link up type bridge; done
      ip link add cable up master eth0 type veth peer name switch; ip link set switch up
      ip address add 10.0.0.1/24 dev eth0
      ip address add 9.0.0.1/25 dev m-dcos; ip address add 9.0.0.129/25 dev d-dcos
      mkdir -p /var/run/dcos/cni/networks/dcos; echo web >/var/run/dcos/cni/networks/dcos/9.0.0.2`);
    await machine.write("/etc/cni/net.d/dcos.conf", '{"name": "dcos"}');
    await writeNodes(OVERLAY);
    await configure({ migration_mode: "dcos", l4lb: "off" });
  });
  after(() => machine?.stop());

  it("provides the tunnel and DNS, and leaves the bridges and CNI files alone", async () => {
    const listForeign = () => machine.script("ip -o link show type bridge | grep -e -dcos; tail /etc/cni/net.d/*");
    const before = await listForeign();
    await startAgent("dcos");
    await waitForStatus("^healthy");
    expect(await machine.script("ip -br address show vtep1024")).to.include("44.128.0.1/20");
    expect(await machine.script("dig +short @198.51.100.1 ready.spartan")).to.equal("127.0.0.1\n");
    expect(await listForeign()).to.equal(before);
    await machine.script(`for command in status 'overlay show' 'overlay explain 9.0.0.2' 'trace 9.0.0.1' 'node ls'
      do ${traced("dcos")} $command; done
      cd /run; ${traced("dcos")} report`);
  });

  it("refuses cleanup and leave", async () => {
    for (const command of ["cleanup --force", "leave --force"]) {
      const { code, stderr } = await machine.run(["sh", "-c", `${traced("dcos")} ${command}`]);
      expect(code).to.not.equal(0);
      expect(stderr).to.include("dcos-net migrate undo");
    }
  });

  it("reports a failed refresh until its record is removed", async () => {
    await machine.write(REFRESH_FAILURE_FILE, JSON.stringify({ cause: "bad MTU", remedy: "fix it" }));
    await waitForStatus("failed: bad MTU");
    expect((await machine.run([DCOS_NET, "status"])).stdout).to.include("fix it; then run");
    await machine.script(
      `rm ${REFRESH_FAILURE_FILE}; while ${DCOS_NET} status | grep -q 'bad MTU'; do sleep 0.2; done`,
    );
  });

  it("reports an isolated overlay", async () => {
    await writeNodes({ ...OVERLAY, isolated: true });
    await waitForStatus("cannot isolate overlay dcos");
    expect((await machine.run([DCOS_NET, "status"])).code).to.equal(1);
  });

  it("has neither loaded libnftables nor sent an nf_tables message, unlike an agent in another mode", async () => {
    await stopAgent();
    await configure({ migration_mode: "dcos" });
    await startAgent("dcos");
    await waitForStatus("^virtual IPs");
    await stopAgent();
    const trace = await machine.read("/run/dcos.trace");
    expect(trace).to.include("RTM_NEWLINK");
    expect(trace?.split("\n").filter((line) => LIBRARY.test(line) || MESSAGE.test(line))).to.deep.equal([]);
    await configure({ l4lb: "off", cni_server: "off" });
    await startAgent("other");
    await machine.script(`for pattern in '${LIBRARY.source}' '${MESSAGE.source}'
      do until grep -Eq "$pattern" /run/other.trace; do sleep 0.2; done; done`);
  });

  it("is healthy without a tunnel if DC/OS has no overlay", async () => {
    await stopAgent();
    await machine.script(`ip link delete vtep1024; umask 077; head -c 32 /dev/zero | base64 >/run/secret`);
    const cluster = { role: "master", cluster_secret_file: "/run/secret", advertise_address: "10.0.0.1" };
    await configure({ ...cluster, state_dir: "/run/master", migration_mode: "dcos", dcos_overlay: "off", l4lb: "off" });
    await machine.script(`${DCOS_NET} agent >/run/master.log 2>&1 &`);
    await waitForStatus("^healthy");
    expect(await machine.script(`${DCOS_NET} status --verbose`)).to.include("overlays none");
    expect(await machine.script("ip link show type vxlan")).to.equal("");
  });
});
