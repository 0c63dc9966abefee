import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { PUBLISHER_API_PORT } from "../../../dcos/host/publisher.ts";
import { computePreferredAddress } from "../../../l4lb/address.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { byLevel } from "../level.ts";
import { Machine } from "../machine/machine.ts";
import { PLUGINS, REFERENCE } from "../machine/needs.ts";
import type { MesosSpec, MesosTask } from "./dcos-mesos.ts";
import type { TrafficStats } from "./dcos-traffic.ts";

// Emulates DC/OS 2.2 hosts: files, links, routes, iptables chains, leases, resolv.conf and services.
// The test kernel may lack features that DC/OS needs, so these substitutes are used:
// - An empty bridge replaces each dummy link.
// - iptables NAT replaces IPVS, and a route with a distinct metric replaces the route in the local table.
// - A plain exception rule replaces the ipset.
// - dnsmasq replaces the DC/OS DNS server.

const file = (name: string) => fileURLToPath(new URL(name, import.meta.url));
const BUN = process.execPath;
const DCOS_NET = file("../../../dist/dcos-net");
const PROGRAMS = "/run/test/bin";
const REPORT = "/run/test/traffic.json";
const OUR_UNIT = "dcos-net-agent.service";
const DAEMON = "/opt/mesosphere/bin/dcos-net-env";
/** The preparation step logs each start of the unit. */
const DAEMON_UNIT = `[Service]
KillSignal=SIGKILL
ExecStartPre=/bin/sh -c 'echo prepared >>/run/test/prepared'
ExecStart=${DAEMON} foreground
`;
const CNI_DIR = "/opt/mesosphere/etc/dcos/network/cni";
const LEASES = "/var/run/dcos/cni/networks";
const VIP = formatIp(
  computePreferredAddress("web.marathon", { min: parseIp("11.0.0.0"), max: parseIp("11.255.255.255") }),
);
const FORGET_VIPS = `iptables-save -t nat | grep -v 'd ${VIP}/32.*DNAT' | iptables-restore`;
export const VIP_NAME = "web.marathon.l4lb.thisdcos.directory";
/** The host port of each agent's container. */
export const HOST_PORT = 31_000;

/** A host's DC/OS allocations. As in a long-lived cluster, the numbers are unrelated to the host's address. */
export interface Host {
  readonly role: "master" | "agent";
  readonly address: string;
  /** The x in the tunnel endpoint 44.128.0.x. `subnet` is the x in 9.0.x.0/24. */
  readonly vtep: number;
  readonly subnet: number;
}

const HOSTS: readonly Host[] = [
  { role: "master", address: "10.0.0.1", vtep: 3, subnet: 2 },
  { role: "master", address: "10.0.0.2", vtep: 1, subnet: 0 },
  { role: "master", address: "10.0.0.3", vtep: 2, subnet: 1 },
  { role: "agent", address: "10.0.0.4", vtep: 9, subnet: 7 },
  { role: "agent", address: "10.0.0.5", vtep: 6, subnet: 5 },
];

const LEADER = "10.0.0.2";

export const containerOf = ({ subnet }: Host) => `9.0.${subnet}.2`;
/** Returns a command that runs `command`, and fails if the host rejects a DNS query in the meantime. */
export const withDnsProbe = ({ role, address }: Host, command: string) =>
  `${BUN} ${file("dcos-dns-probe.ts")} ${role === "master" ? address : "198.51.100.1"} ${command}`;
const vtepOf = ({ vtep }: Host) => `44.128.0.${vtep}`;
const vtep6Of = ({ vtep }: Host) => `fd01:a::${vtep.toString(16)}`;
const macOf = ({ vtep }: Host) => `70:b3:d5:80:00:0${vtep.toString(16)}`;
const subnet6Of = ({ subnet }: Host) => (subnet === 0 ? "fd01:b::/80" : `fd01:b:0:0:${subnet.toString(16)}::/80`);

const NETWORK = {
  overlays: [
    { enabled: true, name: "dcos", prefix: 24, subnet: "9.0.0.0/8" },
    { enabled: true, name: "dcos6", prefix6: 80, subnet6: "fd01:b::/64" },
  ],
  vtep_mac_oui: "70:B3:D5:00:00:00",
  vtep_subnet: "44.128.0.0/20",
  vtep_subnet6: "fd01:a::/64",
};

