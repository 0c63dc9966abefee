import { readFileSync } from "node:fs";
import { join } from "node:path";
import {
  bridgeSubnet,
  buildMesosSpec,
  CNI_DIR,
  type DcosMember,
  GATEWAY,
  LEASES,
  listAgents,
  MASTER,
  NETWORK,
  subnet,
  taskAddress,
  VIP,
  VIP_NAME,
  vtepAddress,
  vtepMac,
} from "./layout.ts";

// The packages of a DC/OS 2.2 host. Paths, keys and unit directives are DC/OS's; every program is a stand-in.

/** File contents by path. A file that starts with `#!` is executable. */
export type FileTree = Readonly<Record<string, string>>;

export const ROOT = "/opt/mesosphere";
/** The stand-ins that are written in TypeScript run on this copy of Bun. */
export const BUN = `${ROOT}/bun`;
/** The upstream DNS server after the upgrade. */
export const NEW_RESOLVER_PORT = 5353;
/** The packages of the installed release, and of an upgrade that changes the upstream DNS server. */
export const INSTALLED = ["dcos-config--1", "dcos-net--1", "mesos--1", "cni--1"] as const;
export const UPGRADE = ["dcos-config--2", "dcos-net--2", "mesos--1", "cni--2"] as const;

const ETC = `${ROOT}/etc`;
const SETUP = `${ROOT}/active/dcos-net/dcos-net/bin/dcos-net-setup.py`;
const PREPARATION = [
  "modprobe ip_vs_wlc",
  "iptables --wait -A FORWARD -j ACCEPT",
  "iptables --wait -t nat -I POSTROUTING -m ipvs --ipvs --vdir ORIGINAL --vmethod MASQ " +
    "-m comment --comment Minuteman-IPVS-IPTables-masquerade-rule -j MASQUERADE",
  "mkdir -p /var/lib/dcos/navstar/mnesia /var/lib/dcos/navstar/lashup",
  "modprobe dummy",
  ...["minuteman", "spartan"].flatMap((link) => [`ip link add ${link} type dummy`, `ip link set ${link} up`]),
  ...[1, 2, 3].map((last) => `ip addr add 198.51.100.${last}/32 dev spartan`),
  "sysctl -w net.ipv6.conf.spartan.disable_ipv6=0",
  "ip addr add fd01:d::c633:6401/128 dev spartan",
];

const bash = (script: string): string => `#!/bin/bash\n${script}\n`;
const readScript = (name: string): string => bash(readFileSync(join(import.meta.dir, name), "utf8"));
const service = (...lines: readonly string[]): string => `[Service]\n${lines.join("\n")}\n`;
const environment = (...files: readonly string[]): string[] => [
  `EnvironmentFile=${ROOT}/environment`,
  ...files.map((file) => `EnvironmentFile=${ETC}/${file}`),
];
const restartAfter = (seconds: number): string[] => ["Restart=always", "StartLimitInterval=0", `RestartSec=${seconds}`];

/** Returns the files of all packages, by absolute path. The `cni` packages are copied from the host's image. */
export async function buildPackages(member: DcosMember, members: readonly DcosMember[]): Promise<FileTree> {
  const packages: Readonly<Record<string, FileTree>> = {
    "dcos-config--1": buildConfig(member, GATEWAY),
    "dcos-config--2": buildConfig(member, `${GATEWAY}:${NEW_RESOLVER_PORT}`),
    "dcos-net--1": buildDaemon("dcos-net--1", member, members),
    "dcos-net--2": buildDaemon("dcos-net--2", member, members),
    "mesos--1": await buildMesos(member, members),
  };
  const files = Object.entries(packages).flatMap(([id, tree]) =>
    Object.entries(tree).map(([path, content]) => [`${ROOT}/packages/${id}/${path}`, content]),
  );
  return { ...Object.fromEntries(files), [`${ROOT}/pkgpanda`]: readScript("pkgpanda.sh") };
}

