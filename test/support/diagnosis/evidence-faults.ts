import type { Explanation } from "../../../diagnosis/evidence/model.ts";
import { type Place, VIP, WEB } from "./evidence-network.ts";

export interface Probe {
  /** The default is the client container. */
  readonly from?: readonly [place: Place, address: string];
  /** Runs during the capture, so that background traffic cannot start a neighbor resolution before it. */
  readonly late?: readonly [place: Place, script: string];
  readonly to?: string;
  readonly port?: number;
  readonly protocol?: "tcp" | "udp";
  readonly servers?: readonly string[];
}

export interface Fault extends Probe {
  readonly name: string;
  readonly scripts: Partial<Record<Place, string>>;
  readonly expected: Partial<Explanation>;
  readonly cause: RegExp;
  /** True if the explanation has a command, after which the connection must work. */
  readonly isFixed?: boolean;
  readonly needs?: "drop reasons" | "br_netfilter";
}

export const chain = (family: string, hook: string, body: string): string =>
  `nft 'table ${family} other { chain c { type filter hook ${hook} priority 0; ${body}; }; }'`;
/** A classic BPF program that returns TC_ACT_SHOT. */
const SHOT = `bpf da bytecode '1,6 0 0 2'`;

export const FILTER_FAULTS: readonly Fault[] = [
  {
    name: "an iptables rule in raw PREROUTING, behind DNAT and SNAT",
    scripts: { n2: `iptables-nft -t raw -A PREROUTING -d ${WEB[4]} ! -i m-dcos -j DROP` },
    to: VIP,
    expected: { kind: "rule", node: "n2", direction: "request" },
    cause:
      /^rule `.*9\.0\.2\.2.* drop` of chain PREROUTING \(table ip raw\) on node n2 drops the request to 9.0.2.2:80$/,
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
  },
  {
    name: "a final reject rule, which stays in place",
    scripts: { n1: "iptables-nft -A FORWARD -j REJECT" },
    expected: { kind: "rule", node: "n1" },
    cause: /on node n1 rejects the request/,
    isFixed: true,
  },
  {
    name: "an input policy that drops VXLAN",
    scripts: { n2: chain("inet", "input", "policy drop") },
    expected: { kind: "rule", command: "nft add rule inet other c udp dport 64000 accept" },
    cause: /drops the VXLAN packet to 10.0.0.2:64000 that carries the request$/,
    isFixed: true,
  },
  {
    name: "a rule that drops replies before SNAT is undone",
    scripts: { n1: "iptables-nft -t raw -A PREROUTING -p tcp --sport 80 -j DROP" },
    to: VIP,
    expected: { kind: "rule", node: "n1", direction: "reply" },
    cause: /drops the reply from 9.0.2.2:80$/,
  },
  {
    name: "a rule in the bridge family",
    scripts: { n2: chain("bridge", "output", "tcp dport 80 drop") },
    expected: { kind: "rule", node: "n2" },
    cause: /^rule `tcp dport 80 drop` of chain c \(table bridge other\)/,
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
      cause: /redirects the request to 9.0.2.2:80 to 9.0.2.99:8080/,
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
    cause: /02:00:00:00:09:09 on node n2, but 9.0.2.2 has 02:00:00:00:04:02$/,
    isFixed: true,
  },
  {
    name: "a backend without a default route",
    scripts: { web: "ip route del default" },
    to: VIP,
    expected: { reason: "no-return-route", container: WEB[4] },
    cause: /no route to 44.128.0.1 in container/,
    isFixed: true,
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
    cause: /arrives through vtep1024, but the way back to 9.0.1.2 is route `9.0.1.0\/24 via 10.0.0.1 dev eth0`$/,
  },
  {
    name: "a leftover tc filter",
    scripts: { n1: `tc qdisc replace dev eth0 clsact; tc filter add dev eth0 egress pref 7 ${SHOT}` },
    expected: {
      reason: "tc-filter",
      remedy: "list the filters on node n1: `tc filter show dev eth0 egress`",
    },
    cause: /VXLAN packet .* on the egress of eth0/,
    needs: "drop reasons",
  },
  {
    name: "a queueing discipline that a fault injector has left",
    scripts: { web: "tc qdisc add dev eth0 root pfifo limit 0" },
    expected: { reason: "qdisc", container: WEB[4], direction: "reply" },
    cause: /the queueing discipline of eth0 discards it$/,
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
        tc qdisc replace dev eth0 clsact
        tc filter add dev eth0 ingress u32 match u32 0 0 action mirred egress redirect dev sink`,
    },
    expected: { kind: "last-seen", node: "n1" },
    cause: /VXLAN .* last seen on node n1, leaving through eth0; it was not seen on node n2; a tc filter on eth0 /,
  },
];
