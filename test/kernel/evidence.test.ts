import { existsSync } from "node:fs";
import { expect } from "chai";
import type { CaptureCoordinator } from "../../agent/evidence/coordinator.ts";
import { listTraceTables } from "../../agent/evidence/tables.ts";
import type { CaptureResult, Explanation, NodeCapture } from "../../diagnosis/evidence/model.ts";
import { ClientSocket } from "../../kernel/client-socket.ts";
import { linuxFiles } from "../../kernel/file.ts";
import { KERNEL_BTF } from "../../kernel/trace/drop-trace.ts";
import { parseIp } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import { CLIENT, EvidenceNetwork, type Place, VIP, WEB } from "../support/evidence-network.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { REPLY_MS, until } from "../support/wait.ts";

interface Probe {
  readonly to?: string;
  readonly port?: number;
  readonly protocol?: "tcp" | "udp";
  readonly servers?: readonly string[];
}

interface Fault extends Probe {
  readonly name: string;
  readonly scripts: Partial<Record<Place, string>>;
  readonly expected: Partial<Explanation>;
  readonly cause: RegExp;
  /** True if the explanation has a command, after which the connection must work. */
  readonly isFixed?: boolean;
  readonly needs?: "drop reasons";
}

const chain = (family: string, hook: string, body: string): string =>
  `nft 'table ${family} other { chain c { type filter hook ${hook} priority 0; ${body}; }; }'`;
/** A classic BPF program that returns TC_ACT_SHOT. */
const SHOT = `bpf da bytecode '1,6 0 0 2'`;