function buildConfig({ role, address }: DcosMember, resolver: string): FileTree {
  const dns = { upstream_resolvers: [resolver], forward_zones: {}, bind_ip_blacklist: [], udp_port: 53, tcp_port: 53 };
  const overlayAgent = (hasBridges: boolean): string =>
    JSON.stringify({
      cni_dir: CNI_DIR,
      cni_data_dir: LEASES,
      network_config: { allocate_subnet: true, mesos_bridge: hasBridges, docker_bridge: hasBridges, overlay_mtu: 1420 },
    });
  const plugins = ["cni", "dcos-cni", "mesos/libexec/mesos"].map((path) => `${ROOT}/active/${path}/`);
  return {
    "bin/detect_ip": bash(`echo ${address}`),
    "bin/detect_ip_public": bash(`echo ${address}`),
    "etc/master_list": JSON.stringify([MASTER.address]),
    "etc/dns_config": `MASTER_SOURCE=master_list\nRESOLVERS=${resolver}\n`,
    "etc/dns_search_config": "",
    "etc/dcos_net": "DCOS_NET_WATCHDOG=true\nDCOS_NET_IPV6=true\nDCOS_NET_CLUSTER_IDENTITY=false\n",
    "etc/dcos-net.config.d/common.config": `[
      {dcos_net, [{dist_port, 62501}]},
      {dcos_l4lb, [{enable_lb, true}, {enable_ipv6, true}, {ipset_enabled, true},
        {min_named_ip, {11,0,0,0}}, {max_named_ip, {11,255,255,255}}]},
      {dcos_overlay, [{enable_overlay, true}, {enable_ipv6, true}]},
      {dcos_rest, [{enable_rest, true}]}
    ].\n`,
    "etc/dcos/network/cni/ucr-default-bridge.conf": JSON.stringify({
      name: "mesos-bridge",
      type: "mesos-cni-port-mapper",
      excludeDevices: ["ucr-br0"],
      chain: "UCR-DEFAULT-BRIDGE",
      delegate: { type: "bridge", bridge: "ucr-br0", ipam: { type: "host-local", subnet: "172.31.254.0/24" } },
    }),
    "etc/overlay/config/master.json": JSON.stringify({ network: NETWORK }),
    "etc/overlay/config/agent.json": overlayAgent(true),
    "etc/overlay/config/agent-master.json": overlayAgent(false),
    "etc/mesos-slave-common": `MESOS_NETWORK_CNI_CONFIG_DIR=${CNI_DIR}\nMESOS_NETWORK_CNI_PLUGINS_DIR=${plugins.join(":")}\n`,
    "etc/mesos-master-modules/overlay_master_modules.json": "{}",
    "etc/mesos-slave-modules/overlay_slave_modules.json": "{}",
    "etc_master/dns_config_master": "MASTER_SOURCE=master_list\n",
    [`etc_${role === "master" ? "master" : "slave"}/dcos-dns.json`]: JSON.stringify(
      role === "master" ? dns : { ...dns, bind_interface: "spartan" },
    ),
  };
}

function buildDaemon(id: string, member: DcosMember, members: readonly DcosMember[]): FileTree {
  const backends = listAgents(members).map(taskAddress);
  const vips = [{ vip: `${VIP_NAME}:80`, protocol: "tcp", backend: backends.map((ip) => ({ ip, port: 80 })) }];
  const nodes = members.map(({ address }) => ({ private_ip: address, public_ips: [], hostname: address }));
  const addPeer = (peer: DcosMember): string => `
    ip neighbor replace ${vtepAddress(peer)} lladdr ${vtepMac(peer)} dev vtep1024 nud permanent
    bridge fdb replace ${vtepMac(peer)} dev vtep1024 dst ${peer.address} self permanent
    ip route replace ${subnet(peer)} via ${vtepAddress(peer)}
    ip route replace ${peer.address}/32 via ${vtepAddress(peer)} table 42`;
  return {
    "cluster.sh": `VIP=${VIP} VIP_NAME=${VIP_NAME} BACKENDS='${backends.join(" ")}'
      configure_tunnel() {
        [ -e /sys/class/net/vtep1024 ] ||
          ip link add vtep1024 address ${vtepMac(member)} type vxlan id 1024 dstport 64000
        ip link set vtep1024 up
        ip address replace ${vtepAddress(member)}/20 dev vtep1024
        ip rule | grep -qF 'from 9.0.0.0/8 lookup 42' || ip rule add from 9.0.0.0/8 lookup 42
        ${members.flatMap((peer) => (peer === member ? [] : addPeer(peer))).join("")}
      }\n`,
    "api/v1/vips": JSON.stringify(vips),
    "api/v1/records": JSON.stringify([{ name: VIP_NAME, host: VIP, rtype: "A" }]),
    "api/v1/nodes": JSON.stringify(nodes),
    "bin/dcos-net-env": readScript("daemon.sh"),
    "bin/dcos-net-watchdog.py": readScript("watchdog.sh"),
    "bin/gen_resolvconf.py": readScript("resolv-conf.sh"),
    "bin/is-ready": bash('busybox nslookup -type=any ready.spartan "$1" 2>&1 | grep -q "^Address: 127.0.0.1$"'),
    "bin/bootstrap": bash(`${SETUP} sysctl -w net.ipv4.vs.conntrack=1`),
    "dcos-net/bin/dcos-net-setup.py": readScript("setup.sh"),
    "dcos.target.wants/dcos-net.service": service(
      ...restartAfter(5),
      "KillSignal=SIGKILL",
      "LimitNOFILE=16384",
      `WorkingDirectory=${ROOT}/packages/${id}/dcos-net`,
      ...environment("dcos_net", "dns_config"),
      `EnvironmentFile=-${ETC}/dns_config_master`,
      `Environment=HOME=${ROOT}`,
      ...PREPARATION.map((command) => `ExecStartPre=${SETUP} ${command}`),
      `ExecStartPre=${ROOT}/bin/bootstrap dcos-net`,
      `ExecStart=${ROOT}/bin/dcos-net-env foreground`,
    ),
    "dcos.target.wants/dcos-net-watchdog.service": service(
      ...restartAfter(15),
      ...environment("dcos_net"),
      `ExecStart=${ROOT}/active/dcos-net/bin/dcos-net-watchdog.py`,
    ),
    "dcos.target.wants/dcos-gen-resolvconf.service": service(
      "Type=oneshot",
      ...environment("dns_config", "dns_search_config"),
      `ExecStart=${ROOT}/bin/gen_resolvconf.py /etc/resolv.conf`,
    ),
    // DC/OS runs the generator once a minute. A shorter interval makes each boot that much faster.
    "dcos.target.wants/dcos-gen-resolvconf.timer": "[Timer]\nOnBootSec=5sec\nOnUnitActiveSec=30sec\nAccuracySec=1sec\n",
  };
}

