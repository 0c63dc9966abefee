// The failures come from public bug reports of container networks. The scene is set in test/cluster/trace.test.ts.

/** A failure that `trace` must explain. Shell commands and arguments can use the variables of the scene. */
export interface TraceFault {
  readonly name: string;
  /** The host on which `breaks` and `after` run. */
  readonly on: number;
  readonly breaks: string;
  /** The host on which the trace runs. Defaults to host 1. */
  readonly tracedOn?: number;
  /** The arguments of `trace`. */
  readonly trace: string;
  /** Matches `HOP: TEXT` of the first broken hop. */
  readonly cause: RegExp;
  /** A command on host 1 that fails during the fault, and works after the fix. */
  readonly traffic: string;
  /** Set if no command can fix the fault. `after` then removes the fault. */
  readonly hasNoCommand?: true;
  readonly after?: string;
  /** Runs in `make test`. The other faults run only in `make test-full`. */
  readonly isQuick?: true;
}

/** Tests repeat traffic that must succeed, so a slow machine only needs more attempts. */
const ATTEMPT_SECONDS = 2;
const GET = `curl -gfsS -m ${ATTEMPT_SECONDS} -o /dev/null --noproxy '*'`;
const GET_VIP = `nsenter --net=$CLIENT ${GET} http://$VIP/`;
const FROM_CLIENT = "--from $CLIENT web.lab";
const resolves = (name: string): string =>
  `nsenter --net=$CLIENT dig +short +time=${ATTEMPT_SECONDS} +tries=1 @198.51.100.1 ${name} | grep -q '^[0-9]'`;
const site = (hook: string, rules: string): string =>
  `nft "table inet site { chain c { type filter hook ${hook} priority 0; ${rules}; }; }"`;
const NO_SITE = "nft delete table inet site";
const ESSENTIALS = "iif lo accept; meta l4proto { icmp, icmpv6 } accept; th dport { 64000, 62501 } accept";
const RAW_DROP = "-t raw -A PREROUTING -d $WEB ! -i m-dcos -j DROP";
const staleDnat = (to: string): string =>
  `nft "table ip old { chain pre { type nat hook prerouting priority -150; tcp dport 8080 dnat to ${to}; }; }"`;

