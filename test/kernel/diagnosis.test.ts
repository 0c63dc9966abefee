import { expect } from "chai";
import { diagnose } from "../../agent/health/diagnose.ts";
import { ProbeNamespace } from "../../agent/host/probe-namespace.ts";
import { inspectContainers } from "../../diagnosis/agent/containers.ts";
import { ForeignRules } from "../../diagnosis/agent/foreign-rules.ts";
import { readUplinkState } from "../../diagnosis/agent/host.ts";
import { readForeignRules } from "../../diagnosis/firewall/read.ts";
import { evaluateRuleset } from "../../diagnosis/firewall/verdict.ts";
import { FIREWALL_RULES } from "../../diagnosis/rules/firewall.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { lookUpRoutes } from "../../kernel/routing/route-lookup.ts";
import { SocketDiag } from "../../kernel/sockets/diag.ts";
import { EchoSocket } from "../../kernel/sockets/echo.ts";
import { SynSocket } from "../../kernel/sockets/syn.ts";
import { formatIp, parseIp, parsePrefix } from "../../lib/address.ts";
import { PROBE_PORTS } from "../../lib/net/probe-ports.ts";
import { listCommands } from "../support/diagnosis/remedies.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { eventually } from "../support/lab/lab.ts";
import { skipBecause } from "../support/needs-root.ts";
import { testCluster } from "../support/overlay/suite.ts";
import { HANG_MS } from "../support/wait.ts";

const [HERE, THERE] = [parseIp("10.9.0.1"), parseIp("10.9.0.2")];