/** The host's entry in `/overlay-master/state`. */
function record(host: Host): object {
  const vxlan = {
    vni: 1024,
    vtep_ip: `${vtepOf(host)}/20`,
    vtep_ip6: `${vtep6Of(host)}/64`,
    vtep_mac: macOf(host),
    vtep_name: "vtep1024",
  };
  const common = { backend: { vxlan }, state: { status: "STATUS_OK" } };
  const half = (kind: string, from: number) => ({ ip: `9.0.${host.subnet}.${from}/25`, name: `${kind}-dcos` });
  const bridges = host.role === "agent" ? { docker_bridge: half("d", 128), mesos_bridge: half("m", 0) } : {};
  return {
    ip: host.address,
    overlays: [
      { ...common, ...bridges, info: NETWORK.overlays[0], subnet: `9.0.${host.subnet}.0/24` },
      { ...common, info: NETWORK.overlays[1], subnet6: subnet6Of(host) },
    ],
  };
}

/** Returns the configuration that the Mesos overlay module writes each time the Mesos agent registers. */
export function moduleConfig({ subnet }: Host): object {
  const ipam = {
    type: "host-local",
    dataDir: LEASES,
    subnet: `9.0.${subnet}.0/25`,
    routes: [{ dst: "0.0.0.0/0" }],
  };
  return {
    name: "dcos",
    type: "mesos-cni-port-mapper",
    excludeDevices: ["m-dcos"],
    chain: "M-DCOS",
    delegate: { type: "bridge", bridge: "m-dcos", isGateway: true, ipMasq: false, hairpinMode: true, mtu: 1420, ipam },
  };
}

/** The virtual IPs that the DC/OS daemon's API returns. */
const VIPS = [
  {
    vip: `${VIP_NAME}:80`,
    protocol: "tcp",
    backend: HOSTS.filter(({ role }) => role === "agent").map((host) => ({ ip: containerOf(host), port: 80 })),
  },
];

/** A DC/OS cluster in namespaces: three masters, and two agents with one container each. */
export class DcosCluster {
  readonly hosts = HOSTS;
  readonly #machines: Machine[] = [];
  #wire: Machine | undefined;

