import { ClusterLab } from "../support/cluster-lab.ts";
import { retry } from "../support/wait.ts";
import { checkPrograms } from "./dns-compare.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";
import { LOADS, measureRate } from "./tunnel.ts";

/** The scheduler makes single runs vary widely, so many short runs give a steadier median than a few long ones. */
const SECONDS = 1;

/**
 * Adds two hosts without dcos-net to the underlay, and a hand-configured WireGuard tunnel between them with the same
 * implementation and MTU as the managed tunnel. Each container gets a second link that leads to one of these hosts. On
 * the lab's own hosts, the baseline would also pay for the agent's tables, filters and connection tracking.
 * Like the agent, the script gives each wireguard-go its own session, because Linux shares CPU time between sessions.
 */
const PLAIN_WIREGUARD_SCRIPT = `
umask 077
for n in 1 2; do wg genkey >plain$n.key; done
for n in 1 2; do
  other=$((3 - n)) dev=plain$$-$n box=BOX$n host="nsenter --net=plain$n"
  touch plain$n; unshare --net=plain$n true
  nsenter --net=underlay ip link add plain$n up master underlay type veth peer name eth0 netns $PWD/plain$n
  $host sysctl -q net.ipv4.ip_forward=1
  $host ip link add $dev type wireguard 2>/dev/null || $host setsid wireguard-go $dev 2>/dev/null
  $host wg set $dev listen-port 51820 private-key plain$n.key \\
    peer "$(wg pubkey <plain$other.key)" endpoint 10.77.0.10$other:51820 allowed-ips 10.9.$other.0/24
  $host ip -batch - <<END
link set eth0 up
address add 10.77.0.10$n/24 dev eth0
link set $dev up mtu 1440
route add 10.9.$other.0/24 dev $dev
link add boxes up mtu 1440 type bridge
address add 10.9.$n.1/24 dev boxes
link add box up mtu 1440 master boxes type veth peer name eth1 mtu 1440 netns \${!box}
END
  nsenter --net=\${!box} ip -batch - <<END
link set eth1 up
address add 10.9.$n.2/24 dev eth1
route add 10.9.$other.0/24 via 10.9.$n.1
END
done`;

/** Measures throughput between two containers with required encryption, and through plain WireGuard. */
export const ENCRYPTION: Benchmark = {
  name: "encryption",
  runs: 15,
  whyNot: () => (process.getuid?.() === 0 ? checkPrograms("iperf3", "wg", "wireguard-go") : "needs root"),
  async run(runs) {
    const lab = new ClusterLab();
    try {
      await lab.up("--nodes", "2", "--encrypt");
      await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1h");
      await lab.labs.ok("lab", "run", "--node", "2", "--name", "server", "--", "iperf3", "--server");
      const [netns, address] = [await lab.netnsOf("client"), await lab.addressOf("server")];
      const env = { ...process.env, BOX1: netns, BOX2: await lab.netnsOf("server") };
      await Bun.$`bash -ec ${PLAIN_WIREGUARD_SCRIPT}`.cwd(`${lab.labs.root}/lab`).env(env);
      const [managed, plain] = [address, "10.9.2.2"];
      for (const each of [managed, plain]) await retry(() => lab.inContainer("client", "ping", "-c1", "-W1", each));
      const lines: Measurement[] = [];
      for (const load of LOADS) {
        const { dcosNet, baseline } = await paired(
          runs,
          () => measureRate({ netns, address: managed }, load, SECONDS),
          () => measureRate({ netns, address: plain }, load, SECONDS),
        );
        const samples = { dcosNet: summarize(dcosNet), baseline: summarize(baseline) };
        lines.push({
          name: load.name,
          unit: load.unit,
          reference: "plain WireGuard",
          ...samples,
          budget: { minRatio: 0.95 },
        });
      }
      return lines;
    } finally {
      await lab.labs.clear();
    }
  },
};
