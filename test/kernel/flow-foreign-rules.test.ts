import { expect } from "chai";
import type { Kernel } from "../../kernel/kernel.ts";
import { hasTcx } from "../../kernel/links/tcx.ts";
import { openLinux } from "../../kernel/linux.ts";
import { ScratchNamespaces } from "../../kernel/netns/scratch.ts";
import { setTcxFilter } from "../../kernel/range-filter/tcx.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { type Survey, Surveyor } from "../../overlay/flow-cache/sites/survey.ts";
import { describePeer } from "../support/machine/needs.ts";
import { skipBecause } from "../support/needs-root.ts";
import { runIn } from "../support/overlay/flow-cache/flow-rig.ts";
import { until } from "../support/wait.ts";

const LINKS = `
  for name in d-shop docker0 eth0; do ip link add $name up type bridge; done
  ip link add vtep1024 up type vxlan id 1024 dstport 4789
  addPort() { ip link add $1 up master d-shop type veth peer name $1-inner address $2; ip link set $1-inner up; }
  addPort port 02:00:00:00:00:01`;
const RANGES = ["10.240.0.0/23", "fd01:b::/79"].map(parsePrefix);
/** The rules must be judged for the other nodes' parts of the ranges too. */
const SUBNETS = ["10.240.0.0/25", "fd01:b::/81"].map(parsePrefix);
const NETWORK = { name: "shop", ranges: SUBNETS.map((subnet) => ({ subnet })) };
const ACCEPT_OURS = "iptables -A FORWARD -o d-shop -j ACCEPT; iptables -A FORWARD -i d-shop -j ACCEPT";

const inChain = (hook: string, rules: string, family = "inet", type = "filter") =>
  `nft 'table ${family} own { chain c { type ${type} hook ${hook} priority 0; ${rules}; }; }'`;
const forward = (rules: string) => inChain("forward", rules);

/** Rulesets that do nothing to the network's TCP, UDP and ICMP packets but accept them. */
const UNCONCERNED: Record<string, string> = {
  "no rules": "true",
  "the host's own filter": `${inChain("input", "policy drop")}; iptables -P OUTPUT DROP`,
  "another link": forward('iifname "eth0" drop; oif "docker0" log; iifname "br-*" reject'),
  "other addresses": forward("ip saddr 10.240.2.0/24 drop; ip daddr != 10.0.0.0/8 drop; ip6 daddr fd02::/16 drop"),
  "firewalld's list of invalid IPv6 ranges": forward(
    "ip6 daddr { ::/96, ::ffff:0.0.0.0/96, 2002::/24, 2002:a00::/24, 2002:e000::/19 } reject",
  ),
  "ranges next to the network": forward("ip daddr { 10.239.0.0/16, 10.240.2.0-255.255.255.255 } drop"),
  "ranges that exempt the network": forward("ip saddr != { 10.240.0.0/23, 192.168.0.0/16 } drop"),
  "another protocol": `${forward("meta l4proto esp drop; ip protocol sctp drop")}; iptables -A FORWARD -p gre -j DROP`,
  "a mark": `${forward("meta mark & 4 != 0 drop")}; iptables -t nat -A POSTROUTING -m mark --mark 0x2000/0x2000 -j MASQUERADE`,
  "a set of other links": forward('iifname { "eth0", "docker0" } drop; iifname != { "vtep1024", "d-shop" } drop'),
  "a verdict map of other links": forward('oifname vmap { "eth0" : drop, "d-shop" : accept }'),
  "a drop policy after an exception": `iptables -P FORWARD DROP; ${ACCEPT_OURS}`,
  "conditions that lead only to acceptance":
    "iptables -A FORWARD -m conntrack --ctstate NEW -p tcp --dport 1 -j ACCEPT",
  "invalid packets": forward("ct state invalid drop"),
  "routing headers": "ip6tables -A FORWARD -m rt --rt-type 0 -j DROP",
  "a reverse path filter": inChain("prerouting", "fib saddr . iif oif missing drop"),
  "translated packets": inChain("postrouting", "ct status dnat masquerade", "inet", "nat"),
  "published ports": `
    iptables -t nat -N PORTS; iptables -t nat -A PORTS -p tcp --dport 80 -j DNAT --to 172.17.0.2
    iptables -t nat -A PREROUTING -m addrtype --dst-type LOCAL -m comment --comment ports -j PORTS
    ${inChain("prerouting", "fib daddr type local redirect", "inet", "nat")}`,
  "the ingress of another link": inChain('ingress device "eth0"', "drop", "netdev"),
  "a routing rule for other addresses": "ip rule add to 10.9.0.0/16 ipproto tcp table 7; ip rule add fwmark 1 table 7",
};

