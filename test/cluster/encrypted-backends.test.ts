import { writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "chai";
import { openBpfSandbox } from "../support/kernel/bpf-sandbox.ts";
import type { Peer } from "../support/l4lb/vip-peers.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import {
  capturePlaintext,
  type Endpoint,
  exchangeMarker,
  PROXY,
  SERVER_PORT,
  SERVICE_PORT,
  startHostBackend,
  startLabPeer,
  VIPS,
} from "../support/overlay/encryption/backends.ts";
import { expectFinding, expectPeers, readEncryption } from "../support/overlay/encryption/peer-states.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { PROBE_MS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

const POOL_PORTS = [10_081, 10_082, 10_083];
const POOL: readonly Endpoint[] = POOL_PORTS.map((port) => ["tcp", "127.0.0.1", port]);

/** Like `docker0`, but without masquerading. */
const addBridge = (netns: string) => `
  ip link add br0 type bridge; ip link set br0 up
  ip address add 172.31.0.1/24 dev br0; ip address add fd31::1/64 dev br0 nodad
  sysctl -qw net.ipv6.conf.all.forwarding=1
  ip link add port0 master br0 up type veth peer name eth0 netns ${netns}
  nsenter --net=${netns} sh -ec 'ip link set eth0 up
    ip address add 172.31.0.2/24 dev eth0; ip address add fd31::2/64 dev eth0 nodad
    ip route add default via 172.31.0.1; ip route add default via fd31::1'`;

