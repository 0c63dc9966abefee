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
  readonly remedy?: RegExp;
  /** A command on host 1 that fails during the fault, and works after the fix. */
  readonly traffic: string;
  /** Set if the trace names neither a command nor a rule that fixes the fault. `after` then removes the fault. */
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
const NO_OLD = "nft delete table ip old";
const oldNat = (rule: string): string =>
  `nft "table ip old { chain pre { type nat hook prerouting priority -150; ${rule}; }; }"`;
/** Succeeds if the UDP destination echoes a datagram. Like many clients, this one keeps its source port. */
const echoes = (address: string, port: number, sourcePort: number): string =>
  `nsenter --net=$CLIENT python3 -c "import socket; s = socket.socket(2, 2); s.bind(('', ${sourcePort}))
s.settimeout(${ATTEMPT_SECONDS}); s.sendto(b'x', ('${address}', ${port})); s.recv(9)"`;
const staleFlow = (client: string, destination: string, port: number, target: string, sourcePort: number): string =>
  `conntrack -D -p udp --sport ${sourcePort} || true; conntrack -I -p udp -t 600 -s ${client} -d ${destination} \\
    --sport ${sourcePort} --dport ${port} -r ${target} -q ${client} --reply-port-src ${port} \\
    --reply-port-dst ${sourcePort}`;