export const TRACE_FAULTS: readonly TraceFault[] = [
  {
    name: "raw PREROUTING drops on the destination's host, traced on that host",
    on: 2,
    breaks: `iptables-nft ${RAW_DROP}`,
    tracedOn: 2,
    trace: "$WEB:80",
    cause: /^ingress: from n1, .* does not respond: .*PREROUTING/,
    traffic: GET_VIP,
    after: "iptables-nft -t raw -F",
    isQuick: true,
  },
  {
    name: "raw PREROUTING drops on the destination's host, traced on the client's host",
    on: 2,
    breaks: `iptables-nft ${RAW_DROP}`,
    trace: FROM_CLIENT,
    cause: /^backend: .*(?=.*n2).*PREROUTING/,
    traffic: GET_VIP,
    after: "iptables-nft -t raw -F",
  },
  {
    name: "an input chain drops DNS",
    on: 1,
    breaks: site("input", `policy drop; ct state established,related accept; ${ESSENTIALS}`),
    trace: FROM_CLIENT,
    cause: /^name: .*cannot resolve web\.lab\.l4lb\S+ 198\.51\.100\.1 .*does not respond: .*inet site/,
    traffic: resolves("web.lab.l4lb.thisdcos.directory"),
    after: NO_SITE,
  },
  {
    name: "a stateful firewall drops untracked DNS responses",
    on: 1,
    breaks: site(
      "output",
      "policy drop; ct state new,established,related accept; oif lo accept; meta l4proto icmpv6 accept",
    ),
    trace: FROM_CLIENT,
    cause: /^name: .*does not respond: .*inet site/,
    traffic: resolves("web.lab.l4lb.thisdcos.directory"),
    after: NO_SITE,
  },
  {
    name: "iptables-legacy drops forwarded packets",
    on: 2,
    breaks: "iptables-legacy -A FORWARD -d $WEB -j DROP",
    trace: FROM_CLIENT,
    cause: /^backend: .*iptables-legacy/,
    traffic: GET_VIP,
    after: "iptables-legacy -F FORWARD",
  },
  {
    name: "a stale DNAT rule leads a host port nowhere",
    on: 2,
    breaks: staleDnat("$WEB_NET.99:80"),
    tracedOn: 2,
    trace: "10.77.0.2:8080",
    cause: /^ingress: from n1, .*host port of task shop.*(?=.*\.99).*ip old/,
    traffic: `${GET} http://10.77.0.2:8080/`,
    after: "nft delete table ip old",
  },
  {
    name: "a stale DNAT rule leads a host port to another container",
    on: 2,
    breaks: staleDnat("$WEB:80"),
    trace: "10.77.0.2:8080",
    cause: /^connect: .*leads to the wrong destination: .*ip old/,
    traffic: `${GET} http://10.77.0.2:8080/shop`,
    after: "nft delete table ip old",
  },
  {
    name: "the backend lost its default route",
    on: 2,
    breaks: "nsenter --net=$WEB_NS ip route del default",
    trace: FROM_CLIENT,
    cause: /^backend: .*no route/,
    traffic: GET_VIP,
    hasNoCommand: true,
    after: "nsenter --net=$WEB_NS ip route replace default via $WEB_NET.1",
  },
  {
    name: "a firewall in a container blocks the host port of a backend",
    on: 2,
    breaks: `nsenter --net=$SHOP_NS ${site("input", "tcp dport 80 drop")}`,
    trace: "shop.lab",
    cause: /^backend: backend 10\.77\.0\.2:8080 .*(?=.*inet site).*in container/,
    traffic: `${GET} http://10.77.0.2:8080/`,
    after: `nsenter --net=$SHOP_NS ${NO_SITE}`,
  },
  {
    name: "the client lost its default route",
    on: 1,
    breaks: "nsenter --net=$CLIENT ip route del default",
    trace: FROM_CLIENT,
    cause: /^route: container .* has no route to tcp/,
    traffic: GET_VIP,
  },
  {
    name: "forwarding is off on the uplink",
    on: 2,
    breaks: "sysctl -w net.ipv4.conf.eth0.forwarding=0",
    tracedOn: 2,
    trace: "10.77.0.2:8080",
    cause: /^ingress: .*forwarding.*eth0/,
    traffic: `${GET} http://10.77.0.2:8080/`,
    after: "sysctl -w net.ipv4.conf.eth0.forwarding=1",
  },
  {
    name: "a neighbor entry is stale",
    on: 2,
    breaks: "ip neigh replace $WEB lladdr 02:00:00:00:00:99 dev m-dcos nud permanent",
    trace: FROM_CLIENT,
    cause: /^backend: .*MAC address/,
    traffic: GET_VIP,
    after: "ip neigh flush to $WEB nud all",
  },
  {
    name: "a leftover tc filter drops packets",
    on: 2,
    breaks: `tc qdisc add dev m-dcos clsact; tc filter add dev m-dcos egress bpf da bytecode '1,6 0 0 2'`,
    trace: FROM_CLIENT,
    cause: /^backend: .*\btc\b.*m-dcos/,
    traffic: GET_VIP,
    after: "tc qdisc del dev m-dcos clsact || true",
  },
  {
    name: "a stale IPsec policy blocks the backend",
    on: 2,
    breaks: "ip xfrm policy add dst $WEB/32 dir fwd action block",
    trace: FROM_CLIENT,
    cause: /^backend: .*(?=.*n2).*IPsec/,
    traffic: GET_VIP,
    hasNoCommand: true,
    after: "ip xfrm policy flush",
  },
  {
    name: "a second bridge has the backend's subnet",
    on: 2,
    breaks: `ip link add old0 up type bridge; ip link add old1 up master old0 type veth peer name old2
      ip link set old2 up; ip route add $WEB/32 dev old0`,
    trace: FROM_CLIENT,
    cause: /^backend: .*old0/,
    traffic: GET_VIP,
    hasNoCommand: true,
    after: "ip link del old0; ip link del old1",
  },
  {
    name: "the underlay passes only the tunnel's ICMP packets",
    on: 1,
    // The offset selects the protocol of the inner IPv4 packet.
    breaks: `nsenter --net=$UNDERLAY nft "table bridge site { chain c { type filter hook forward priority 0
      udp dport 64000 @th,312,8 6 drop; }; }"`,
    trace: "--from $CLIENT $WEB:80",
    cause: /^connect: .*does not respond: .*last seen.*n1/,
    traffic: GET_VIP,
    hasNoCommand: true,
    after: "nsenter --net=$UNDERLAY nft delete table bridge site",
  },
  {
    name: "HAProxy cannot reach its task",
    on: 1,
    breaks: site("output", "ip daddr $WEB tcp dport 80 drop"),
    trace: "l7 http://web.test/",
    cause: /^task: task web at .* does not respond: .*inet site/,
    traffic: `${GET} -H 'Host: web.test' http://127.0.0.1/`,
    after: NO_SITE,
  },
  {
    name: "the only upstream returns SERVFAIL",
    on: 1,
    breaks: "echo servfail >$MOOD",
    trace: "--from $CLIENT failing.site.test:80",
    cause: /^name: .*returned SERVFAIL: last error of upstream 9\.[\d.]+:53/,
    traffic: resolves("a$RANDOM.site.test"),
    hasNoCommand: true,
    after: "echo >$MOOD",
  },
];
