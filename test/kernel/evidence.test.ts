import { existsSync } from "node:fs";
import { expect } from "chai";
import type { Config } from "../../agent/config/config.ts";
import type { CaptureCoordinator } from "../../diagnosis/evidence/agent/coordinator.ts";
import { inspectNat } from "../../diagnosis/evidence/agent/nat-state.ts";
import type { Scene } from "../../diagnosis/evidence/agent/scene.ts";
import { listTraceTables } from "../../diagnosis/evidence/agent/tables.ts";
import { explain } from "../../diagnosis/evidence/explain.ts";
import type { CaptureResult, NodeCapture } from "../../diagnosis/evidence/model.ts";
import { KERNEL_BTF } from "../../kernel/bpf/btf.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { ClientSocket } from "../../kernel/sockets/client.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { parseIp } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import { chain, FILTER_FAULTS, type Probe } from "../support/diagnosis/evidence-faults.ts";
import {
  addEvidenceHosts,
  CLIENT,
  type Place,
  startCaptures,
  VIP,
  WEB,
} from "../support/diagnosis/evidence-network.ts";
import { PATH_FAULTS } from "../support/diagnosis/evidence-path-faults.ts";
import { buildRuleRemoval } from "../support/diagnosis/rule-removal.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { REPLY_MS, until } from "../support/wait.ts";

