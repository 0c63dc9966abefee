import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { parseSteps } from "../support/manual/manual.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

const [GENERATE, INIT = "", JOIN = "", RENEW = ""] = parseSteps("docs/operations/automation.md").map(
  ({ command }) => command,
);
const CONFIG = "/etc/dcos-net/config.json";
const KILL_AGENT =
  "pid=$(cat /run/dcos-net/agent.pid); kill -KILL $pid; while [ -e /proc/$pid/exe ]; do sleep 0.1; done";
const SNAPSHOT = "cat /etc/dcos-net/{config.json,secret} /run/dcos-net/agent.pid; dcos-net token ls --json";

restAtFullLevel();

describeLab("unattended installation", function () {
  // Each test continues with the hosts of the previous test.
  this.bail(true);
  let hosts: BareHosts;
  let a: BareHost;
  let b: BareHost;
  let token = "";

  before(async () => {
    hosts = await bareHosts();
    ({ a, b } = hosts);
    token = (await a.must(`cd /run; ${GENERATE}; cat token`)).trim();
    for (const host of [a, b]) {
      await host.machine.write("/run/dcos-net-token", `${token}\n`);
      await host.must(`rm -f /etc/resolv.conf /etc/hosts; echo nameserver ${a.address} >/etc/resolv.conf`);
    }
    await a.must(`set -e; ip address flush dev eth0
      ip link add br0 up type bridge; ip link set eth0 master br0; ip address add ${a.address}/24 dev br0
      ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0
      ip route add default via 192.168.7.1`);
  });
  after(() => hosts?.stop());

  const runJson = async (host: BareHost, command: string) => JSON.parse(await host.must(`${command} --json`));
  const expireToken = () => a.must(`${RENEW} --ttl 1s; sleep 1`);
  const expectTunnel = (address: string) =>
    retry(async () => {
      const nodes: NodeEntry[] = await runJson(b, "dcos-net node ls");
      const first = nodes.find(({ hostname }) => hostname === a.name);
      expect(first).to.include({ private_ip: address, status: "alive" });
      // The preset selects the tunnel's address range.
      await b.must(`ping -c 1 -W ${PROBE_SECONDS} ${first?.vtep?.[0]?.split("/")[0]}`);
    });

  it("rejects a weak token, and stops waiting at the deadline", async () => {
    expect(await a.refused(`DCOS_NET_TOKEN=dcosnet-${"deadbeef".repeat(4)} dcos-net init`)).to.contain("easy to guess");
    expect(await b.refused(`${JOIN} --wait ${PROBE_SECONDS}s`)).to.contain(
      `cannot join within ${PROBE_SECONDS} s: cannot resolve node-a`,
    );
    for (const host of [a, b]) await host.must("test ! -e /var/lib/dcos-net");
  });

  it("joins a bridged first host that starts later, reports a replaced plugin, and does not print the token", async () => {
    const joining = b.type(`${JOIN} &>/run/join.log`);
    await retry(() => b.must("grep 'waiting: cannot resolve' /run/join.log"));
    await b.must(`echo ${a.address} node-a >/etc/hosts`);
    await retry(() => b.must("grep 'waiting: cannot connect' /run/join.log"));
    await a.must(
      "rm -rf /opt/cni/bin; mkdir -p /opt/cni/bin; cd /opt/cni/bin; cp /bin/true loopback; cp loopback dcos-l4lb",
    );
    expect(await a.must(`${INIT} 2>&1`))
      .to.contain("replaced the host's own dcos-l4lb;")
      .and.not.contain(token);
    await a.must("cmp /bin/true /opt/cni/bin/loopback");
    expect((await joining).code, await b.must("cat /run/join.log")).to.equal(0);
    expect(JSON.parse(await b.must(`cat ${CONFIG}`)).join).to.equal(`node-a,${a.address}`);
  });

  it("changes nothing if the commands are repeated, before or after the token expires", async () => {
    expect(await runJson(b, JOIN)).to.include({ changed: false });
    await expireToken();
    for (const [host, command] of [
      [a, INIT],
      [b, JOIN],
    ] as const) {
      const before = await host.must(SNAPSHOT);
      expect(await runJson(host, command)).to.include({ changed: false });
      expect(await host.must(SNAPSHOT)).to.equal(before);
    }
  });

  it("rejects different options", async () => {
    expect(await a.refused("dcos-net init --ttl 2h --token $(dcos-net token generate)")).to.contain(
      "a different token",
    );
    expect(await a.refused(`${INIT} --uses 3`)).to.contain("no use limit");
    expect(await a.refused(`${INIT} --advertise-addr 172.17.0.1`)).to.contain(`its address is ${a.address}`);
    expect(await b.refused(JOIN.replace("node-a", "10.5.0.1"))).to.contain("is not a live node of that cluster");
  });

  it("starts a stopped agent while the first host is down", async () => {
    for (const host of [a, b]) await host.must(KILL_AGENT);
    expect(await runJson(b, JOIN)).to.include({ changed: true });
    expect(await runJson(a, INIT)).to.include({ changed: true });
    await expectTunnel(a.address);
  });

  it("resolves the first host while resolv.conf points to the stopped local DNS server", async () => {
    await a.must(`${RENEW}; dnsmasq --no-resolv --no-hosts --bind-interfaces --listen-address=${a.address} \
      --local=/#/ --host-record=node-a.example,${a.address}`);
    await b.must(`set -e; echo search example >>/etc/resolv.conf; dcos-net dns resolvconf --apply; ${KILL_AGENT}`);
    // The process group includes the supervisor, which would restart the DNS process.
    await b.must("kill -KILL -- -$(jq .supervised.supervisor.pid /run/dcos-net/dns-linger.json)");
    await b.must("mv /etc/hosts /run/hosts; ! getent hosts node-a");
    expect(await b.type(`${JOIN} --dry-run`)).to.include({ code: 0, stderr: "" });
    await b.must(`set -e; ${JOIN}; mv /run/hosts /etc/hosts; dcos-net dns resolvconf --restore`);
  });

  it("follows a DHCP change on the first host", async () => {
    for (const address of ["192.168.7.77", a.address]) {
      await a.must(
        `ip -4 address flush br0; ip address add ${address}/24 dev br0; ip route add default via 192.168.7.1`,
      );
      await expectTunnel(address);
    }
  });

  it("does not advertise a second link whose default route reaches no peer", async () => {
    await b.must(`set -e; ip link add wan up type veth peer name modem; ip link set modem up
      ip address add 10.6.0.2/24 dev wan; ip route add default via 10.6.0.1; ip -4 address flush eth0`);
    await retry(() => b.must("grep '10.6.0.2 does not reach' /run/dcos-net/status.json"));
    expect(await b.must("dcos-net node ls")).not.to.contain("10.6.0.2");
    await b.must(`ip address add ${b.address}/24 dev eth0; ip link delete wan`);
    await expectTunnel(a.address);
  });

  // A directory in the place of a file makes the command fail at the step that writes the file.
  for (const [path, hasSecret] of [
    ["/var/lib/dcos-net/membership.json.part", false],
    ["/etc/dcos-net/secret.part", false],
    [`${CONFIG}.part`, true],
    ["/opt/cni/bin/.dcos-net-program", true],
    ["/var/log/dcos-net/agent.log", true],
  ] as const) {
    it(`resumes both commands after a failure at ${path}`, async () => {
      for (const host of [b, a]) {
        await host.must("dcos-net leave --force");
        expect(await host.must("ls -A /etc/dcos-net")).to.equal("");
        await host.must(`rm -f ${path}; mkdir -p ${path}`);
      }
      await a.refused(`${INIT} --uses 1`);
      expect(await runJson(a, `rmdir ${path}; ${INIT} --uses 1`)).to.include({ changed: true });
      await b.refused(JOIN);
      expect((await runJson(a, "dcos-net token ls"))[0]).to.include({ left: 0 });
      if (hasSecret) await expireToken();
      expect(await runJson(b, `rmdir ${path}; ${JOIN}`)).to.include({ changed: true });
      await expectTunnel(a.address);
    });
  }

  it("detects a new cluster at the same address, with a valid or an expired token", async () => {
    await a.must(`dcos-net leave --force && ${INIT}`);
    expect(await b.refused(JOIN)).to.contain("has a different cluster secret");
    await expireToken();
    expect(await b.refused(JOIN)).to.contain("is not a live node of that cluster");
  });
});
