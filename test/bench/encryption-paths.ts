import { join } from "node:path";
import type { ClusterLab } from "../support/lab/cluster.ts";
import { RawFlow } from "../support/traffic/raw-flow.ts";
import { PROBE_MS, retry } from "../support/wait.ts";
import { describePath, FIRST_PORT, type TunnelPath } from "./tunnel-paths.ts";

// The tunnels that users configure by hand. Their hosts have no dcos-net, and no firewall unless they run Docker.

const PORT = 51_820;

/** Adds two hosts to a lab's underlay, each with a container on a bridge. `$FIRST` numbers the first host. */
const HOSTS_SCRIPT = `
for n in $FIRST $((FIRST + 1)); do
  for name in host$n box$n; do touch $name; unshare --net=$name true; done
  nsenter --net=underlay ip link add bare$n up master underlay type veth peer name eth0 netns $PWD/host$n
  nsenter --net=host$n sysctl -qe net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=0
  nsenter --net=host$n ip -batch - <<END
link set eth0 up
address add 10.77.0.$n/24 dev eth0
link add boxes up mtu $MTU type bridge
address add 10.9.$n.1/24 dev boxes
link add box up mtu $MTU master boxes type veth peer name eth0 mtu $MTU netns $PWD/box$n
END
  nsenter --net=box$n ip -batch - <<END
link set eth0 up
address add 10.9.$n.2/24 dev eth0
route add default via 10.9.$n.1
END
done`;

/** Like the agent, it gives each wireguard-go its own session, because Linux shares CPU time between sessions. */
const WIREGUARD_SCRIPT = `
umask 077
for n in $FIRST $((FIRST + 1)); do wg genkey >key$n; done
for n in $FIRST $((FIRST + 1)); do
  other=$((2 * FIRST + 1 - n)) dev=wg$$-$n host="nsenter --net=$(printf "$NETNS" $n)"
  $host ip link add $dev type wireguard 2>/dev/null || $host setsid wireguard-go $dev >/dev/null 2>&1
  $host wg set $dev listen-port ${PORT} private-key key$n \\
    peer "$(wg pubkey <key$other)" endpoint 10.77.0.$other:${PORT} allowed-ips 10.9.$other.0/24
  $host ip link set $dev up mtu 1440
  $host ip route add 10.9.$other.0/24 dev $dev
done`;

/** Bridges the containers with VXLAN in the IPsec transport mode and cipher of Docker's encrypted overlay. */
const IPSEC_SCRIPT = `
for n in $FIRST $((FIRST + 1)); do
  other=$((2 * FIRST + 1 - n)) host="nsenter --net=host$n"
  $host ip link add tunnel up mtu $MTU master boxes type vxlan id 9 dstport 4789 remote 10.77.0.$other
  nsenter --net=box$n ip route add 10.9.$other.0/24 dev eth0
  for from in $n $other; do
    $host ip xfrm state add src 10.77.0.$from dst 10.77.0.$((2 * FIRST + 1 - from)) proto esp spi $from reqid 1 \\
      mode transport aead 'rfc4106(gcm(aes))' 0x$(printf "$((from % 10))%.0s" $(seq 40)) 64
  done
  ends="src 10.77.0.$n dst 10.77.0.$other"
  $host ip xfrm policy add $ends proto udp dport 4789 dir out tmpl $ends proto esp reqid 1 mode transport
done`;

/** `first` and the next number must be unused in the underlay's addresses. */
export function openBareWireguard(lab: ClusterLab, first: number): Promise<TunnelPath> {
  return openBareHosts(lab, first, 1440, WIREGUARD_SCRIPT);
}

export function openVxlanInIpsec(lab: ClusterLab, first: number): Promise<TunnelPath> {
  return openBareHosts(lab, first, 1424, IPSEC_SCRIPT);
}

/** Routes a Docker bridge network on each of the lab's two hosts over WireGuard. Returns the networks' name. */
export async function routeDockerBridges(lab: ClusterLab): Promise<string> {
  for (const host of [1, 2]) {
    const options = ["com.docker.network.driver.mtu=1440", "com.docker.network.bridge.enable_ip_masquerade=false"];
    const create = ["network", "create", `--subnet=10.9.${host}.0/24`, ...options.map((each) => `--opt=${each}`)];
    await lab.onHost(host, "docker", ...create, "routed");
    await lab.onHost(host, "iptables", "--insert", "DOCKER-USER", "--in-interface", "wg+", "--jump", "ACCEPT");
  }
  await runScript(lab, WIREGUARD_SCRIPT, { FIRST: "1", NETNS: "n%s/netns" });
  return "routed";
}

/** Adds the wireguard-go processes in these hosts' network namespaces to a path, once the path works. */
export async function withTunnelProcesses(path: TunnelPath, hosts: readonly string[]): Promise<TunnelPath> {
  await retry(() => RawFlow.open("tcp", { ...path, port: FIRST_PORT }, PROBE_MS).finish());
  const sockets = await Promise.all(hosts.map((host) => Bun.$`nsenter --net=${host} ss -Hulpn`.text()));
  return { ...path, pids: sockets.flatMap((text) => /"wireguard[^"]*",pid=(\d+)/.exec(text)?.[1] ?? []).map(Number) };
}

async function openBareHosts(lab: ClusterLab, first: number, mtu: number, tunnel: string): Promise<TunnelPath> {
  await runScript(lab, HOSTS_SCRIPT + tunnel, { FIRST: String(first), MTU: String(mtu), NETNS: "host%s" });
  const find = (name: string, offset: number) => join(lab.labs.root, "lab", `${name}${first + offset}`);
  const path = describePath(lab, find("box", 0), find("box", 1), `10.9.${first + 1}.2`);
  return withTunnelProcesses(path, [find("host", 0), find("host", 1)]);
}

async function runScript(lab: ClusterLab, script: string, variables: Record<string, string>): Promise<void> {
  await Bun.$`bash -ec ${script}`.cwd(join(lab.labs.root, "lab")).env({ ...process.env, ...variables });
}