describe("kernel evidence", () => {
  let network: NamespaceLab;
  let coordinator: CaptureCoordinator;

  const openSocket = (to: string, protocol: "tcp" | "udp" = "tcp", place: Place = "client") =>
    network.get(place).kernel.enter(() => ClientSocket.open(protocol, parseIp(to).family));

  async function connect(to: string, limitMs = REPLY_MS, place?: Place): Promise<string> {
    const socket = openSocket(to, "tcp", place);
    return socket.connect(parseIp(to), 80, limitMs).finally(() => socket.close());
  }

  async function capture({
    to = WEB[4],
    port = 80,
    protocol = "tcp",
    servers,
    from,
    late,
  }: Probe = {}): Promise<CaptureResult> {
    const socket = openSocket(to, protocol, from?.[0]);
    try {
      const flow = {
        protocol,
        source: from?.[1] ?? CLIENT[parseIp(to).family],
        sourcePort: socket.port,
        destination: to,
      };
      const started = await coordinator.start({
        flow,
        servers,
        peers: ["n2"],
        clientNode: from?.[0] === "outside" ? "n2" : "n1",
        durationMs: 30_000,
      });
      if (late !== undefined) network.run(...late);
      await socket.connect(parseIp(to), port, 20);
      if (protocol === "udp") socket.send(Uint8Array.of(1));
      return await coordinator.finish(started);
    } finally {
      socket.close();
    }
  }

  const listTables = () =>
    (["n1", "n2", "client", "web"] as const).map((place) => network.run(place, "nft list tables")).join("");
  const failureOf = (promise: Promise<unknown>) => promise.then(() => "no error", messageOf);
  const IDLE_FLOW = { protocol: "tcp", source: CLIENT[4], sourcePort: 9 } as const;

  before(needsRoot);
  beforeEach(async () => {
    network = new NamespaceLab();
    addEvidenceHosts(network);
    ({ coordinator } = startCaptures(network));
    // Bridge ports start to forward asynchronously.
    await until(async () => (await connect(WEB[4], 50)) === "connected", "the network to carry traffic");
  });
  afterEach(() => network?.close());

  for (const fault of [...FILTER_FAULTS, ...PATH_FAULTS]) {
    it(`names ${fault.name}`, async function () {
      if (fault.needs === "drop reasons" && !existsSync(KERNEL_BTF)) skipBecause(this, "the kernel has no BTF");
      if (fault.needs === "br_netfilter" && !existsSync("/proc/sys/net/bridge"))
        skipBecause(this, "br_netfilter is not loaded");
      for (const [place, script] of Object.entries(fault.scripts)) network.run(place as Place, script);
      const { explanation, evidence } = await capture(fault);
      expect(explanation, explanation.cause).to.include(fault.expected);
      expect(explanation.cause, explanation.cause).to.match(fault.cause);
      expect(explanation.command !== undefined, "has a command").to.equal(fault.isFixed === true);
      if (explanation.command !== undefined) expect(explanation.remedy).to.include(`\`${explanation.command}\``);
      // Without a command, removing the named rule shows that it is the cause.
      const fix = explanation.command ?? buildRuleRemoval({ explanation, evidence });
      if (fix === undefined) return;
      network.run(explanation.node as Place, fix);
      const works = async () => (await connect(fault.to ?? WEB[4], 200, fault.from?.[0])) === "connected";
      await until(works, `the connection to work after ${fix}`);
    });
  }

  for (const [name, script] of [
    ["a final nftables rule", chain("inet", "forward", "tcp dport 81 drop; reject")],
    ["an iptables policy", "iptables-nft -P FORWARD DROP; iptables-nft -A FORWARD -p tcp --dport 81 -j DROP"],
    ["a final iptables rule", "iptables-nft -A FORWARD -p tcp --dport 81 -j DROP; iptables-nft -A FORWARD -j REJECT"],
    [
      "an iptables-legacy policy",
      "iptables-legacy -P FORWARD DROP; iptables-legacy -A FORWARD -p tcp --dport 81 -j DROP",
    ],
  ] as const) {
    it(`keeps blocked ports and outside clients blocked after the exception from ${name}`, async () => {
      network.run("n2", script);
      network.run("n2", (await capture()).explanation.command ?? "false");
      expect((await capture()).explanation.kind).to.equal("answered");
      expect((await capture({ port: 81 })).explanation.cause).to.match(/ on node n2 drops the request/);
      network.run("n1", "ip route replace 9.0.2.0/24 via 10.0.0.2");
      const { explanation } = await capture({ from: ["n1", "10.0.0.1"] });
      expect(explanation.cause).to.match(/ on node n2 (?:drops|rejects) the request/);
      expect(explanation.command).to.equal(undefined);
    });
  }

  it("does not take a later attempt's tunnel packet for the last point", async () => {
    network.run("n2", `ip neigh del ${WEB[4]} dev m-dcos`);
    network.run("web", "ip link set eth0 arp off");
    const flow = { protocol: "tcp", source: CLIENT[4], destination: WEB[4], destinationPort: 80 };
    const started = await coordinator.start({ flow, peers: ["n2"] });
    for (let attempt = 0; attempt < 3; attempt++) await connect(WEB[4], 20);
    const { explanation } = await coordinator.finish(started);
    expect(explanation, explanation.cause).to.include({ reason: "arp-off", container: WEB[4] });
  });

  it("follows healthy flows to the reply, and leaves no table", async () => {
    const before = listTables();
    for (const to of [WEB[4], WEB[6], VIP]) {
      const { explanation } = await capture({ to });
      expect(explanation, explanation.cause).to.include({ kind: "answered", node: "n1", direction: "reply" });
    }
    expect(listTables()).to.equal(before);
  });

  it("reports a foreign DNAT rule whose target answers only if it bypasses the known servers", async () => {
    network.run("n1", "ip route add 10.0.0.9 via 44.128.0.2");
    network.run("n2", `iptables-nft -t nat -A PREROUTING -p tcp -d 10.0.0.9 -j DNAT --to ${WEB[4]}`);
    const kinds = [];
    for (const servers of [["9.0.2.7"], [WEB[4]], ["10.0.0.9"], []])
      kinds.push((await capture({ to: "10.0.0.9", servers })).explanation.kind);
    expect(kinds).to.deep.equal(["diverted", "answered", "answered", "answered"]);
  });

  it("does not blame an accepting rule for a translation by iptables-legacy", async () => {
    network.run(
      "n2",
      `iptables-nft -t raw -A PREROUTING -p tcp -j ACCEPT
      iptables-legacy -t nat -A PREROUTING -p tcp -j DNAT --to 9.0.2.99`,
    );
    const { explanation } = await capture({ servers: [WEB[4]] });
    expect(explanation.rule).to.equal(undefined);
    expect(explanation.cause).to.match(
      /^table nat of iptables-legacy on node n2 redirects .* to 9.0.2.99:80, which no/,
    );
  });

  it("traces rules without the permission to load eBPF programs", () => {
    const script = `
      const { CaptureSessions } = require("${import.meta.dir}/../../diagnosis/evidence/agent/sessions.ts");
      const sessions = new CaptureSessions({
        kernel: require("${import.meta.dir}/../../kernel/linux.ts").openLinux(),
        files: require("${import.meta.dir}/../../kernel/system/file.ts").linuxFiles,
        clock: require("${import.meta.dir}/../../lib/clock.ts").systemClock,
      });
      const id = await sessions.start({ flow: ${JSON.stringify(IDLE_FLOW)}, servers: [], durationMs: 30000 }, "n1");
      console.log(JSON.stringify(sessions.finish(id, "n1")));`;
    const command = `setpriv --bounding-set -bpf,-perfmon,-sys_admin ${process.execPath} -e '${script}'`;
    const { limits, namespaces } = JSON.parse(network.run("outside", command)) as NodeCapture;
    expect(limits).to.have.length(1);
    expect(limits[0]).to.match(/^no drop reasons: /);
    expect(namespaces[0]?.isTraced).to.equal(true);
  });

  it("lists a table that a killed agent left on a kernel without owned tables", async () => {
    network.run("n1", "nft add table inet dcos_trace_2; nft add table bridge dcos_trace_2");
    const resources = listTraceTables({
      config: { migration_mode: "none" } as Config,
      kernel: network.get("n1").kernel,
    });
    expect(resources.map(({ what }) => what)).to.deep.equal(["table inet dcos_trace_2", "table bridge dcos_trace_2"]);
    for (const { remove } of resources) await remove();
    expect(listTables()).not.to.include("dcos_trace");
  });

  it("follows an ICMP echo by its identifier", async () => {
    network.run("n2", chain("inet", "forward", "icmp type echo-reply drop"));
    const flow = { protocol: "icmp", destination: WEB[4], sourcePort: 777 };
    const started = await coordinator.start({ flow, peers: ["n2"] });
    network.run("client", `ping -e 777 -c 1 -W 0.05 ${WEB[4]} || true`);
    expect((await coordinator.finish(started)).explanation.cause).to.match(/echo-reply drop.* the reply from 9.0.2.2$/);
  });

  for (const [name, oldRule, effect] of [
    ["leads to a container that is gone", "dnat to 9.0.2.99", "sends the request to 10.0.0.2:53 to 9.0.2.99:53"],
    ["is older than the host port", "accept", "keeps the request to 10.0.0.2:53 from the current NAT rules"],
  ]) {
    it(`names a conntrack entry that ${name}`, async function () {
      if (!existsSync(KERNEL_BTF)) skipBecause(this, "the kernel has no BTF");
      const setRule = (rule?: string) =>
        network.run(
          "n2",
          `nft 'table ip dcos_ports { chain c { type nat hook prerouting priority 0; }; }; flush table ip dcos_ports
          add rule ip dcos_ports c ct state new udp dport 53 ${rule}'`,
        );
      const socket = openSocket("10.0.0.2", "udp", "n1");
      const flow = { protocol: "udp", source: "10.0.0.1", destination: "10.0.0.2", destinationPort: 53 };
      const send = async () => {
        const started = await coordinator.start({ flow, peers: ["n2"], servers: [WEB[4]] });
        socket.send(Uint8Array.of(1));
        return (await coordinator.finish(started)).explanation;
      };
      // An ICMP error would make the next send call fail.
      network.run("n1", chain("inet", "input", "ip protocol icmp drop"));
      try {
        await socket.connect(parseIp("10.0.0.2"), 53, 20);
        setRule(oldRule);
        expect((await send()).reason).not.to.equal("stale-conntrack");
        setRule(`dnat to ${WEB[4]}`);
        const { cause, command = "false" } = await send();
        expect(cause).to.include(`an old connection tracking entry on node n2 ${effect}`);
        network.run("n2", command);
        expect((await send()).container).to.equal(WEB[4]);
        expect((await send()).reason).not.to.equal("stale-conntrack");
      } finally {
        socket.close();
      }
    });
  }

  it("names a full connection tracking table", () => {
    // The limit applies to the whole machine, so the test cannot lower it.
    const packet = {
      direction: "request",
      isTunnel: false,
      source: CLIENT[4],
      destination: VIP,
      sourcePort: 9,
      destinationPort: 80,
    } as const;
    const events = [
      { type: "seen", packet, traceId: 1, family: "inet", hook: "prerouting", position: "start" },
    ] as const;
    const inspect = (count: number) => {
      const sysctl = (path: string) => String(path.endsWith("max") ? 1000 : count);
      const site = { kernel: { sysctl } as unknown as Kernel, events, isTraced: true, watchesNat: false };
      const found = inspectNat({ flow: IDLE_FLOW } as Scene, site).map(([, event]) => event);
      const namespaces = [{ isTraced: true, isTruncated: false, events: [...events, ...found] }];
      return explain({ flow: IDLE_FLOW, nodes: [{ node: "n1", limits: [], namespaces }] }).command;
    };
    expect([inspect(500), inspect(1000)]).to.deep.equal([undefined, "sysctl -w net.netfilter.nf_conntrack_max=2000"]);
  });

  it("names a container's MTU", async () => {
    network.run("web", "ip link set eth0 mtu 1300");
    const ping = async () => {
      const started = await coordinator.start({
        flow: { protocol: "icmp", source: CLIENT[4], destination: WEB[4], sourcePort: 7 },
        peers: ["n2"],
      });
      network.run("client", `ping -e 7 -c 1 -s 1350 -W 0.05 ${WEB[4]} || true`);
      return (await coordinator.finish(started)).explanation;
    };
    const { reason, command = "false" } = await ping();
    expect(reason).to.equal("small-mtu");
    network.run("n2", command);
    const { kind, cause } = await ping();
    expect(kind, cause).to.equal("answered");
  });

  it("blames no other program's NAT, mark or policy route for a healthy flow or a closed port", async () => {
    network.run("n1", "iptables-nft -t nat -A POSTROUTING -s 9.0.1.0/24 ! -o m-dcos -j MASQUERADE");
    network.run(
      "n2",
      `iptables-nft -t nat -A PREROUTING -d 10.0.0.2 -p tcp -j DNAT --to ${WEB[4]}
      iptables-nft -t mangle -A PREROUTING -p tcp -j MARK --set-mark 4
      iptables-nft -t raw -A PREROUTING -p udp --dport 64000 -j NOTRACK
      iptables-nft -t mangle -A FORWARD -p tcp --syn -j TCPMSS --clamp-mss-to-pmtu
      ip rule add pref 50 lookup 7; ip rule add pref 51 fwmark 8 unreachable; ip route add blackhole 9.0.0.0/16`,
    );
    for (const to of ["10.0.0.2", WEB[4], VIP])
      for (const servers of [[], [WEB[4]]]) {
        expect((await capture({ to, servers })).explanation.kind).to.equal("answered");
        const { explanation } = await capture({ to, servers, port: 81 });
        expect([explanation.rule, explanation.command], explanation.cause).to.deep.equal([undefined, undefined]);
      }
  });

  it("names a full accept queue", async () => {
    const script = `socket S,2,1,0; bind S,pack("Snx12",2,82); listen S,0; $|=1; print "ready"; sleep`;
    const server = network.get("web").kernel.enter(() => Bun.spawn(["perl", "-e", script]));
    try {
      await server.stdout.getReader().read();
      expect((await capture({ port: 82 })).explanation.kind).to.equal("answered");
      expect((await capture({ port: 82 })).explanation).to.include({ reason: "accept-queue-full", container: WEB[4] });
    } finally {
      server.kill();
    }
  });

  it("names a bridge port without hairpin mode", async function () {
    if (!existsSync("/proc/sys/net/bridge")) skipBecause(this, "br_netfilter is not loaded");
    const server = network
      .get("client")
      .kernel.enter(() => Bun.listen({ hostname: "0.0.0.0", port: 80, socket: { data() {}, error() {} } }));
    try {
      network.run(
        "n1",
        `sysctl -w net.bridge.bridge-nf-call-iptables=1
        nft insert rule ip dcos_l4lb pre ip daddr ${VIP} dnat to ${CLIENT[4]}`,
      );
      const { explanation } = await capture({ to: VIP });
      expect(explanation, explanation.cause).to.include({ reason: "hairpin-off", node: "n1" });
      network.run("n1", explanation.command ?? "false");
      expect((await capture({ to: VIP })).explanation.kind).to.equal("answered");
    } finally {
      server.stop(true);
    }
  });

  it("ignores another client that uses the same port, and another tracer's packets", async () => {
    network.run("n1", chain("inet", "prerouting", "meta nftrace set 1; tcp dport 81 drop"));
    const socket = openSocket(WEB[4]);
    const flow = { protocol: "tcp", source: "9.0.1.3", sourcePort: socket.port };
    const captures = [await coordinator.start({ flow }), await coordinator.start({ flow: IDLE_FLOW })];
    await socket.connect(parseIp(WEB[4]), 81, 20).finally(() => socket.close());
    for (const started of captures) expect((await coordinator.finish(started)).explanation.kind).to.equal("unseen");
  });

  it("selects the failing attempt of a client whose port is unknown", async () => {
    network.run("n2", chain("inet", "forward", "policy accept"));
    network.run("n1", chain("inet", "forward", "tcp dport 81 drop"));
    for (const [to, family] of [
      [VIP, 4],
      [WEB[6], 6],
    ] as const) {
      const flow = { protocol: "tcp", source: CLIENT[family], destination: to, destinationPort: 80 };
      const started = await coordinator.start({ flow, peers: ["n2"] });
      const sockets = [80, 81, 80, 80].map((port) => ({ port, socket: openSocket(to) }));
      const failing = sockets[2]?.socket.port;
      network.run("n2", `nft add rule inet other c tcp sport ${failing} drop`);
      for (const { port, socket } of sockets) await socket.connect(parseIp(to), port, 20).finally(() => socket.close());
      const { evidence, explanation } = await coordinator.finish(started);
      expect(evidence.flow.sourcePort).to.equal(failing);
      expect(explanation.cause).to.include(
        `rule \`tcp sport ${failing} drop\` of chain c (table inet other) on node n2`,
      );
    }
  });

  it("marks the capture of a busy flow as incomplete", async () => {
    const socket = openSocket(WEB[4], "udp");
    const started = await coordinator.start({ flow: { protocol: "udp", source: CLIENT[4], sourcePort: socket.port } });
    await socket.connect(parseIp(WEB[4]), 80, 20);
    for (let count = 0; count < 5000; count++) socket.send(Uint8Array.of(1));
    socket.close();
    const { evidence, explanation } = await coordinator.finish(started);
    expect(explanation.notes).to.include("node n1: the capture is incomplete");
    expect(JSON.stringify(evidence).length).to.be.below(500_000);
  });

  it("finds rules and reports the limit on a kernel without drop reasons", async () => {
    ({ coordinator } = startCaptures(network, { files: { ...linuxFiles, read: () => undefined } }));
    const refused = (await capture({ port: 81 })).explanation;
    expect(refused).to.include({ kind: "last-seen", container: WEB[4] });
    expect(refused.cause).to.include("is a TCP reset");
    expect(refused.notes[0]).to.match(/^node n1: no drop reasons: the kernel has no type information/);
    network.run("n2", "iptables-legacy -t raw -A PREROUTING -p tcp -j DROP");
    expect((await capture()).explanation.cause).to.match(/^chain PREROUTING of iptables-legacy table raw/);
  });

  it("reports a peer without the method, and claims nothing about it", async () => {
    const agents = startCaptures(network);
    ({ coordinator } = agents);
    agents.n2.stopServing();
    network.run("n2", "ip6tables-nft -P FORWARD DROP");
    const { evidence, explanation } = await capture({ to: WEB[6] });
    expect(evidence.nodes[1]?.gap?.state).to.equal("failed");
    expect(explanation.cause).to.match(/last seen on node n1, leaving through eth0$/);
  });

  it("limits concurrent captures, ends them at the time limit, and binds them to their caller", async () => {
    const clock = fakeClock();
    const { sessions } = startCaptures(network, { clock }).n2;
    const before = listTables();
    const start = () => sessions.start({ flow: IDLE_FLOW, servers: [WEB[4]], durationMs: 1000 }, "n1");
    const [first = "", second = ""] = await Promise.all([1, 2, 3, 4].map(start));
    expect(await failureOf(start())).to.include("too many captures");
    expect(() => sessions.finish(first, "n3")).to.throw("unknown");
    await clock.advance(1000);
    expect(listTables()).to.equal(before);
    expect(sessions.finish(first, "n1").limits.at(-1)).to.include("time limit");
    await clock.advance(30_000);
    expect(() => sessions.finish(second, "n1")).to.throw("expired");
  });

  it("rejects invalid requests before it changes anything", async () => {
    const cases: [object, string][] = [
      [{ flow: { protocol: "tcp", sourcePort: 9 } }, "needs a source or a destination"],
      [{ flow: { ...IDLE_FLOW, destination: WEB[6] } }, "one address family"],
      [{ flow: { ...IDLE_FLOW, source: "client" } }, "flow.source: is not an IP address"],
      [{ flow: { ...IDLE_FLOW, sourcePort: 0 } }, "flow.sourcePort"],
      [{ flow: { protocol: "udp", source: CLIENT[4] } }, "needs a sourcePort"],
      [{ flow: IDLE_FLOW, durationMs: 30_001 }, "durationMs"],
      [{ flow: IDLE_FLOW, peer: "n2" }, "did you mean peers?"],
      [{ flow: IDLE_FLOW, peers: ["n2", "n3"] }, 'node "n3" is unknown'],
    ];
    for (const [request, message] of cases) expect(await failureOf(coordinator.start(request))).to.include(message);
    expect(listTables()).not.to.include("dcos_trace");
  });
});
