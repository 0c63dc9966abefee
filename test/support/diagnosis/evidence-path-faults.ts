import { chain, type Fault } from "./evidence-faults.ts";
import { VIP, WEB } from "./evidence-network.ts";

// Faults in NAT, routing, the link layer and containers.

const nat = (hook: string, rule: string) =>
  `nft 'table ip other { chain c { type nat hook ${hook} priority -150; ${rule}; }; }'`;
const raw = (rule: string) => chain("ip", "prerouting", rule).replace("priority 0", "priority -300");
const waitForPort = (port: string) =>
  `until ip link show ${port} && bridge link show dev ${port} | grep -q forwarding; do sleep 0.02; done`;
/** Makes the namespace `outside` a second container on n2. */
const SIBLING = `ip link add veth1 master m-dcos up type veth peer name eth0 netns ./outside
  nsenter --net=./outside sh -ec 'ip link set eth0 up; ip address add 9.0.2.3/24 dev eth0
    ip route add default via 9.0.2.1'
  ${waitForPort("veth1")}`;
const FROM_SIBLING = ["outside", "9.0.2.3"] as const;
const inSibling = (command: string) => `nsenter --net=./outside ${command}`;
/** Adds an interface that leads nowhere. */
const VPN = `ip link add tun0 up type veth peer name void netns ./outside
  nsenter --net=./outside ip link set void up
  ip address add 100.64.0.1/24 dev tun0`;
const FORGET_WEB = `ip neigh del ${WEB[4]} dev m-dcos; ip neigh del ${WEB[6]} dev m-dcos`;

/** An address outside the cluster, which n1 reaches through its default route. */
const EXTERNAL = "203.0.113.10";
const SERVE_EXTERNAL = nat("prerouting", `ip daddr ${EXTERNAL} dnat to ${WEB[4]}`).replace("other", "dcos_ports");
const DEFAULT_ROUTE = "ip route add default via 10.0.0.2 metric 100";
const OVERLAPPING_BRIDGE = "ip link add br-new up type bridge; ip address add 203.0.113.1/24 dev br-new";

/** The faults whose repair lets no traffic pass that the operator may have blocked or diverted on purpose. */
const REPAIRABLE = [
  "a reply that bypasses NAT on the bridge",
  "a route that overlaps the cluster's subnet",
  "a peer's address on this host",
  "the client's address on the server's host",
  "a host port that stays on the client's host",
  "a default route through a container's port",
  "a bridge that may overlap an outside network",
  "a client without a default route",
  "a wrong permanent entry for the peer",
  "a wrong entry for a container's gateway",
  "a duplicate MAC address",
  "a duplicate address",
  "a static forwarding entry",
  "a disabled port",
  "a port without flooding",
  "a client's detached port",
  "a server's port that is down",
  "arp_ignore",
  "NOARP",
  "a container's link that is down",
  "a container that has lost its address",
  "a container with IPv6 disabled",
];

const fault = (name: string, scripts: Fault["scripts"], cause: RegExp, more: Partial<Fault> = {}): Fault => ({
  name,
  scripts,
  cause,
  expected: {},
  isFixed: REPAIRABLE.includes(name),
  ...more,
});