describeLab("backends outside the overlays while encryption is required", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let host: Peer;
  let bridged: Peer;
  let bridge: ReturnType<typeof lab.createNamespace>;

  async function expectSecrecy(clients: readonly (readonly [Peer, readonly Endpoint[]])[]): Promise<void> {
    const count = await capturePlaintext(lab);
    for (const [at, [client, endpoints]] of clients.entries()) {
      for (const endpoint of endpoints) {
        await exchangeMarker(client, [endpoint]);
        expect(await count(), `client ${at} to ${endpoint.join(" ")}`).to.equal(0);
      }
    }
  }
  const expectAllSecret = () =>
    expectSecrecy([
      [host, [...VIPS, PROXY, ...POOL]],
      [bridged, VIPS],
    ]);

  // No overlay has IPv6, so the tunnel needs that family only for the backends.
  before(async () => {
    await lab.up("--nodes", "2", "--overlay", "dcos=9.1.0.0/16");
    await lab.restart(1, { l7: "on" });
    await lab.agree();
    await startHostBackend(lab);
    bridge = lab.createNamespace("bridged");
    await lab.shell(1, addBridge(bridge.path));
    [host, bridged] = [await startLabPeer(lab, lab.host(1)), await startLabPeer(lab, bridge.kernel)];
    const services = [
      { mesos: { taskName: "on-host" }, endpoint: { type: "AGENT_IP", port: SERVER_PORT } },
      { endpoint: { type: "ADDRESS", address: "10.77.0.2", port: SERVER_PORT } },
      { endpoint: { type: "ADDRESS", address: "fd77::2", port: SERVER_PORT } },
    ];
    const haproxy = {
      frontends: POOL_PORTS.map((bindPort, at) => ({
        bindPort,
        protocol: "TCP",
        linkBackend: { defaultBackend: `b${at}` },
      })),
      backends: services.map((service, at) => ({ name: `b${at}`, protocol: "TCP", services: [service] })),
    };
    writeFileSync(lab.path(1, "pool.json"), JSON.stringify({ apiVersion: "V2", name: "fixed", haproxy }));
    await lab.command(1, "pool", "create", lab.path(1, "pool.json"));
  });

  it("are visible in the capture while encryption is off", async () => {
    for (const endpoint of [...VIPS, PROXY, ...POOL]) {
      const count = await capturePlaintext(lab);
      await exchangeMarker(host, [endpoint]);
      expect(await count(), endpoint.join()).to.be.above(0);
    }
  });

  it("get their traffic through the tunnel", async () => {
    await lab.run(1, "encryption set required");
    await expectAllSecret();
  });

  it("get their health checks through the tunnel", async () => {
    const count = (link: string) => `add rule inet checks input iifname "${link}" tcp dport ${SERVER_PORT} counter`;
    const table = `add table inet checks; add chain inet checks input { type filter hook input priority 0; }`;
    await lab.onHost(2, "nft", [table, count("eth0"), count("dcos-wg")].join("; "));
    lab.defer(() => lab.onHost(2, "nft", "delete table inet checks"));
    const read = async () => [...(await lab.shell(2, "nft list table inet checks")).matchAll(/packets (\d+)/g)];
    await retry(async () => expect(Number((await read())[1]?.[1])).to.be.above(3 * POOL.length));
    expect((await read())[0]?.[1]).to.equal("0");
  });

  it("get no plaintext while the agent restarts, or without its rules and device", async () => {
    const count = await capturePlaintext(lab);
    const attempt = async (): Promise<void> => {
      for (const [protocol, address, port] of [...VIPS, PROXY, ...POOL]) {
        const connection = await host.open(protocol, { address, port, timeoutMs: PROBE_MS }).catch(() => undefined);
        await connection?.exchange("plaintext-payload-marker", PROBE_MS / 4).catch(() => "");
      }
    };
    await lab.signal(1, "SIGTERM");
    await lab.shell(1, "nft flush ruleset");
    await exchangeMarker(host, [PROXY, ...POOL]);
    await lab.shell(1, "ip link delete dcos-wg");
    await attempt();
    await Promise.all([lab.start(1), attempt()]);
    await exchangeMarker(host, [...VIPS, PROXY, ...POOL]);
    await lab.shell(1, "nft flush ruleset");
    await exchangeMarker(host, VIPS);
    expect(await count()).to.equal(0);
  });

  it("are refused with a finding if the tunnel cannot carry their address", async () => {
    await lab.shell(
      2,
      "ip link add routed type bridge; ip address add 172.30.0.1/24 dev routed; ip link set routed up",
    );
    lab.setTask(2, "routed", {
      addresses: ["172.30.0.2"],
      ports: [{ container: 80, vips: ["11.9.0.2:80"] }],
      labels: { HAPROXY_GROUP: "external", HAPROXY_0_PORT: String(SERVICE_PORT + 10) },
    });
    lab.defer(() => lab.setTask(2, "routed"));
    await expectFinding(lab, 1, "l7-refused", "encryption is required");
    await expectFinding(lab, 1, "vip-label", "172.30.0.2");
    expect(await lab.shell(1, "nft list table inet dcos_l4lb")).not.to.include("172.30.0.2");
  });

  it("get the traffic of the socket data plane through the tunnel", async () => {
    const sandbox = openBpfSandbox();
    const use = async (l4lb: string): Promise<void> => {
      await lab.restart(1, { l4lb, l4lb_cgroup: sandbox.cgroup, l4lb_bpf_dir: sandbox.pins });
      await retry(() => expect(lab.agentStatus(1).vips?.dataplane?.kind).to.equal(l4lb));
    };
    lab.onClose(() => sandbox.close());
    await use("socket");
    await retry(async () => expect(await lab.shell(1, "nft list tables")).not.to.include("dcos_l4lb"));
    const clients = [lab.host(1), bridge.kernel].map((kernel) => startLabPeer(lab, kernel, sandbox.cgroup));
    await expectSecrecy((await Promise.all(clients)).map((client) => [client, VIPS]));
    await use("nftables");
  });

  it("need no support from their own node", async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    const path = dirname(await releasedExecutable(PREVIOUS_RELEASE));
    await lab.signal(2, "SIGTERM");
    await lab.start(2, `PATH=${path}:${process.env["PATH"]}`);
    await retry(async () => expect((await readEncryption(lab, 1)).unencrypted?.outdatedNodes).to.deep.equal(["n2"]));
    await expectPeers(lab, 1, { n2: "encrypted" });
    // That release gives the tunnel IPv6 only if an overlay has it.
    const v4 = VIPS.filter(([, address]) => !address.includes(":"));
    await expectSecrecy([
      [host, [...v4, PROXY, ...POOL.slice(0, 2)]],
      [bridged, v4],
    ]);
    await lab.restart(2);
  });

  it("keep working after encryption is turned off, which leaves no rule behind", async () => {
    await lab.run(1, "encryption set off");
    await retry(async () => expect(await lab.shell(1, "ip rule; ip -6 rule")).not.to.include("fwmark"));
    await exchangeMarker(host, [...VIPS, PROXY, ...POOL]);
  });
});