/** Rulesets that may drop, change, log or count some of the packets. */
const CONCERNED: Record<string, string> = {
  "a port": forward("tcp dport 5200 drop"),
  "a UDP port": "iptables -A FORWARD -p udp -m multiport --dports 1,2 -j REJECT",
  "one address": forward("ip daddr 10.240.1.7 drop"),
  "a range that ends in the network": forward("ip daddr { 10.239.0.0-10.240.0.0, 11.0.0.0/8 } drop"),
  "a range that starts in the network and has no end": forward(
    "ip daddr { 1.0.0.0/8, 10.240.1.255-255.255.255.255 } drop",
  ),
  "ranges that exempt half of the network": forward("ip saddr != { 10.240.0.0/24, 192.168.0.0/16 } drop"),
  "adjacent ranges with verdicts": forward("ip daddr vmap { 10.240.0.0/24 : accept, 10.240.1.0/24 : drop }"),
  "ranges of ports": forward("tcp dport { 1-10, 100-200 } drop"),
  "ranges of two fields": forward("ip daddr . tcp dport { 10.0.0.0/8 . 1-10, 11.0.0.0/8 . 80 } drop"),
  "one IPv6 address": "ip6tables -A FORWARD -s fd01:b::1:0:0:2 -j DROP",
  "a range of addresses": forward("ip saddr 10.240.1.7-10.240.1.9 drop"),
  "a set with one address of the network": forward("ip daddr { 1.1.1.1, 10.240.1.7 } drop"),
  "a set of all addresses": `nft 'table ip own { set s { type ipv4_addr; flags interval; elements = { 0.0.0.0/0 }; }; }'
    ${inChain("forward", "ip saddr @s drop", "ip")}`,
  "an empty set that packets fill": `nft 'table ip own { set s { type ipv4_addr; flags dynamic; }; }'
    ${inChain("forward", "ip saddr @s drop", "ip")}`,
  "a wildcard for the bridge": "iptables -A FORWARD -o d-+ -j DROP",
  "the tunnel": forward('iif "vtep1024" drop'),
  "a drop policy": forward("policy drop"),
  "a stateful firewall": forward("policy drop; ct state established,related accept"),
  ICMP: forward("meta l4proto icmp drop"),
  "one type of ICMPv6": "ip6tables -A FORWARD -p ipv6-icmp --icmpv6-type packet-too-big -j DROP",
  "new connections": forward("ct state invalid,new drop"),
  "an inverted reverse path filter": inChain("prerouting", "fib saddr . iif oif exists drop"),
  "an exception for one direction": "iptables -P FORWARD DROP; iptables -A FORWARD -i d-shop -j ACCEPT",
  "a return before the exception": `
    iptables -P FORWARD DROP; iptables -N SUB; iptables -A FORWARD -j SUB
    iptables -A SUB -p tcp --dport 1 -j RETURN; iptables -A SUB -j ACCEPT`,
  "a goto before the exception": `iptables -P FORWARD DROP; iptables -N SUB; iptables -A FORWARD -p tcp -g SUB; ${ACCEPT_OURS}`,
  "a rule in a user chain": `iptables -N DOCKER-USER; iptables -A DOCKER-USER -p tcp -j DROP; iptables -A FORWARD -j DOCKER-USER; ${ACCEPT_OURS}`,
  "a verdict map": forward('oifname vmap { "eth0" : accept, "d-shop" : drop }'),
  "a catch-all element": forward('oifname vmap { "eth0" : accept, * : drop }'),
  "a log": forward("log"),
  "a counter": forward("counter"),
  "a rate limit": forward("limit rate 1/second accept"),
  "a new mark": inChain("prerouting", "meta mark set 1"),
  "a changed header": inChain("postrouting", "ip dscp set 8"),
  "MSS clamping": "iptables -t mangle -A FORWARD -p tcp --syn -j TCPMSS --clamp-mss-to-pmtu",
  "a transparent proxy": "iptables -t nat -A PREROUTING -m addrtype ! --dst-type LOCAL -p tcp -j REDIRECT",
  masquerading: "iptables -t nat -A POSTROUTING -s 10.0.0.0/8 -j MASQUERADE",
  "a conntrack zone": inChain("prerouting", "ct zone set 1"),
  "a bridge rule": inChain("forward", "ether saddr 02:00:00:00:00:01 drop", "bridge"),
  "the ingress of a port": inChain('ingress device "port"', "drop", "netdev"),
  "a table with a name like ours": forward("drop").replace("own", "dcos_mine"),
  "a routing rule for a port": "ip rule add ipproto tcp dport 80 blackhole",
  "a qdisc on the bridge": "tc qdisc add dev d-shop root tbf rate 1gbit burst 1m limit 1m",
};