async function buildMesos(member: DcosMember, members: readonly DcosMember[]): Promise<FileTree> {
  const directory = `${ROOT}/active/mesos`;
  const unit = (...lines: readonly string[]): string =>
    service(...restartAfter(5), ...environment(), "ExecStartPre=/usr/bin/getent hosts ready.spartan", ...lines);
  const start = `ExecStart=${BUN} ${directory}/mesos.js ${directory}/spec.json`;
  const common = {
    "mesos.js": await bundle("../../support/dcos/dcos-mesos.ts"),
    "spec.json": JSON.stringify(buildMesosSpec(member, members)),
  };
  if (member.role === "master") {
    return {
      ...common,
      "dcos.target.wants/dcos-mesos-master.service": unit(start),
      "dcos.target.wants/dcos-mesos-dns.service": unit(
        "ExecStart=/usr/sbin/dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --no-resolv --no-hosts " +
          `--port=61053 --local=/mesos/ --host-record=leader.mesos,marathon.mesos,${member.address}`,
      ),
    };
  }
  return {
    ...common,
    "libexec/mesos/mesos-cni-port-mapper": `#!${BUN}\n${await bundle("port-mapper.ts")}`,
    "bin/overlay-module": bash(buildOverlayModule(member)),
    "dcos.target.wants/dcos-mesos-slave.service": unit(`ExecStartPre=${ROOT}/bin/overlay-module`, start),
  };
}

/** Returns a script with the effects of Mesos's overlay module on an agent that registers. */
function buildOverlayModule(member: DcosMember): string {
  const ipam = { type: "host-local", dataDir: LEASES, subnet: bridgeSubnet(member), routes: [{ dst: "0.0.0.0/0" }] };
  const delegate = { type: "bridge", bridge: "m-dcos", isGateway: true, ipMasq: false, hairpinMode: true, mtu: 1420 };
  const network = {
    name: "dcos",
    type: "mesos-cni-port-mapper",
    excludeDevices: ["m-dcos"],
    chain: "M-DCOS",
    delegate: { ...delegate, ipam },
  };
  return `set -e
    echo '${JSON.stringify(network)}' >${CNI_DIR}/dcos.conf
    echo 2 | tee /proc/sys/net/ipv4/conf/*/rp_filter
    destination='! -d 9.0.0.0/8'
    if command -v ipset; then
      ipset create -exist overlay hash:net counters
      for entry in 0.0.0.0/1 128.0.0.0/1 '9.0.0.0/8 nomatch'; do ipset add -exist overlay $entry; done
      destination='-m set --match-set overlay dst'
    fi
    ${SETUP} iptables -w -t nat -A POSTROUTING -s 9.0.0.0/8 $destination -j MASQUERADE`;
}

async function bundle(path: string): Promise<string> {
  const { outputs } = await Bun.build({ entrypoints: [join(import.meta.dir, path)], target: "bun" });
  return (await Promise.all(outputs.map((output) => output.text()))).join("");
}