  static async start(): Promise<DcosCluster> {
    const cluster = new DcosCluster();
    try {
      await cluster.#connect();
      await Promise.all(HOSTS.map((host) => cluster.#provision(host)));
      // ZooKeeper is the slowest service to start.
      await cluster.machine(HOSTS[0] as Host).script("until ss -Hltn sport = 2181 | grep -q .; do sleep 0.1; done");
      return cluster;
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  machine(host: Host): Machine {
    const machine = this.#machines[HOSTS.indexOf(host)];
    if (machine === undefined) throw new Error(`unknown host ${host.address}`);
    return machine;
  }

  /** Starts continuous traffic from the first agent's container and from a master. */
  async startTraffic(): Promise<void> {
    const [master, , , first, second] = HOSTS as readonly [Host, Host, Host, Host, Host];
    const targets = (agent: Host) => [`${containerOf(agent)}:80`, `${agent.address}:${HOST_PORT}`, `${VIP_NAME}:80`];
    const clientCommand = ["env", `PAUSE_MS=${byLevel(200, 40)}`, BUN, file("dcos-traffic.ts"), "client", REPORT];
    await this.machine(first).start(["ip", "netns", "exec", "web", ...clientCommand, ...targets(second)]);
    await this.machine(master).start([...clientCommand, ...targets(first)]);
  }

  /** Returns the traffic results so far, by target. */
  async traffic(): Promise<Record<string, TrafficStats>> {
    const reports = [HOSTS[0] as Host, HOSTS[3] as Host].flatMap((host) => {
      // Open the file only once, because it is replaced four times per second.
      const path = this.machine(host).path(REPORT);
      const stats: Record<string, TrafficStats> = existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : {};
      return Object.entries(stats).map(([target, value]) => [`${host.address} ${target}`, value] as const);
    });
    return Object.fromEntries(reports);
  }

  /** Removes the rules that emulate IPVS, as a reboot would. */
  async forgetFormerVips(): Promise<void> {
    await Promise.all(HOSTS.map((host) => this.machine(host).script(FORGET_VIPS)));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#machines, this.#wire].map((machine) => machine?.stop()));
  }

  /** Creates the machines on one network segment. */
  async #connect(): Promise<void> {
    this.#wire = await Machine.start(PLUGINS, [], false);
    await this.#wire.script("ip link add wire type bridge; ip link set wire up");
    for (const { address } of HOSTS) {
      const machine = await Machine.start(PLUGINS, [PROGRAMS], false);
      this.#machines.push(machine);
      await machine.script(`mkdir -p ${PROGRAMS}
        ln -s ${file("dcos-systemctl.sh")} ${PROGRAMS}/systemctl; ln -s ${DCOS_NET} ${PROGRAMS}/dcos-net`);
      const port = `port${address.split(".")[3]}`;
      const linkCommand = `nsenter --target ${this.#wire.pid} --net ip link`;
      await Bun.$`sh -ec ${`${linkCommand} add ${port} type veth peer name eth0 netns ${machine.pid}
        ${linkCommand} set ${port} master wire up`}`.quiet();
      await machine.script(`ip address add ${address}/24 dev eth0; ip link set eth0 up
        sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1`);
    }
  }

  async #provision(host: Host): Promise<void> {
    const machine = this.machine(host);
    await machine.script(kernelScript(host));
    for (const [path, content] of filesOf(host)) await machine.write(path, content);
    if (host.role === "agent") await this.#runContainer(host);
    for (const [unit, script] of unitsOf(host)) await machine.write(`/run/test/units/${unit}`, script);
    await machine.script(`chmod +x ${DAEMON}`);
    const former = ["dcos-net.service", ...unitsOf(host).flatMap(([unit]) => (unit === OUR_UNIT ? [] : unit))];
    await machine.script(former.map((unit) => `systemctl enable ${unit}; systemctl start ${unit}`).join("\n"));
  }

  /** Starts a container and attaches it as Mesos does, with the reference plugin and a port mapper rule. */
  async #runContainer(host: Host): Promise<void> {
    const machine = this.machine(host);
    const { delegate, name } = moduleConfig(host) as { readonly name: string; readonly delegate: object };
    await machine.script("ip netns add web; ip -n web link set lo up");
    const env = {
      PATH: "/usr/sbin:/usr/bin:/sbin:/bin",
      CNI_COMMAND: "ADD",
      CNI_CONTAINERID: "web",
      CNI_NETNS: "/run/netns/web",
      CNI_IFNAME: "eth0",
      CNI_PATH: REFERENCE,
    };
    await machine.must([`${REFERENCE}/bridge`], { env, stdin: JSON.stringify({ name, ...delegate }) });
    await machine.script(`iptables -w -t nat -A M-DCOS ! -i m-dcos -p tcp -m tcp --dport ${HOST_PORT} -j DNAT \
      --to-destination ${containerOf(host)}:80 -m comment --comment "container_id: web"`);
    await machine.start(["ip", "netns", "exec", "web", BUN, file("dcos-traffic.ts"), "serve", host.address]);
  }
}

/** Links, addresses, routes and iptables rules. */
function kernelScript(host: Host): string {
  const others = HOSTS.filter((other) => other !== host);
  const peer = (other: Host) => `
    ip neighbor replace ${vtepOf(other)} lladdr ${macOf(other)} dev vtep1024 nud permanent
    ip neighbor replace ${vtep6Of(other)} lladdr ${macOf(other)} dev vtep1024 nud permanent
    bridge fdb replace ${macOf(other)} dev vtep1024 dst ${other.address} self permanent
    ip route replace 9.0.${other.subnet}.0/24 via ${vtepOf(other)}
    ip route replace ${subnet6Of(other)} via ${vtep6Of(other)}
    ip route replace ${other.address}/32 via ${vtepOf(other)} table 42`;
  return `
    ip link add vtep1024 address ${macOf(host)} type vxlan id 1024 dstport 64000 learning
    ip link set vtep1024 up
    ip address add ${vtepOf(host)}/20 dev vtep1024
    ip address add ${vtep6Of(host)}/64 dev vtep1024 nodad
    ip rule add from 9.0.0.0/8 lookup 42
    ${others.map(peer).join("\n")}
    for link in spartan minuteman; do ip link add $link type bridge; ip link set $link up; done
    for last in 1 2 3; do ip address add 198.51.100.$last/32 dev spartan; done
    ip address add fd01:d::c633:6401/128 dev spartan nodad
    iptables -w -A FORWARD -j ACCEPT
    iptables -w -t nat -A POSTROUTING -s 9.0.0.0/8 ! -d 9.0.0.0/8 -j MASQUERADE
    iptables -w -t nat -A POSTROUTING -m conntrack --ctstate DNAT --ctorigdst ${VIP} -j MASQUERADE
    ip route add ${VIP}/32 dev minuteman metric 10
    ${
      host.role === "master"
        ? ""
        : `
      ip link add d-dcos type bridge; ip address add 9.0.${host.subnet}.129/25 dev d-dcos; ip link set d-dcos up
      iptables -w -t nat -N M-DCOS
      iptables -w -t nat -A PREROUTING -m addrtype --dst-type LOCAL -j M-DCOS
      iptables -w -t nat -A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j M-DCOS`
    }`;
}

/** Returns the script that emulates IPVS. The daemon recreates the rules at each start and leaves them on exit. */
function balancing(): string {
  const agents = HOSTS.filter(({ role }) => role === "agent");
  const rules = agents.flatMap((agent, index) => {
    const share = index === 0 ? "-m statistic --mode nth --every 2 --packet 0" : "";
    const rule = `-d ${VIP} -p tcp --dport 80 ${share} -j DNAT --to-destination ${containerOf(agent)}:80`;
    return ["PREROUTING", "OUTPUT"].map((chain) => `iptables -w -t nat -A ${chain} ${rule}`);
  });
  return [FORGET_VIPS, ...rules].join("\n");
}

function filesOf(host: Host): [string, string][] {
  const masters = HOSTS.filter(({ role }) => role === "master").map(({ address }) => address);
  const agentConfig = {
    cni_dir: CNI_DIR,
    cni_data_dir: LEASES,
    network_config: {
      allocate_subnet: true,
      mesos_bridge: host.role === "agent",
      docker_bridge: host.role === "agent",
      overlay_mtu: 1420,
      enable_ipv6: true,
    },
    max_configuration_attempts: 4,
  };
  const dns = {
    upstream_resolvers: ["192.0.2.53"],
    forward_zones: { "corp.example": ["192.0.2.54:5353"] },
    udp_port: 53,
    tcp_port: 53,
    ...(host.role === "master" ? {} : { bind_interface: "spartan" }),
    bind_ip_blacklist: ["198.51.100.4"],
  };
  // DC/OS uses a 1 s timeout. The longer timeout here lets lookups outlast a migration on a busy machine.
  const resolvConf =
    "# Generated by gen_resolvconf.py. Do not edit.\n\noptions timeout:5\noptions attempts:3\n\n" +
    "nameserver 198.51.100.1\nnameserver 198.51.100.2\nnameserver 198.51.100.3\n";
  const etc = "/opt/mesosphere/etc";
  return [
    [`/etc/mesosphere/roles/${host.role === "master" ? "master" : "slave"}`, ""],
    [`${etc}/master_list`, JSON.stringify(masters)],
    [`${etc}/overlay/config/agent${host.role === "master" ? "-master" : ""}.json`, JSON.stringify(agentConfig)],
    [`${etc}/dcos-dns.json`, JSON.stringify(dns)],
    [`${etc}/dcos_net`, "DCOS_NET_WATCHDOG=true\nDCOS_NET_IPV6=true\nDCOS_NET_CLUSTER_IDENTITY=false\n"],
    ["/var/lib/dcos/navstar/ip", `${host.address}\n`],
    ["/var/lib/dcos/cluster-id", "0f5aa12b-0a28-4b8c-9c64-1a7f1a9cf4a1\n"],
    ["/etc/resolv.conf", resolvConf],
    ["/etc/systemd/system/dcos-net.service", DAEMON_UNIT],
    [DAEMON, daemonScript(host)],
    ...(host.role === "agent"
      ? ([[`${CNI_DIR}/dcos.conf`, JSON.stringify(moduleConfig(host))]] satisfies [string, string][])
      : []),
  ];
}

/** Emulates the DC/OS daemon. As a publisher, it has no DNS listeners and no data plane, and its API moves. */
function daemonScript(host: Host): string {
  const records = listRecords(host);
  const routes = JSON.stringify({ "/v1/records": records, "/v1/vips": VIPS });
  const api = (port: number) => `${BUN} ${file("dcos-daemon-api.ts")} ${port} '${routes}'`;
  const names = records.map(({ name, host: address }) => `--address=/${name}/${address}`).join(" ");
  // On a master, the daemon listens on every address that exists when it starts, except for link-local addresses.
  const listen = `ip -oneline address show ${host.role === "master" ? "" : "dev spartan"} |
    awk '!/scope link|tentative/ { sub("/.*", "", $4); print "--listen-address=" $4 }'`;
  return `#!/bin/bash
    [[ $ERL_FLAGS != *"udp_server_enabled false"* ]] || exec ${api(PUBLISHER_API_PORT)}
    ${balancing()}
    ${api(62_080)} &
    exec dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --user=root --no-resolv --no-hosts \
      --bind-interfaces $(${listen}) ${names}\n`;
}

/** Returns the daemon's `/v1/records` response. */
function listRecords({ address }: Host): { host: string; name: string; rtype: "A" }[] {
  const agents = HOSTS.filter(({ role }) => role === "agent");
  const masters = HOSTS.filter(({ role }) => role === "master").map((master) => master.address);
  const addressesByName = {
    "ns.spartan": ["198.51.100.1"],
    "ready.spartan": ["127.0.0.1"],
    "leader.dcos.thisdcos.directory": [LEADER],
    "master.dcos.thisdcos.directory": masters,
    "web.marathon.agentip.dcos.thisdcos.directory": agents.map((agent) => agent.address),
    "web.marathon.autoip.dcos.thisdcos.directory": agents.map(containerOf),
    "web.marathon.containerip.dcos.thisdcos.directory": agents.map(containerOf),
    ...Object.fromEntries([...masters, ...masters].slice(0, 5).map((ip, index) => [`zk-${index + 1}.zk`, [ip]])),
    "leader.mesos.thisdcos.directory": [LEADER],
    [VIP_NAME]: [VIP],
    "thisnode.thisdcos.directory": [address],
  };
  return Object.entries(addressesByName).flatMap(([name, ips]) => ips.map((host) => ({ host, name, rtype: "A" })));
}

/** Returns a script for each other systemd unit. `dcos-net-agent.service` is this project's unit and starts out stopped. */
function unitsOf(host: Host): [string, string][] {
  const agents = HOSTS.filter(({ role }) => role === "agent");
  const tasks: MesosTask[] = agents.map((agent) => ({ agent: agent.address, address: containerOf(agent) }));
  const spec: MesosSpec = {
    address: host.address,
    role: host.role,
    agents: agents.map(({ address }) => address),
    tasks,
    leader: LEADER,
    state: { network: NETWORK, ...(host.address === LEADER ? { agents: HOSTS.map(record) } : {}) },
    own: { configuration_attempts: 1, ...record(host) },
  };
  const idle = "exec sleep 1000000\n";
  return [
    [
      host.role === "master" ? "dcos-mesos-master.service" : "dcos-mesos-slave.service",
      `exec ${BUN} ${file("dcos-mesos.ts")} <(cat <<'SPEC'\n${JSON.stringify(spec)}\nSPEC\n)\n`,
    ],
    ...(host === HOSTS[0] ? ([["dcos-exhibitor.service", zooKeeperScript(host)]] satisfies [string, string][]) : []),
    ["dcos-net-watchdog.service", idle],
    ["dcos-gen-resolvconf.service", idle],
    ["dcos-gen-resolvconf.timer", idle],
    [OUR_UNIT, "exec dcos-net agent\n"],
  ];
}

/** DC/OS runs ZooKeeper on every master. One server is enough here, because clients try all addresses. */
function zooKeeperScript({ address }: Host): string {
  const config = ["tickTime=1000", "dataDir=/run/test/zookeeper", `clientPortAddress=${address}`, "clientPort=2181"];
  return `mkdir -p /run/test/zookeeper
    printf '%s\\n' ${[...config, "admin.enableServer=false"].join(" ")} >/run/test/zoo.cfg
    exec java -Xmx128m -XX:TieredStopAtLevel=1 -XX:-UsePerfData -cp /run/test:/usr/share/java/zookeeper.jar \
      org.apache.zookeeper.server.quorum.QuorumPeerMain /run/test/zoo.cfg\n`;
}