const GET_FROM_40000 = `nsenter --net=$CLIENT python3 -c "import socket; s = socket.socket()
s.setsockopt(1, 13, bytes([1] + 7 * [0])); s.bind(('', 40000))
s.settimeout(${ATTEMPT_SECONDS}); s.connect(('$VIP', 80))"`;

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
    hasNoCommand: true,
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
    after: NO_OLD,
  },
  {
    name: "a stale DNAT rule leads a host port to another container",
    on: 2,
    breaks: staleDnat("$WEB:80"),
    trace: "10.77.0.2:8080",
    cause: /^connect: .*leads to the wrong destination: .*ip old/,
    traffic: `${GET} http://10.77.0.2:8080/shop`,
    after: NO_OLD,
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
    name: "a firewall in a container blocks a backend that also has a host port",
    on: 2,
    breaks: `nsenter --net=$SHOP_NS ${site("input", "tcp dport 80 drop")}`,
    trace: "shop.lab",
    cause: /^backend: backend 9\.[\d.]+:80 \(shop\) .*(?=.*inet site).*in container/,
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
    hasNoCommand: true,
    after: "tc qdisc del dev m-dcos clsact",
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
    remedy: /firewalls between the hosts.*tx-checksum-ip-generic/,
    hasNoCommand: true,
    after: "nsenter --net=$UNDERLAY nft delete table bridge site",
  },
  {
    name: "the underlay has dropped the tunnel's packets for so long that the backend counts as unreachable",
    on: 1,
    breaks: `nsenter --net=$UNDERLAY nft "table bridge site { chain c { type filter hook forward priority 0
      udp dport 64000 drop; }; }"
      until dcos-net trace --json web.lab | grep -q mayWork; do sleep 1; done`,
    trace: FROM_CLIENT,
    cause: /^backend: .*does not respond: .*last seen.*n1/,
    traffic: `${GET_VIP} && dcos-net status`,
    remedy: /firewalls between the hosts allow UDP port 64000/,
    hasNoCommand: true,
    after: "nsenter --net=$UNDERLAY nft delete table bridge site",
  },
  {
    name: "a leftover namespace has the address of a running container",
    on: 2,
    breaks: `setsid unshare --net sh -c 'echo $$ >$MOOD.pid; exec sleep 1d' >/dev/null 2>&1 </dev/null &
      until [ -s $MOOD.pid ]; do sleep 0.1; done; pid=$(cat $MOOD.pid)
      ip link add vethghost master m-dcos up type veth peer eth0 address 02:00:00:00:00:77 netns $pid
      nsenter -t $pid -n sh -ec "ip address add $WEB/25 dev eth0; ip link set eth0 up
        ip route add default via $WEB_NET.1"
      ip neigh replace $WEB lladdr 02:00:00:00:00:77 dev m-dcos`,
    trace: "--from $CLIENT $WEB:80",
    cause: /^connect: .*refuses connections: the containers behind ports vethghost and .* both have the address/,
    traffic: `${GET_VIP} && dcos-net status`,
    after: "ip link del vethghost; kill $(cat $MOOD.pid); rm $MOOD.pid",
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
    cause: /^name: .*returned SERVFAIL: upstream 9\.[\d.]+:53 returned SERVFAIL/,
    traffic: resolves("a$RANDOM.site.test"),
    hasNoCommand: true,
    after: "echo >$MOOD",
  },
  {
    name: "the only upstream ignores one domain",
    on: 1,
    breaks: "echo drop >$MOOD",
    trace: "--from $CLIENT dead.site.test:80",
    cause: /^name: .*did not answer in time: upstream 9\.[\d.]+:53/,
    traffic: resolves("a$RANDOM.dead.site.test"),
    hasNoCommand: true,
    after: "echo >$MOOD",
  },
  {
    name: "a host firewall rejects the agent's queries to its upstream",
    on: 1,
    breaks: site("output", "ip daddr $RESOLVER th dport 53 reject"),
    trace: "--from $CLIENT rejected.site.test:80",
    cause: /^name: .*returned SERVFAIL: upstream 9\.[\d.]+:53 .*inet site/,
    traffic: resolves("a$RANDOM.site.test"),
    after: NO_SITE,
  },
  {
    name: "a packet mark selects a routing rule that rejects the packet",
    on: 1,
    breaks: `${site("prerouting", "iifname m-dcos ip daddr $WEB meta mark set 0x80000")}
      ip rule add pref 5250 fwmark 0x80000/0xff0000 unreachable`,
    trace: FROM_CLIENT,
    cause: /^backend: tcp [\d.]+:80 (?!.*container \S+ has no route).*node n1/,
    traffic: GET_VIP,
    hasNoCommand: true,
    after: `${NO_SITE}; ip rule del pref 5250 || true`,
  },
  {
    name: "a rule redirects a container's connections to a closed port of its host",
    on: 1,
    breaks: oldNat("tcp dport 80 redirect to :15006"),
    trace: "--from $CLIENT $WEB:80",
    cause: /^connect: .*refuses connections: .*ip old/,
    traffic: `nsenter --net=$CLIENT ${GET} http://$WEB/`,
    after: NO_OLD,
  },
  {
    name: "a rule sends a task's connections to another task",
    on: 2,
    breaks: oldNat("ip daddr $WEB dnat to $SHOP"),
    trace: "--from $CLIENT $WEB:80",
    cause: /^connect: .*leads to the wrong destination: .*ip old/,
    traffic: `nsenter --net=$CLIENT ${GET} http://$WEB/web`,
    after: NO_OLD,
  },
  ...["web.lab", "web.lab.containerip.dcos.thisdcos.directory:80"].map((name) => ({
    name: `only IPv6 is blocked on the way to ${name}`,
    on: 2,
    breaks: site("forward", "ip6 daddr $WEB6 tcp dport 80 drop"),
    trace: `--from $CLIENT ${name}`,
    cause: /^(?:backend: backend|connect:) \[fd.*does not respond: .*inet site/,
    traffic: `nsenter --net=$CLIENT ${GET} http://[$WEB6]/`,
    after: NO_SITE,
  })),
  {
    name: "a rule drops some of a container's connections",
    on: 1,
    breaks: site("forward", "ip daddr $WEB tcp sport and 4 == 0 drop"),
    trace: FROM_CLIENT,
    cause: /^backend: .*does not respond.*: .*inet site/,
    traffic: GET_FROM_40000,
    after: NO_SITE,
  },
  {
    name: "a rule drops the tunnel packets of some connections",
    on: 2,
    // The offset selects a bit of the inner source port.
    breaks: site("input", "udp dport 64000 @th,312,8 6 @th,400,16 and 4 == 0 drop"),
    trace: "--from $CLIENT $WEB:80",
    cause: /^connect: .*does not respond.*: .*inet site/,
    traffic: GET_FROM_40000,
    after: NO_SITE,
  },
  {
    name: "a rule drops large TCP segments",
    on: 2,
    breaks: site("forward", "tcp dport 80 meta length gt 1000 drop"),
    trace: FROM_CLIENT,
    cause: /^size: tcp .* but a request of \d+ bytes is lost: .*inet site/,
    traffic: `${GET_VIP} -H "X-Padding: $(printf %02000d 0)"`,
    after: NO_SITE,
  },
  {
    name: "a rule drops the data of TCP responses to a container",
    on: 1,
    breaks: site("forward", "ip saddr $WEB tcp sport 80 meta length gt 100 drop"),
    trace: FROM_CLIENT,
    cause: /^answer: http:\S+ returned no complete response: .*inet site/,
    traffic: GET_VIP,
    after: NO_SITE,
  },
  {
    name: "a rule drops large IPv6 packets from the backend",
    on: 2,
    breaks: site("forward", "ip6 saddr $WEB6 meta length gt 1000 drop"),
    trace: FROM_CLIENT,
    cause: /^ping: pings of \d+ bytes to fd.* are lost, but small pings succeed: .*inet site/,
    traffic: `nsenter --net=$CLIENT ping -c 1 -W ${ATTEMPT_SECONDS} -s 1200 $WEB6`,
    after: NO_SITE,
  },
  {
    name: "a rule drops datagrams to a virtual IP's backend",
    on: 2,
    breaks: site("forward", "udp dport 5300 drop"),
    trace: "--from $CLIENT echo.lab:5300/udp",
    cause: /^backend: backend \S+\/udp .*does not respond: .*inet site/,
    traffic: echoes("$ECHO", 5300, 20_001),
    after: NO_SITE,
  },
  {
    name: "a tracked UDP flow to a host port leads to a container that is gone",
    on: 2,
    breaks: `${oldNat("udp dport 5300 dnat to $WEB_NET.99")}; conntrack -D -p udp --sport 20002
      ${echoes("10.77.0.2", 5300, 20_002)} || true; ${NO_OLD}`,
    trace: "--from $CLIENT 10.77.0.2:5300",
    cause: /^flows: conntrack on node n2 has 1 stale flow to 10\.77\.0\.2:5300\/udp .*translation to [\d.]+\.99/,
    traffic: echoes("10.77.0.2", 5300, 20_002),
  },
  {
    name: "a tracked UDP flow is older than its virtual IP",
    on: 1,
    breaks: staleFlow("$CLIENT_IP", "192.0.2.53", 5300, "192.0.2.53", 20_003),
    trace: "--from $CLIENT 192.0.2.53:5300/udp",
    cause: /^flows: conntrack on node n1 has 1 stale flow to udp 192\.0\.2\.53:5300 without the translation/,
    traffic: echoes("192.0.2.53", 5300, 20_003),
  },
  {
    name: "a tracked UDP flow is older than its virtual IP, and one of the repeated probes is lost",
    on: 1,
    breaks: `${staleFlow("$CLIENT_IP", "192.0.2.53", 5300, "192.0.2.53", 20_004)}
      ${site("forward", "ct original ip daddr 192.0.2.53 udp dport 5300 numgen inc mod 1000 == 8 drop")}`,
    trace: "--from $CLIENT 192.0.2.53:5300/udp",
    cause: /^flows: conntrack on node n1 has 1 stale flow to udp 192\.0\.2\.53:5300/,
    traffic: echoes("192.0.2.53", 5300, 20_004),
    after: NO_SITE,
  },
];