const NAT_FAULTS = [
  fault(
    "a REDIRECT on the host",
    { n1: "iptables-nft -t nat -A PREROUTING -p tcp -j REDIRECT --to-ports 15006" },
    /on node n1 redirects the request to 9.0.2.2:80 to 9.0.1.1:15006/,
  ),
  fault(
    "the REDIRECT of a sidecar that is gone",
    { client: nat("output", "tcp dport 80 redirect to :15001") },
    /in container 9.0.1.2 .* to 127.0.0.1:15001, where no program listens$/,
    { needs: "drop reasons" },
  ),
  fault(
    "a REDIRECT in the server's container",
    { web: nat("prerouting", "tcp dport 80 redirect to :15006") },
    /in container 9.0.2.2 .* to 9.0.2.2:15006, where no program listens$/,
    { to: VIP, servers: [WEB[4]], needs: "drop reasons" },
  ),
  fault(
    "SNAT to an address that the host lacks",
    { n1: nat("postrouting", "tcp dport 80 snat to 10.0.0.113") },
    /^rule `tcp dport 80 snat to 10.0.0.113` .* to 10.0.0.113, which is not an address there/,
  ),
  fault(
    "notrack before a virtual IP",
    { n1: raw("tcp dport 80 notrack") },
    /^rule `tcp dport 80 notrack` .* exempts the request to 11.0.0.1:80/,
    { to: VIP },
  ),
  fault(
    "notrack for the replies of a translated flow",
    { n1: "iptables-nft -t raw -A PREROUTING -p tcp --sport 80 -j NOTRACK" },
    /exempts the reply from 9.0.2.2:80/,
    { to: VIP },
  ),
  fault(
    "a rule that lowers the TTL",
    { n1: chain("ip", "postrouting", "tcp dport 80 ip ttl set 1") },
    /ip ttl set 1` .* the TTL of the request to 9.0.2.2:80 expires on node n2$/,
  ),
  fault(
    "a rule that rewrites the port",
    { n2: raw("tcp dport 80 tcp dport set 81") },
    /tcp dport set 81` .* rewrites the header/,
  ),
  fault(
    "a rule that rejects a host's own packet",
    { n1: chain("inet", "output", "tcp dport 80 reject") },
    /on node n1 rejects the request/,
    { from: ["n1", "44.128.0.1"] },
  ),
  fault(
    "a reply that bypasses NAT on the bridge",
    {
      n2: `${SIBLING}; sysctl -we net.bridge.bridge-nf-call-iptables=0; ${nat("prerouting", `ip daddr ${VIP} dnat to ${WEB[4]}`).replace("other", "dcos_l4lb")}`,
    },
    /expects a reply from 11.0.0.1:80; the bridge forwards the reply without NAT$/,
    { from: FROM_SIBLING, to: VIP, needs: "br_netfilter" },
  ),
  fault(
    "notrack that makes the reply invalid",
    {
      n1: `iptables-nft -t raw -A PREROUTING -p tcp --dport 80 -j NOTRACK; ${chain("inet", "forward", "ct state invalid drop")}`,
    },
    /exempts the request .*; rule `ct state invalid drop` .* drops the reply/,
  ),
  fault(
    "a TPROXY rule whose proxy is gone",
    {
      n1: `${chain("ip", "prerouting", "tcp dport 80 meta mark set 1 tproxy to :15001")}; ip rule add fwmark 1 lookup 100; ip route add local default dev lo table 100`,
    },
    /^route `local default dev lo table 100` \(selected by policy rule .* the packet has mark 0x1/,
  ),
];

const ROUTING_FAULTS = [
  fault(
    "a mark that selects an unreachable rule",
    {
      n1: `iptables-nft -t mangle -A PREROUTING -i m-dcos -j MARK --set-xmark 0x80000/0x80000; ip rule add pref 5250 fwmark 0x80000/0xff0000 unreachable`,
    },
    /^policy rule `pref 5250 fwmark 0x80000\/0xff0000 unreachable` on node n1 .* mark 0x80000 from rule .* \(table ip mangle\)$/,
    { to: VIP },
  ),
  fault(
    "a blackhole route",
    { n1: "ip route add blackhole 9.0.2.0/26" },
    /^route `blackhole 9.0.2.0\/26` on node n1 refuses the request to 9.0.2.2:80$/,
    { to: VIP },
  ),
  fault(
    "a blackhole route that makes a host's connect call fail",
    { n1: "ip route add blackhole 9.0.2.0/26" },
    /^route `blackhole 9.0.2.0\/26` on node n1 refuses/,
    { from: ["n1", "44.128.0.1"] },
  ),
  fault(
    "a blackhole route behind the reverse-path filter",
    { n2: "sysctl -w net.ipv4.conf.all.rp_filter=2; ip route add blackhole 9.0.1.0/26" },
    /^route `blackhole 9.0.1.0\/26` on node n2 refuses the way back to 9.0.1.2/,
  ),
  fault(
    "a prohibit route for IPv6 replies in another table",
    { n2: "ip -6 route add prohibit default table 9; ip -6 rule add pref 9 iif m-dcos ipproto tcp sport 80 lookup 9" },
    /^route `prohibit default table 9 metric 1024` \(selected by policy rule `pref 9 iif m-dcos ipproto 6 sport 80-80 lookup 9`\)/,
    { to: WEB[6] },
  ),
  fault(
    "an unreachable route to the peer",
    { n1: "ip route add unreachable 10.0.0.2" },
    /^route `unreachable 10.0.0.2\/32` on node n1 refuses the VXLAN packet/,
  ),
  fault(
    "a VPN's table that takes container traffic",
    { n1: `${VPN}; ip route add default dev tun0 table 51820; ip rule add pref 9 not fwmark 0xca6c lookup 51820` },
    /^route `default dev tun0 table 51820` \(selected by policy rule `pref 9 not fwmark 0xca6c lookup 51820`\) on node n1 sends/,
  ),
  fault(
    "a route that overlaps the cluster's subnet",
    { n1: `${VPN}; ip route add 9.0.2.0/25 dev tun0` },
    /^route `9.0.2.0\/25 dev tun0` on node n1 sends the request to 9.0.2.2:80 through tun0 instead of vtep1024$/,
  ),
  fault(
    "a bridge whose subnet overlaps the underlay",
    { n1: "ip link add docker0 up type bridge; ip address add 10.0.0.9/28 dev docker0" },
    /^route `10.0.0.0\/28 dev docker0` on node n1 sends the VXLAN packet/,
  ),
  fault(
    "a peer's address on this host",
    { n1: "ip link add kube-ipvs0 type bridge; ip address add 10.0.0.2/32 dev kube-ipvs0" },
    /^10.0.0.2 belongs to another host .* assigned to kube-ipvs0 on node n1/,
  ),
  fault(
    "the client's address on the server's host",
    { n2: "ip address add 10.0.0.1/32 dev lo" },
    /its source 10.0.0.1 is also assigned to lo there$/,
  ),
  fault(
    "a host port that stays on the client's host",
    { n1: "ip address add 10.0.0.2/32 dev lo", n2: nat("prerouting", `tcp dport 80 dnat to ${WEB[4]}`) },
    /^10.0.0.2 belongs to another host/,
    { to: "10.0.0.2" },
  ),
  fault(
    "a default route through a container's port",
    { n1: `${DEFAULT_ROUTE}; ip route add default dev veth0`, n2: SERVE_EXTERNAL },
    /^route `default dev veth0` on node n1 sends .* through veth0, which is a port of bridge m-dcos/,
    { to: EXTERNAL, expected: { reason: "detour", command: "ip route del default dev veth0" } },
  ),
  fault(
    "the only default route, through a container's port",
    { n1: "ip route add default dev veth0" },
    /is a port of/,
    {
      to: EXTERNAL,
    },
  ),
  fault(
    "a default route without a gateway",
    { n1: `${VPN}; ${DEFAULT_ROUTE}; ip route add default dev tun0`, n2: SERVE_EXTERNAL },
    /^route `default dev tun0` on node n1 sends .* through tun0 instead of eth0; /,
    { to: EXTERNAL },
  ),
  fault(
    "a dead gateway, and keeps its default route",
    { n1: `${DEFAULT_ROUTE}; ip route add default via 10.0.0.9` },
    /^the request .* next hop 10.0.0.9 on eth0 does not answer/,
    { to: EXTERNAL },
  ),
  fault(
    "a bridge that may overlap an outside network",
    { n1: `${DEFAULT_ROUTE}; ${OVERLAPPING_BRIDGE}`, n2: SERVE_EXTERNAL },
    /^no container on bridge br-new on node n1 has the address 203.0.113.10/,
    { to: EXTERNAL, expected: { reason: "no-owner", command: `ip route add ${EXTERNAL} via 10.0.0.2 dev eth0` } },
  ),
  fault(
    "a VPN without a carrier in a server that is not traced",
    { web: "ip tuntap add tun0 mode tun; ip link set tun0 up; ip route add 0.0.0.0/1 via 10.8.0.1 dev tun0 onlink" },
    /^route `0.0.0.0\/1 via 10.8.0.1 dev tun0` in container 9.0.2.2 .*; tun0 has no carrier/,
    { to: VIP, needs: "drop reasons" },
  ),
  fault("a host without a default route", {}, /^there is no route to 2001:db8::10 on node n1/, {
    to: "2001:db8::10",
  }),
  fault(
    "a client without a default route",
    { client: "ip route del default" },
    /^there is no route to 9.0.2.2 in container 9.0.1.2/,
  ),
  fault(
    "a strict reverse-path filter on an asymmetric underlay",
    {
      n2: `${VPN}; sysctl -w net.ipv4.conf.all.rp_filter=1; ip rule add pref 9 to 10.0.0.1 ipproto udp sport 64000 lookup 9; ip route add default dev tun0 table 9`,
    },
    /arrives through eth0, but the way back to 10.0.0.1 is route `default dev tun0 table 9`/,
  ),
  fault(
    "a VPN's table that takes the tunnel's packets",
    { n1: `${VPN}; ip route add default dev tun0 table 52; ip rule add pref 9 to 10.0.0.2 lookup 52` },
    /sends the VXLAN packet to 10.0.0.2:64000 .* through tun0 instead of eth0; /,
  ),
  fault(
    "a blackhole route for UDP",
    { n2: "ip route add blackhole 9.0.2.2" },
    /^route `blackhole 9.0.2.2\/32` on node n2 refuses/,
    { protocol: "udp", to: VIP },
  ),
];

const LINK_FAULTS = [
  fault(
    "ebtables dropping ARP between containers",
    { n2: `${SIBLING}; ebtables-nft -A FORWARD -p ARP -j DROP` },
    /of chain FORWARD \(table bridge filter\) on node n2 drops the ARP packets that resolve 9.0.2.2$/,
    { from: FROM_SIBLING },
  ),
  fault(
    "the policy of arptables on the peer",
    { n2: "arptables-nft -P INPUT DROP" },
    /^the policy of chain INPUT \(table arp filter\) on node n2 drops the ARP packets that resolve 10.0.0.2$/,
    { late: ["n1", "ip neigh del 10.0.0.2 dev eth0"] },
  ),
  fault(
    "a container's firewall that drops NDP",
    { web: chain("inet", "input", "policy drop; tcp dport 80 accept") },
    /^the policy .* in container fd01:2::2 .* drops the NDP packets that resolve fd01:2::2$/,
    { late: ["n2", FORGET_WEB], to: WEB[6] },
  ),
  fault(
    "a next hop that is gone",
    { n1: "ip route replace 9.0.2.0/24 via 44.128.0.9" },
    /next hop 44.128.0.9 on vtep1024 does not answer ARP/,
  ),
  fault(
    "a wrong permanent entry for the peer",
    { n1: "ip neigh replace 10.0.0.2 lladdr 02:00:00:00:09:09 dev eth0" },
    /a permanent neighbor entry on node n1 maps 10.0.0.2/,
    { needs: "drop reasons" },
  ),
  fault(
    "a wrong entry for a container's gateway",
    { client: "ip neigh replace 9.0.1.1 lladdr 02:00:00:00:09:09 dev eth0" },
    /in container 9.0.1.2 on node n1, but 9.0.1.1 has 02:00:00:00:03:01$/,
  ),
  fault(
    "a duplicate MAC address",
    {
      n2: `${SIBLING}; ${inSibling("ip link set eth0 address 02:00:00:00:04:02")}; bridge fdb replace 02:00:00:00:04:02 dev veth1 master static sticky`,
    },
    /^eth0 in container 9.0.2.3 on node n2 has the same MAC address/,
  ),
  fault(
    "a duplicate address",
    {
      n2: `${SIBLING}; ${inSibling(`ip address add ${WEB[4]}/32 dev eth0`)}; ${inSibling("ip address add 9.0.2.4/32 dev eth0")}; ip neigh replace ${WEB[4]} dev m-dcos lladdr $(${inSibling("ip -br link show eth0")} | awk '{print $3}')`,
    },
    /ports veth1 and veth0 on node n2 both have the address 9.0.2.2/,
  ),
  fault(
    "a static forwarding entry",
    { n2: `${SIBLING}; bridge fdb replace 02:00:00:00:04:02 dev veth1 master static sticky` },
    /to port veth1, but MAC address 02:00:00:00:04:02 is behind port veth0$/,
  ),
  fault(
    "isolated ports",
    { n2: `${SIBLING}; bridge link set dev veth0 isolated on; bridge link set dev veth1 isolated on` },
    /ports veth1 and veth0 on node n2 are isolated/,
    { from: FROM_SIBLING },
  ),
  fault(
    "a disabled port",
    { n2: `${SIBLING}; bridge link set dev veth0 state 1` },
    /port veth0 on node n2 is not in the forwarding state/,
  ),
  fault(
    "a port without flooding",
    { n2: "bridge link set dev veth0 flood off learning off; ip link set veth0 type bridge_slave fdb_flush" },
    /^flood is off for bridge port veth0/,
  ),
  fault(
    "a client's detached port",
    { n1: "ip link set veth0 nomaster" },
    /port veth0 on node n1 is not attached to its bridge/,
  ),
  fault("a server's port that is down", { n2: `${SIBLING}; ip link set veth0 down` }, /^veth0 is down on node n2/),
  fault(
    "arp_ignore",
    { web: "sysctl -w net.ipv4.conf.all.arp_ignore=8", n2: FORGET_WEB },
    /ignores ARP requests \(arp_ignore=8\)/,
  ),
  fault(
    "NOARP",
    { web: "ip link set eth0 arp off", n2: FORGET_WEB },
    /^neighbor discovery is off .* in container 9.0.2.2/,
  ),
  fault(
    "a container's link that is down",
    { n2: SIBLING, web: "ip link set eth0 down" },
    /^eth0 is down in container 9.0.2.2/,
    { to: VIP },
  ),
  fault(
    "a container that has lost its address",
    { web: "ip -4 address flush dev eth0" },
    /has lost its address 9.0.2.2/,
    { to: VIP },
  ),
  fault(
    "a container with IPv6 disabled",
    { web: "sysctl -w net.ipv6.conf.all.disable_ipv6=1" },
    /^IPv6 is disabled for eth0 in container 9.0.2.2/,
    { to: WEB[6] },
  ),
  fault("an address without a container", {}, /^no container on bridge m-dcos on node n2 has the address 9.0.2.99/, {
    to: "9.0.2.99",
  }),
];

export const PATH_FAULTS: readonly Fault[] = [...NAT_FAULTS, ...ROUTING_FAULTS, ...LINK_FAULTS];