/** Rulesets that are no obstacle, and whether they allow leases, whose packets can have any address. */
const LEASES: Record<string, readonly [script: string, allowsLeases: boolean]> = {
  "a verdict for other addresses": [forward("ip daddr 11.0.0.1 drop"), true],
  "a log for another link": [forward('iifname "eth0" log'), true],
  "a NAT rule": [inChain("prerouting", "ip daddr 11.0.0.1 log dnat ip to 10.240.1.7", "inet", "nat"), true],
  "a log for other addresses": [forward("ip daddr 11.0.0.1 log"), false],
  "a counter for translated packets": [forward("ct status dnat counter"), false],
  "a rate limit for other addresses": ["iptables -A FORWARD -d 11.0.0.1 -m limit --limit 1/s -j ACCEPT", false],
};

describePeer("the obstacles to the flow cache", { programs: ["nft", "iptables", "tc"] }, () => {
  let machine: Kernel;
  before(() => {
    machine = openLinux();
  });
  after(() => machine?.close());

  async function survey(
    script: string,
    { routesDirectly = false, network = {}, prepare = (_: Kernel): void => {} } = {},
  ): Promise<Survey> {
    using scratch = new ScratchNamespaces(machine);
    const { kernel } = scratch.namespace();
    runIn(kernel, `${LINKS}\n${script}`);
    prepare(kernel);
    // A bridge port starts to forward shortly after its link has come up.
    await until(() => kernel.links().every(({ bridgePort }) => bridgePort?.forwarding !== false), "the ports forward");
    const cluster = { vni: 1024, overlays: [{ v4: { subnet: RANGES[0] }, v6: { subnet: RANGES[1] } }] };
    const overlay = { cluster, claimed: SUBNETS, networks: [{ ...NETWORK, ...network }] };
    const found = await runSliced(
      new Surveyor(kernel, linuxFiles).survey(overlay as never, routesDirectly),
      systemClock,
    );
    expect(found?.sites).to.have.length(1);
    return found ?? expect.fail("the ruleset has changed");
  }

  const findObstacle = async (...args: Parameters<typeof survey>) => (await survey(...args)).sites[0]?.obstacle;

  for (const [title, script] of Object.entries(UNCONCERNED))
    it(`do not include ${title}`, async () => expect(await findObstacle(script)).to.equal(undefined));

  for (const [title, script] of Object.entries(CONCERNED))
    it(`include ${title}`, async () => expect(await findObstacle(script)).to.be.a("string"));

  it("name the chain", async () => {
    expect(await findObstacle(CONCERNED["a rule in a user chain"] ?? "")).to.include("chain ip filter DOCKER-USER");
  });

  it("include direct routing, except on an isolated network", async () => {
    expect(await findObstacle("true", { routesDirectly: true })).to.equal("direct routing is on");
    expect(await findObstacle("true", { routesDirectly: true, network: { access: {} } })).to.equal(undefined);
  });

  for (const [title, [script, allowsLeases]] of Object.entries(LEASES)) {
    it(`${allowsLeases ? "do not include" : "include, only for leases,"} ${title}`, async () =>
      expect((await survey(script)).sites[0]).to.include({ obstacle: undefined, allowsLeases }));
  }

  it("include, only for its ports, a MAC address that two containers have, and port isolation", async () => {
    const { sites } = await survey(`addPort twin1 02:00:00:00:00:02; addPort twin2 02:00:00:00:00:02
      addPort lonely 02:00:00:00:00:03; bridge link set dev lonely isolated on`);
    expect(sites[0]?.obstacle).to.equal(undefined);
    expect(sites[0]?.ports.map(({ name, containerMac }) => [name, containerMac])).to.deep.equal([
      ["port", "02:00:00:00:00:01"],
    ]);
  });

  it("include, only for peers, a qdisc or a filter on the VXLAN link", async () => {
    expect((await survey("true")).allowsPeers).to.equal(true);
    for (const script of [
      "tc qdisc add dev vtep1024 root tbf rate 1mbit burst 10k limit 10k",
      "tc qdisc add dev vtep1024 clsact; tc filter add dev vtep1024 ingress bpf da bytecode '1,6 0 0 4294967295'",
    ]) {
      const { allowsPeers, sites } = await survey(script);
      expect([allowsPeers, sites[0]?.obstacle], script).to.deep.equal([false, undefined]);
    }
  });

  it("include, for peers, another tcx program on the VXLAN link", async function () {
    const prepare = (kernel: Kernel): void => {
      const link = kernel.link("vtep1024") ?? expect.fail("there is no VXLAN link");
      if (!hasTcx(kernel, link)) skipBecause(this, "needs Linux 6.6");
      setTcxFilter(kernel, link, [parsePrefix("10.0.0.0/8")]);
    };
    expect((await survey("true", { prepare })).allowsPeers).to.equal(false);
  });
});