const FAULTS: readonly Fault[] = [
  {
    name: "an iptables rule in raw PREROUTING, behind DNAT and SNAT",
    scripts: { n2: `iptables-nft -t raw -A PREROUTING -d ${WEB[4]} ! -i m-dcos -j DROP` },
    to: VIP,
    expected: { kind: "rule", node: "n2", direction: "request" },
    cause:
      /^rule `.*9\.0\.2\.2.* drop` of chain PREROUTING \(table ip raw\) on node n2 drops the request to 9.0.2.2:80$/,
    isFixed: true,
  },
  {
    name: "the FORWARD policy of ip6tables",
    scripts: { n2: "ip6tables-nft -P FORWARD DROP" },
    to: WEB[6],
    expected: { kind: "rule", node: "n2" },
    cause: /^the policy of chain FORWARD \(table ip6 filter\)/,
    isFixed: true,
  },
  {
    name: "a default-deny prerouting chain",
    scripts: { n2: chain("inet", "prerouting", "policy drop; udp dport 64000 accept") },
    expected: { kind: "rule", node: "n2" },
    cause: /^the policy of chain c \(table inet other\)/,
    isFixed: true,
  },
  {
    name: "a final reject rule, which stays in place",
    scripts: { n1: "iptables-nft -A FORWARD -j REJECT" },
    expected: {
      kind: "rule",
      command: "iptables-nft -I FORWARD -i m-dcos -j ACCEPT && iptables-nft -I FORWARD -o m-dcos -j ACCEPT",
    },
    cause: /on node n1 rejects the request/,
    isFixed: true,
  },
  {
    name: "an input policy that drops VXLAN",
    scripts: { n2: chain("inet", "input", "policy drop") },
    expected: { kind: "rule", command: "nft insert rule inet other c udp dport 64000 accept" },
    cause: /drops the VXLAN packet to 10.0.0.2:64000 that carries the request$/,
    isFixed: true,
  },
  {
    name: "a rule that drops replies before SNAT is undone",
    scripts: { n1: "iptables-nft -t raw -A PREROUTING -p tcp --sport 80 -j DROP" },
    to: VIP,
    expected: { kind: "rule", node: "n1", direction: "reply" },
    cause: /drops the reply from 9.0.2.2:80$/,
    isFixed: true,
  },
  {
    name: "a rule in the bridge family",
    scripts: { n2: chain("bridge", "output", "tcp dport 80 drop") },
    expected: { kind: "rule", node: "n2" },
    cause: /^rule `tcp dport 80 drop` of chain c \(table bridge other\)/,
    isFixed: true,
  },
  {
    name: "a rule on the ingress of a device",
    scripts: { n2: chain("netdev", "ingress device eth0", "udp dport 64000 drop") },
    expected: { kind: "rule", node: "n2" },
    cause: /^rule `udp dport 64000 drop` of chain c \(table netdev other\)/,
    isFixed: true,
  },
  {
    name: "a container's own firewall",
    scripts: { web: chain("inet", "input", "tcp dport 80 reject with tcp reset") },
    expected: { kind: "rule", node: "n2", container: WEB[4] },
    cause: /in container 9.0.2.2 on node n2 rejects the request/,
    isFixed: true,
  },
  {
    name: "a table of dcos-net, without a command that removes its rule",
    scripts: { n2: chain("inet", "forward", "drop").replace("other", "dcos_policy") },
    expected: { kind: "rule", node: "n2" },
    cause: /^network policy .* refuses the request/,
  },
  {
    name: "iptables-legacy",
    scripts: { n2: "iptables-legacy -P FORWARD DROP" },
    expected: { kind: "drop", reason: "iptables-legacy", node: "n2" },
    cause: /^chain FORWARD of iptables-legacy table filter/,
    isFixed: true,
  },
  ...[[], [WEB[4]]].map(
    (servers): Fault => ({
      name: `a stale DNAT rule, with ${servers.length} known servers`,
      scripts: { n2: "iptables-nft -t nat -A PREROUTING -p tcp --dport 80 -j DNAT --to 9.0.2.99:8080" },
      servers,
      expected: { kind: "diverted", node: "n2" },
      cause: /redirects the request to 9.0.2.2:80 to 9.0.2.99:8080$/,
      isFixed: true,
    }),
  ),
  {
    name: "disabled forwarding",
    scripts: { n2: "sysctl -w net.ipv4.conf.vtep1024.forwarding=0" },
    expected: { reason: "forwarding-off", node: "n2" },
    cause: /disabled for vtep1024/,
    isFixed: true,
  },
  {
    name: "disabled IPv6 forwarding",
    scripts: { n1: "sysctl -w net.ipv6.conf.all.forwarding=0" },
    to: WEB[6],
    expected: { reason: "forwarding-off", node: "n1" },
    cause: /disabled for m-dcos/,
    isFixed: true,
  },
  {
    name: "a stale neighbor entry",
    scripts: { n2: `ip neigh replace ${WEB[4]} lladdr 02:00:00:00:09:09 dev m-dcos` },
    to: VIP,
    expected: { reason: "wrong-mac", node: "n2" },
    cause: /02:00:00:00:09:09 on node n2, but the container has 02:00:00:00:04:02$/,
    isFixed: true,
  },
  {
    name: "a backend without a default route",
    scripts: { web: "ip route del default" },
    to: VIP,
    expected: { reason: "no-return-route", container: WEB[4] },
    cause: /no route to 44.128.0.1 in container/,
  },
  {
    name: "a port without a listener",
    scripts: {},
    to: VIP,
    port: 81,
    expected: { reason: "no-listener", container: WEB[4] },
    cause: /drops the request to 9.0.2.2:81 because no program listens/,
    needs: "drop reasons",
  },
  {
    name: "a UDP port without a listener",
    scripts: {},
    to: WEB[6],
    protocol: "udp",
    expected: { reason: "no-listener", container: WEB[6] },
    cause: /\[fd01:2::2\]:80 because no program listens/,
    needs: "drop reasons",
  },
  {
    name: "the reverse-path filter",
    scripts: { n2: "sysctl -w net.ipv4.conf.all.rp_filter=1; ip route replace 9.0.1.0/24 via 10.0.0.1" },
    expected: { reason: "reverse-path", node: "n2" },
    cause: /no route to 9.0.1.2 through vtep1024/,
    needs: "drop reasons",
    isFixed: true,
  },
  {
    name: "a leftover tc filter",
    scripts: { n1: `tc qdisc add dev eth0 clsact; tc filter add dev eth0 egress pref 7 ${SHOT}` },
    expected: { reason: "tc-filter", command: "tc filter del dev eth0 egress pref 7" },
    cause: /VXLAN packet .* on the egress of eth0/,
    needs: "drop reasons",
    isFixed: true,
  },
  {
    name: "a changed MAC address of the tunnel",
    scripts: { n2: "ip link set vtep1024 address 02:00:00:00:09:09" },
    expected: { reason: "wrong-mac", node: "n2" },
    cause: /not addressed to the MAC address of vtep1024/,
    needs: "drop reasons",
  },
  {
    name: "an IPsec policy that requires encryption",
    scripts: { n2: "ip xfrm policy add src 10.0.0.1 dst 10.0.0.2 dir in tmpl proto esp mode transport" },
    expected: { reason: "ipsec-policy", node: "n2" },
    cause: /VXLAN packet .* an IPsec policy does not admit it/,
    needs: "drop reasons",
  },
  {
    name: "an IPsec policy without a security association",
    scripts: { n1: "ip xfrm policy add src 10.0.0.1 dst 10.0.0.2 dir out tmpl proto esp mode transport" },
    expected: { reason: "ipsec-policy", node: "n1" },
    cause: /without a security association/,
    needs: "drop reasons",
  },
  {
    name: "only the last point if the packet leaves the path without a drop",
    scripts: {
      n2: `ip link add sink up type veth peer name eth0 netns ./outside; nsenter --net=./outside ip link set eth0 up
        tc qdisc add dev eth0 clsact
        tc filter add dev eth0 ingress u32 match u32 0 0 action mirred egress redirect dev sink`,
    },
    expected: { kind: "last-seen", node: "n1" },
    cause: /VXLAN .* was last seen on node n1, leaving through eth0; it was not seen on node n2$/,
  },
];