describe("kernel queries for diagnosis", () => {
  let namespaces: NamespaceLab;
  let kernel: Kernel;

  before(function () {
    if (process.getuid?.() !== 0) skipBecause(this, "needs root");
    namespaces = new NamespaceLab();
    kernel = namespaces.open("here").kernel;
    const there = namespaces.open("there");
    kernel.apply([
      { do: "link.set", dev: "lo", set: { up: true } },
      { do: "link.add", link: { kind: "veth", name: "a", up: true, peer: { name: "b", netns: there.netns } } },
      { do: "address.add", address: { dev: "a", address: { ip: HERE, length: 24 } } },
    ]);
    there.kernel.apply([
      { do: "link.set", dev: "b", set: { up: true } },
      { do: "address.add", address: { dev: "b", address: { ip: THERE, length: 24 } } },
    ]);
  });
  after(() => namespaces?.close());

  it("inspects a container once even if another process enters it during the inspection", async () => {
    const host = namespaces.open("host").kernel;
    const container = namespaces.open("container");
    host.apply([
      { do: "link.add", link: { kind: "bridge", name: "br", up: true } },
      { do: "link.add", link: { kind: "veth", name: "port", peer: { name: "eth0", netns: container.netns } } },
      { do: "link.set", dev: "port", set: { master: "br" } },
    ]);
    const others = [1, 2].map(() => Bun.spawn(["unshare", "--net", "sh", "-c", "echo in; exec sleep 1h"]));
    try {
      for (const { stdout } of others) await stdout.getReader().read();
      // Every listed process appears to have entered the container by the time that its namespace is opened.
      const racing = new Proxy(host, {
        get: (target, key: keyof Kernel) =>
          key === "openNetns" ? () => target.openNetns(container.path) : (target[key] as () => unknown).bind(target),
      });
      expect([...inspectContainers(racing, ["br"])].flat().map(({ id }) => id)).to.deep.equal(["port"]);
    } finally {
      for (const child of others) child.kill();
      await Promise.all(others.map(({ exited }) => exited));
    }
  });

  it("echoes the payload of small and MTU-sized pings, and rejects larger ones", async () => {
    const socket = kernel.enter(() => EchoSocket.open(HERE));
    try {
      const content = Uint8Array.of(1, 2, 3, 4);
      expect(socket.send(THERE, 7, content, 84)).to.equal(undefined);
      expect(socket.send(THERE, 8, content, 1500)).to.equal(undefined);
      expect(socket.send(THERE, 9, content, 1501)).to.equal("EMSGSIZE");
      const replies: ReturnType<EchoSocket["receive"]> = [];
      const receive = async () => replies.push(...socket.receive());
      await eventually(HANG_MS, receive, (count) => count === 2);
      const reported = replies.map(({ type, from, identifier }) => [type, formatIp(from), identifier]);
      expect(reported).to.deep.equal([
        ["reply", "10.9.0.2", 7],
        ["reply", "10.9.0.2", 8],
      ]);
      for (const reply of replies) {
        expect(reply.content.subarray(0, 4)).to.deep.equal(content);
        expect(reply.at).to.be.closeTo(Date.now(), 60_000);
      }
    } finally {
      socket.close();
    }
  });

  it("matches the answers to small and MTU-sized SYN probes by source port", async () => {
    const socket = kernel.enter(() => SynSocket.open(HERE, PROBE_PORTS.tunnel));
    try {
      const { min, max } = PROBE_PORTS.tunnel;
      expect(socket.send(THERE, min, 9, 1, 64)).to.equal(undefined);
      expect(socket.send(THERE, max, 9, 1, 1500)).to.equal(undefined);
      const answers: ReturnType<SynSocket["receive"]> = [];
      const receive = async () => answers.push(...socket.receive());
      await eventually(HANG_MS, receive, (count) => count === 2);
      expect(answers.map(({ from, sourcePort, isAccepted }) => [from, sourcePort, isAccepted])).to.have.deep.members([
        [THERE, min, false],
        [THERE, max, false],
      ]);
    } finally {
      socket.close();
    }
  });

  it("attaches a probe namespace to a bridge, notices its removal from the bridge, and leaves no link", () => {
    const host = namespaces.open("probing").kernel;
    const ips = [{ address: { ip: THERE, length: 24 }, gateway: HERE }];
    const spec = { link: "probe", network: "dcos", bridge: "br", mtu: 1420, ips };
    expect(() => new ProbeNamespace(host, spec)).to.throw("bridge br does not exist");
    host.apply([{ do: "link.add", link: { kind: "bridge", name: "br", up: true } }]);
    const namespace = new ProbeNamespace(host, spec);
    try {
      expect(namespace.isIntact()).to.equal(true);
      expect(namespace.kernel.addresses().map(({ address }) => address.ip)).to.deep.include(THERE);
      host.apply([{ do: "link.delete", dev: "br" }]);
      expect(namespace.isIntact()).to.equal(false);
    } finally {
      namespace.close();
    }
    expect(host.link("probe")).to.equal(undefined);
  });

  it("follows policy routing rules in route lookups", () => {
    const request = () => kernel.enter(() => lookUpRoutes([{ to: THERE }, { to: parseIp("9.0.0.1") }]));
    const index = kernel.link("a")?.index;
    expect(request()).to.deep.equal([{ link: index, table: 254 }, undefined]);
    kernel.apply([
      { do: "route.add", route: { dst: parsePrefix("9.0.0.0/8"), gateway: THERE, dev: "a", table: 52 } },
      { do: "rule.add", rule: { family: 4, to: parsePrefix("9.0.0.0/8"), table: 52, priority: 100 } },
    ]);
    expect(request()[1]).to.deep.equal({ link: index, table: 52 });
  });

  it("reads third-party rules with their jump targets, and omits dcos-net rules", () => {
    const flow = { hook: "input", protocol: "udp", port: 64_000 } as const;
    expect(kernel.enter(readForeignRules)).to.deep.equal({ chains: [] });
    kernel.nftables.run([
      "add table inet dcos_own",
      "add chain inet dcos_own input { type filter hook input priority 0 ; policy drop ; }",
      "add table inet other",
      "add chain inet other input { type filter hook input priority 0 ; policy accept ; }",
      "add chain inet other site",
      "add rule inet other input udp dport 64000 jump site",
      "add rule inet other site counter drop",
    ]);
    const { dropper } = evaluateRuleset(kernel.enter(readForeignRules), flow);
    expect(dropper).to.deep.include({ family: "inet", table: "other", chain: "site", text: "drop" });
    kernel.nftables.run([`delete rule inet other site handle ${dropper?.handle}`]);
    expect(evaluateRuleset(kernel.enter(readForeignRules), flow)).to.deep.equal({ mayDrop: false });
  });

  it("lists only the third-party chains that have changed", () => {
    const host = namespaces.open("changed-chains").kernel;
    host.nftables.run([
      "add table inet other",
      "add chain inet other input { type filter hook input priority 0 ; policy accept ; }",
      "add chain inet other site",
      "add rule inet other input jump site",
      "add rule inet other site udp dport 1 counter drop",
    ]);
    let ruleset = host.enter(readForeignRules);
    const listReread = (...commands: string[]) => {
      const previous = ruleset;
      host.nftables.run(commands);
      ruleset = host.enter(() => readForeignRules(previous));
      expect(ruleset).to.deep.equal(host.enter(readForeignRules));
      return ruleset.chains.filter((chain) => !previous.chains.includes(chain)).map(({ name }) => name);
    };
    const replace = (rule: string) =>
      `replace rule inet other site handle ${ruleset.chains[1]?.rules[0]?.handle} ${rule}`;
    expect(listReread("add table ip unrelated")).to.deep.equal([]);
    expect(listReread(replace("udp dport 2 counter drop"))).to.deep.equal(["site"]);
    expect(
      listReread("flush chain inet other site", "add rule inet other site udp dport 2 counter drop"),
    ).to.deep.equal(["site"]);
    expect(listReread("add chain inet other input { policy drop ; }")).to.deep.equal(["input"]);
    listReread(replace("udp dport { 1, 2 } drop"));
    host.nftables.run([replace("udp dport { 3, 4 } drop")]);
    expect(listReread(replace("udp dport { 5, 6 } drop"))).to.include("site");
  });

  it("reports a forwarding policy only while an overlay is enabled", () => {
    const host = namespaces.open("disabled-overlays").kernel;
    host.nftables.run([
      "add table ip filter",
      "add chain ip filter FORWARD { type filter hook forward priority 0 ; policy drop ; }",
    ]);
    const cluster = testCluster(2);
    const listTraffic = (enabled: boolean) =>
      new ForeignRules(host)
        .droppers(
          { ...cluster, overlays: cluster.overlays.map((each) => ({ ...each, enabled })) },
          cluster.nodes[0]?.name ?? "",
          undefined,
        )
        .map(({ traffic }) => traffic);
    expect([listTraffic(true), listTraffic(false)]).to.deep.equal([["containers"], []]);
  });

  for (const [name, family, chain, rules] of [
    ["an iptables policy", "ip", "FORWARD", "policy drop; tcp dport 23 drop"],
    ["a final iptables rule", "ip", "FORWARD", "tcp dport 23 drop; counter drop"],
    ["an nftables policy", "inet", "forward", "policy drop; tcp dport 23 drop"],
    ["a final nftables rule", "inet", "forward", "tcp dport 23 drop; reject"],
  ]) {
    it(`suggests an exception from ${name} that admits only traffic between containers`, () => {
      const place = `forward-${name?.replaceAll(" ", "-")}`;
      const host = namespaces.open(place).kernel;
      const cluster = testCluster(2);
      const table = `table ${family} filter { chain ${chain} { type filter hook forward priority 0; ${rules}; }; }`;
      namespaces.run(place, `nft '${table.replace("tcp dport 23", "iifname m-dcos udp dport 23")}'`);
      const foreign = new ForeignRules(host);
      const find = () =>
        diagnose(
          { droppers: foreign.droppers(cluster, cluster.nodes[0]?.name ?? "", undefined) },
          () => 0,
          FIREWALL_RULES,
        );
      namespaces.run(place, listCommands(find()[0]?.remedy ?? "")[0] ?? "false");
      host.apply([{ do: "link.add", link: { kind: "bridge", name: "d-dcos" } }]);
      expect(find()).to.deep.equal([]);
      const isDropped = (incoming: string, outgoing: string, port = 80) =>
        evaluateRuleset(host.enter(readForeignRules), { hook: "forward", protocol: "udp", incoming, outgoing, port })
          .dropper !== undefined;
      expect([isDropped("m-dcos", "d-dcos"), isDropped("vtep1024", "m-dcos")]).to.deep.equal([false, false]);
      expect([
        isDropped("m-dcos", "eth0"),
        isDropped("eth0", "m-dcos"),
        isDropped("m-dcos", "vtep1024", 23),
      ]).to.deep.equal([true, true, true]);
      if (family === "ip")
        expect(namespaces.run(place, "iptables-nft -S FORWARD")).to.include("-i m-+ -o vtep1024 -j ACCEPT");
    });
  }

  describe("with a default-deny firewall and containers that use DNS", () => {
    const addresses = [parseIp("198.51.100.1")];
    const cluster = testCluster(1);

    function openHost(name: string, hook: string, rules: readonly string[]) {
      const host = namespaces.open(name).kernel;
      host.nftables.run([
        "add table inet site",
        `add chain inet site c { type filter hook ${hook} priority 0 ; policy drop ; }`,
        ...["ct state established,related", `${hook === "input" ? "iif" : "oif"} lo`, ...rules].map(
          (rule) => `add rule inet site c ${rule} accept`,
        ),
      ]);
      const findings = (untracked = addresses, all = addresses) => {
        const dns = { addresses: all, untracked, port: 53 };
        const dnsDroppers = new ForeignRules(host).dnsDroppers(cluster, cluster.nodes[0]?.name ?? "", dns);
        return diagnose({ dnsDroppers }, () => 0, FIREWALL_RULES);
      };
      return { host, findings };
    }

    it("expects no CNI bridge for the network of a Compose project", () => {
      const { host } = openHost("dns-compose", "input", ['iifname "d-*"']);
      host.apply([{ do: "link.add", link: { kind: "bridge", name: "d-dcos" } }]);
      const compose = { ...cluster, overlays: cluster.overlays.map((overlay) => ({ ...overlay, project: "shop" })) };
      const find = (each: typeof cluster) =>
        new ForeignRules(host).dnsDroppers(each, cluster.nodes[0]?.name ?? "", { addresses, untracked: [], port: 53 });
      expect(find(cluster).flatMap(({ clientLinks }) => clientLinks)).to.include("m-dcos");
      expect(find(compose)).to.deep.equal([]);
    });

    for (const hook of ["input", "output"] as const) {
      it(`reports the ${hook} chain until the suggested fix is applied, which also covers later bridges`, () => {
        const { host, findings } = openHost(`dns-${hook}`, hook, ["th dport { 62501, 64000 }"]);
        const found = findings();
        expect(found.map(({ kind, severity }) => [kind, severity])).to.deep.equal([["dns-dropped", "failing"]]);
        expect(found[0]?.cause).to.include("chain c (table inet site)");
        host.nftables.run(Array.from(found[0]?.remedy.matchAll(/nft '([^']+)'/g) ?? [], ([, rule = ""]) => rule));
        host.apply([{ do: "link.add", link: { kind: "bridge", name: "d-dcos" } }]);
        expect(findings()).to.deep.equal([]);
        const other = {
          hook,
          protocol: "tcp",
          incoming: "m-dcos",
          outgoing: "m-dcos",
          port: 22,
          sourcePort: 40_000,
        } as const;
        expect(evaluateRuleset(host.enter(readForeignRules), other).dropper).to.include({ chain: "c" });
      });
    }

    it("accepts rules that allow only the DNS port", () => {
      expect(openHost("dns-dport", "input", ["th dport 53"]).findings()).to.deep.equal([]);
      expect(openHost("dns-sport", "output", ["th sport 53"]).findings()).to.deep.equal([]);
    });

    it("accepts a rule for new connections only if DNS is tracked", () => {
      const { findings } = openHost("dns-new", "input", ["ct state new th dport 53"]);
      expect(findings([])).to.deep.equal([]);
      expect(findings().map(({ cause }) => cause.includes("dns_notrack"))).to.deep.equal([true]);
    });

    for (const [name, rule, detail] of [
      ["TCP", "udp dport 53", "(TCP, server 198.51.100.1)"],
      ["a second address", "ip daddr != 198.51.100.2", "(UDP, server 198.51.100.2)"],
      ["IPv6", "meta nfproto ipv4", "(UDP, server fd01:d::c633:6401)"],
    ] as const) {
      it(`reports a rule that blocks only ${name} as degraded`, () => {
        const all = [...addresses, parseIp("198.51.100.2"), parseIp("fd01:d::c633:6401")];
        const found = openHost(`dns-${name}`, "input", [rule]).findings(all, all);
        expect(found.map(({ severity }) => severity)).to.deep.equal(["degraded"]);
        expect(found[0]?.cause).to.include(detail);
      });
    }
  });

  it("reads the state of an uplink that has lost its carrier and its address", () => {
    const host = namespaces.open("uplink").kernel;
    const address = { dev: "up0", address: parsePrefix("10.9.0.1/24") };
    host.apply([
      { do: "link.add", link: { kind: "veth", name: "up0", up: true, peer: { name: "up1" } } },
      { do: "address.add", address },
    ]);
    const dead = { name: "up0", isUp: true, isRunning: false };
    expect(readUplinkState(host, "10.9.0.1", "up1")).to.deep.equal(dead);
    host.apply([{ do: "address.delete", address }]);
    expect(readUplinkState(host, "10.9.0.1", "up0")).to.deep.equal(dead);
    expect(readUplinkState(host, "10.9.0.1", undefined)).to.equal(undefined);
  });

  it("does not apply IPv4 tables to IPv6 traffic", () => {
    const host = namespaces.open("families").kernel;
    host.nftables.run([
      "add table ip filter",
      "add chain ip filter OUTPUT { type filter hook output priority 0 ; policy drop ; }",
    ]);
    const verdict = (to: string) =>
      evaluateRuleset(host.enter(readForeignRules), { hook: "output", protocol: "tcp", to });
    expect(verdict("9.0.1.2").dropper).to.include({ chain: "OUTPUT" });
    expect(verdict("fd01:b::2")).to.deep.equal({ mayDrop: false });
  });

  it("lists listening sockets with their addresses and dual-stack status", () => {
    const listen = (hostname: string, port: number) =>
      kernel.enter(() => Bun.listen({ hostname, port, socket: { data() {} } }));
    const servers = [listen("127.0.0.1", 8080), listen("::", 8081)];
    const diag = kernel.enter(() => SocketDiag.open());
    try {
      const found = diag.listening().map(({ protocol, ip, port, isDual }) => [protocol, formatIp(ip), port, isDual]);
      expect(found).to.have.deep.members([
        ["tcp", "127.0.0.1", 8080, false],
        ["tcp", "::", 8081, true],
      ]);
    } finally {
      diag.close();
      for (const server of servers) server.stop();
    }
  });
});
