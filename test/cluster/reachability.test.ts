import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { DenialsBody } from "../../policy/api/policy-audit.ts";
import { startPeer } from "../support/l4lb/vip-peers.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { dropOnUnderlay, LAYERS, listActiveBackends, SHOP_VIP, startShop } from "../support/lab/failover.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { expectDirect, setDirectRouting } from "../support/overlay/direct/direct-cluster.ts";
import { expectPeers } from "../support/overlay/encryption/peer-states.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VXLAN = "udp dport 64000";
const WIREGUARD = "udp dport 64001";
const GOSSIP = "meta l4proto { tcp, udp } th dport 62501";
const HOST_VIP = "11.9.0.2:80";
const HOST_PORT = 8080;
const HOSTS = ["10.77.0.1", "10.77.0.2"];
/** Longer than the probes take to reach a verdict. */
const HOLD_MS = 3000;

describeLab("the tasks of another host", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let local = "";
  let remote = "";

  before(async () => {
    await lab.up("--nodes", "2", "--l7");
    [local, remote] = await Promise.all([startShop(lab, 1), startShop(lab, 2)]);
    for (const [index, address] of HOSTS.entries()) {
      const peer = await startPeer(lab.host(index + 1));
      lab.onClose(() => peer.stop());
      await peer.serve({ protocol: "tcp", address, port: HOST_PORT });
      lab.setTask(index + 1, "native", { ports: [{ host: HOST_PORT, vips: [HOST_VIP] }] });
    }
  });
  beforeEach(() => retry(expectBoth));

  async function expectUsed(shops: readonly string[], hosts: readonly string[]): Promise<void> {
    const sorted = shops.toSorted();
    const [dns, l4, l7] = await Promise.all(Object.values(LAYERS).map((list) => list(lab)));
    const native = listActiveBackends(lab, HOST_VIP);
    expect({ dns, l4, l7, native }).to.deep.equal({ dns: sorted, l4: sorted, l7: sorted, native: hosts });
  }
  const expectBoth = () => expectUsed([local, remote], HOSTS);
  const expectLocal = () => expectUsed([local], HOSTS.slice(0, 1));

  /** Returns the gossip status and the host state of host 2, as host 1 reports them. */
  async function readState(): Promise<string> {
    const node = (await lab.api<NodeEntry[]>(1, "/v1/nodes")).find(({ hostname }) => hostname === "n2");
    return `${node?.status} ${node?.host ?? ""}`.trim();
  }
  const awaitState = (state: string) => retry(async () => expect(await readState()).to.equal(state));

  /** Fails if `check` fails at any time until host 2 has been in the state for a while. */
  async function hold(state: string, check = expectBoth): Promise<void> {
    let until = Number.POSITIVE_INFINITY;
    const reached = awaitState(state).finally(() => {
      until = performance.now() + HOLD_MS;
    });
    const watched = (async () => {
      for (; performance.now() < until; await Bun.sleep(100)) await check();
    })();
    await Promise.all([reached, watched]);
  }

  async function endAgent(signal: "SIGKILL" | "SIGTERM" = "SIGKILL"): Promise<void> {
    await lab.signal(2, signal);
    lab.defer(() => lab.start(2).then(() => lab.agree()));
  }

  async function expectServingWithoutAgent(signal?: "SIGTERM"): Promise<void> {
    await endAgent(signal);
    await hold("unreachable serving");
  }

  async function drop(...matches: readonly string[]): Promise<void> {
    await dropOnUnderlay(lab, ...matches);
    lab.defer(() => dropOnUnderlay(lab));
  }

  it("are avoided while the tunnel is broken, are used without their agent, and leave with their host", async () => {
    await drop(`oifname n2 ${VXLAN}`);
    await retry(() => expectUsed([local], HOSTS));
    await awaitState("alive host-only");
    await endAgent();
    await drop();
    await awaitState("unreachable serving");
    await retry(expectBoth);
    await drop("iifname n2");
    await retry(expectLocal);
    await awaitState("unreachable silent");
  });

  restAtFullLevel();

  it("are described by `status`, `node ls`, `task ls` and `trace`", async () => {
    const expectOutput = (line: string, pattern: RegExp) =>
      retry(async () => expect((await lab.tryRun(1, line)).stdout).to.match(pattern));
    await drop(`iifname n2 ${VXLAN}`);
    await expectOutput("node ls", /alive \d+ \w+, no tunnel/);
    await expectOutput("status", /tunnel to n2/);
    await expectOutput("task ls --all", new RegExp(`running, unreachable .* ${remote}`));
    await expectOutput(`trace ${remote}`, /on n2, running, but unreachable/);
    expect(await lab.run(1, "task ls")).not.to.include(remote);
    await drop();
    await retry(expectBoth);
    await expectServingWithoutAgent("SIGTERM");
    await expectOutput("node ls", /unreachable \d+ \w+, host serving/);
    await expectOutput("status", /the host is up, but its agent is not running.*its \d tasks stay in service/);
    await lab.run(1, `trace vip ${SHOP_VIP}`);
    await drop("iifname n2");
    await expectOutput("node ls", /unreachable \d+ \w+, host down/);
    await expectOutput("status", /the host does not respond.*prefer other backends to its \d tasks/);
  });

  it("stay in use while their agent is frozen, and while gossip is blocked", async () => {
    await lab.signal(2, "SIGSTOP");
    await hold("unreachable serving").finally(() => lab.signal(2, "SIGCONT"));
    await hold("alive");
    await drop(GOSSIP);
    await hold("unreachable serving");
    await drop();
    await hold("alive");
  });

  it("keep their state while the local agent freezes or restarts", async () => {
    await expectServingWithoutAgent();
    await lab.signal(1, "SIGSTOP");
    await Bun.sleep(HOLD_MS);
    await lab.signal(1, "SIGCONT");
    await hold("unreachable serving");
    await lab.restart(1);
    await hold("unreachable serving");
    await drop("iifname n2");
    await retry(expectLocal);
    await lab.restart(1);
    await hold("unreachable silent", expectLocal);
    await drop();
    await retry(expectBoth);
  });

  it("are avoided after a one-way failure of the underlay", async () => {
    await drop("oifname n2 ip protocol { icmp, udp }", "oifname n2 tcp flags syn");
    await retry(expectLocal);
  });

  it("are judged by TCP probes if their host drops pings", async () => {
    await lab.onHost(2, "sysctl", "-w", "net.ipv4.icmp_echo_ignore_all=1");
    lab.defer(() => lab.onHost(2, "sysctl", "-w", "net.ipv4.icmp_echo_ignore_all=0"));
    await hold("alive");
    await drop(VXLAN);
    await retry(() => expectUsed([local], HOSTS));
    await drop();
    await retry(expectBoth);
    await expectServingWithoutAgent();
    await drop("iifname n2");
    await retry(expectLocal);
  });

  it("are avoided if they exit while their agent is absent", async () => {
    const doomed = await startShop(lab, 2, "doomed");
    await retry(() => expectUsed([local, remote, doomed], HOSTS));
    await endAgent();
    await lab.labs.ok("lab", "stop", "--name", "doomed");
    await retry(expectBoth);
    await hold("unreachable serving");
  });

  it("get no probes that a policy would record", async () => {
    await enforcePolicies(lab, [{ name: "closed", tasks: { name: "shop" }, ingress: [] }]);
    lab.defer(() => enforcePolicies(lab, []));
    await lab.signal(2, "SIGKILL");
    await hold("unreachable serving");
    await lab.start(2);
    await lab.agree();
    const listDenials = async () => (await lab.api<DenialsBody>(1, "/v1/policy/denials")).denials;
    // A denial on another port proves that host 2 has reported its records.
    await lab.labs.exec({ node: "1" }, "curl", "-m", String(REPLY_SECONDS), `http://${remote}:81/`);
    await retry(async () => expect((await listDenials()).map(({ port }) => port)).to.deep.equal([81]));
  });

  it("stay in use when their direct route falls back to the tunnel", async () => {
    for (const host of lab.hosts) await setDirectRouting(lab, host, "on");
    lab.defer(() => Promise.all(lab.hosts.map((host) => setDirectRouting(lab, host, "off"))));
    await expectDirect(lab, 1, 2);
    await expectServingWithoutAgent();
    await retry(() => lab.inContainer("shop1", "dcos-net", "lab", "fetch", `http://${remote}/`));
    await drop("iifname n2");
    await retry(expectLocal);
  });

  it("follow the fallback to VXLAN if encryption is preferred", async () => {
    await retry(() => lab.run(1, "encryption set preferred"));
    await expectPeers(lab, 1, { n2: "encrypted" });
    await drop(VXLAN);
    await hold("alive");
    await drop(WIREGUARD);
    await expectPeers(lab, 1, { n2: "plaintext" });
    await retry(expectBoth);
  });

  it("depend on WireGuard, and not on their agent, if encryption is required", async () => {
    await retry(() => lab.run(1, "encryption set required"));
    await retry(expectBoth);
    await drop(WIREGUARD);
    await retry(expectLocal);
    await drop();
    await retry(expectBoth);
    await expectServingWithoutAgent();
    await drop("iifname n2");
    await retry(expectLocal);
  });

  it("do not come back after a reboot without the agent", async () => {
    await retry(() => lab.run(1, "encryption set off"));
    await retry(expectBoth);
    // The host must receive no probes, because it would repeat its answers after the simulated reboot.
    await drop("iifname n2", "oifname n2");
    await lab.signal(2, "SIGKILL");
    await retry(expectLocal);
    await awaitState("unreachable silent");
    const reject = `tcp dport ${HOST_PORT} reject with tcp reset`;
    const closePort = `table ip closed { chain in { type filter hook input priority 0; ${reject}; }; }`;
    await lab.shell(2, `ip link del vtep1024; ip link del dcos-wg || true; nft '${closePort}'`);
    await drop();
    await hold("unreachable host-only", expectLocal);
    await lab.shell(2, "nft delete table ip closed");
    await lab.start(2);
    await lab.agree();
  });

  it("lose no request while their node is removed by force", async () => {
    let isRemoved = false;
    const removal = lab.run(1, "node remove n2 --force").finally(() => {
      isRemoved = true;
    });
    const requests = (async () => {
      while (!isRemoved)
        await lab.onHost(
          1,
          "curl",
          "-sSf",
          "-m",
          String(REPLY_SECONDS),
          `http://${SHOP_VIP}/?[1-20]`,
          "-H",
          "Connection: close",
        );
    })();
    await Promise.all([removal, requests]);
    await retry(expectLocal);
  });
});