describe("kernel evidence", () => {
  let network: EvidenceNetwork;
  let coordinator: CaptureCoordinator;

  const openSocket = (to: string, protocol: "tcp" | "udp" = "tcp") =>
    network.places.client.kernel.enter(() => ClientSocket.open(protocol, parseIp(to).family));

  async function connect(to: string, limitMs = REPLY_MS): Promise<string> {
    const socket = openSocket(to);
    return socket.connect(parseIp(to), 80, limitMs).finally(() => socket.close());
  }

  async function capture({ to = WEB[4], port = 80, protocol = "tcp", servers }: Probe = {}): Promise<CaptureResult> {
    const socket = openSocket(to, protocol);
    try {
      const flow = { protocol, source: CLIENT[parseIp(to).family], sourcePort: socket.port, destination: to };
      const started = await coordinator.start({ flow, servers, peers: ["n2"], durationMs: 30_000 });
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
    network = new EvidenceNetwork();
    ({ coordinator } = network.startAgents());
    // Bridge ports start to forward asynchronously.
    await until(async () => (await connect(WEB[4], 50)) === "connected", "the network to carry traffic");
  });
  afterEach(() => network?.close());

  for (const fault of FAULTS) {
    it(`names ${fault.name}`, async function () {
      if (fault.needs === "drop reasons" && !existsSync(KERNEL_BTF)) skipBecause(this, "the kernel has no BTF");
      for (const [place, script] of Object.entries(fault.scripts)) network.run(place as Place, script);
      const { explanation } = await capture(fault);
      expect(explanation, explanation.cause).to.include(fault.expected);
      expect(explanation.cause).to.match(fault.cause);
      expect(explanation.command !== undefined, "has a command").to.equal(fault.isFixed === true);
      if (explanation.command === undefined) return;
      expect(explanation.remedy).to.include(`\`${explanation.command}\``);
      network.run(explanation.node as Place, explanation.command);
      expect(await connect(fault.to ?? WEB[4])).to.equal("connected");
    });
  }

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
    expect(explanation.kind).to.equal("last-seen");
    expect(explanation.cause).to.match(/^the request to 9.0.2.99:80 was last seen on node n2/);
  });

  it("traces rules without the permission to load eBPF programs", () => {
    const script = `
      const { CaptureSessions } = require("${import.meta.dir}/../../agent/evidence/sessions.ts");
      const sessions = new CaptureSessions({
        kernel: require("${import.meta.dir}/../../kernel/linux.ts").openLinux(),
        files: require("${import.meta.dir}/../../kernel/file.ts").linuxFiles,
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
    const resources = listTraceTables(network.places.n1.kernel);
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

  it("names a full accept queue", async () => {
    const script = `socket S,2,1,0; bind S,pack("Snx12",2,82); listen S,0; $|=1; print "ready"; sleep`;
    const server = network.places.web.kernel.enter(() => Bun.spawn(["perl", "-e", script]));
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
    const server = network.places.client.kernel.enter(() =>
      Bun.listen({ hostname: "0.0.0.0", port: 80, socket: { data() {}, error() {} } }),
    );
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
    ({ coordinator } = network.startAgents({ files: { ...linuxFiles, read: () => undefined } }));
    const refused = (await capture({ port: 81 })).explanation;
    expect(refused).to.include({ kind: "last-seen", container: WEB[4] });
    expect(refused.cause).to.include("is a TCP reset");
    expect(refused.notes[0]).to.match(/^node n1: no drop reasons: the kernel has no type information/);
    network.run("n2", "iptables-legacy -t raw -A PREROUTING -p tcp -j DROP");
    expect((await capture()).explanation.cause).to.match(/^chain PREROUTING of iptables-legacy table raw/);
  });

  it("reports a peer without the method, and claims nothing about it", async () => {
    const agents = network.startAgents();
    ({ coordinator } = agents);
    agents.n2.stopServing();
    network.run("n2", "ip6tables-nft -P FORWARD DROP");
    const { evidence, explanation } = await capture({ to: WEB[6] });
    expect(evidence.nodes[1]?.gap?.state).to.equal("older-release");
    expect(explanation.cause).to.match(/last seen on node n1, leaving through eth0$/);
  });

  it("limits concurrent captures, ends them at the time limit, and binds them to their caller", async () => {
    const clock = fakeClock();
    const { sessions } = network.startAgents({ clock }).n2;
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
