import { ClusterLab } from "../support/cluster-lab.ts";
import { eventually } from "../support/lab.ts";
import { imageScript } from "../support/peer-image.ts";
import { HANG_MS } from "../support/wait.ts";
import { checkPrograms } from "./dns-compare.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";

const IMAGE = "busybox:test";
export const LOADS = [
  { name: "TCP throughput, one stream", unit: "Gbit/s", options: [], bits: 1e9 },
  { name: "UDP packet rate, 64 bytes", unit: "k/s", options: ["--udp", "--bitrate=0", "--length=64"], bits: 64 * 8e3 },
];

/** Builds a minimal routed VXLAN overlay: two extra hosts on the underlay bridge, each with one container. */
const BARE_VXLAN_SCRIPT = `
for n in 1 2; do
  other=$((3 - n))
  for name in host$n box$n; do touch $name; unshare --net=$name true; done
  nsenter --net=underlay ip link add bare$n up master underlay type veth peer name eth0 netns $PWD/host$n
  nsenter --net=host$n sysctl -q net.ipv4.ip_forward=1
  nsenter --net=host$n ip -batch - <<END
link set eth0 up
address add 10.77.0.10$n/24 dev eth0
link add tunnel up mtu 1450 type vxlan id 7 remote 10.77.0.10$other dstport 4789 nolearning
address add 10.9.0.$n/24 dev tunnel
route add 10.9.$other.0/24 via 10.9.0.$other
link add boxes up type bridge
address add 10.9.$n.1/24 dev boxes
link add box up mtu 1450 master boxes type veth peer name eth0 mtu 1450 netns $PWD/box$n
END
  nsenter --net=box$n ip -batch - <<END
link set eth0 up
address add 10.9.$n.2/24 dev eth0
route add default via 10.9.$n.1
END
done`;

/** A client's network namespace and the address of an iperf3 server on another host. */
interface TrafficPath {
  readonly netns: string;
  readonly address: string;
}

/** Measures throughput between containers on two hosts, with masquerading, DNS and virtual IPs enabled. */
export const TUNNEL: Benchmark = {
  name: "tunnel",
  runs: 7,
  whyNot: () => (process.getuid?.() === 0 ? checkPrograms("iperf3", "dockerd", "busybox") : "needs root"),
  async run(runs) {
    const [lab, swarm] = [new ClusterLab(), new ClusterLab()];
    const servers: Bun.Subprocess[] = [];
    const serve = (netns: string) =>
      void servers.push(
        Bun.spawn(["nsenter", `--net=${netns}`, "iperf3", "--server"], { stdout: "ignore", stderr: "ignore" }),
      );
    try {
      const ways = [await setUpOverlay(lab), await setUpBareVxlan(lab, serve), await setUpDockerOverlay(swarm, serve)];
      const lines: Measurement[] = [];
      for (const load of LOADS) {
        const { name, unit } = load;
        const [dcosNet = [], ...baseline] = await measureAlternately(
          runs,
          ways.map((way) => () => measureRate(way, load)),
        );
        for (const [index, reference] of ["bare VXLAN", "Docker's overlay"].entries()) {
          const samples = { dcosNet: summarize(dcosNet), baseline: summarize(baseline[index] ?? []) };
          lines.push({ name: `${name} vs. ${reference}`, unit, reference, ...samples, budget: { minRatio: 0.99 } });
        }
      }
      return lines;
    } finally {
      for (const server of servers) server.kill("SIGKILL");
      await Promise.all([lab.labs.clear(), swarm.labs.clear()]);
    }
  },
};

/** Runs iperf3 once, and returns the received rate in the load's unit. */
export async function measureRate(
  { netns, address }: TrafficPath,
  { options, bits }: (typeof LOADS)[number],
  seconds = 2,
): Promise<number> {
  // The server needs a moment to listen.
  await Bun.sleep(200);
  const { end, error } =
    await Bun.$`nsenter --net=${netns} iperf3 --json --connect-timeout 5000 -t ${seconds} -c ${address} ${options}`.json();
  if (error !== undefined) throw new Error(`iperf3 to ${address}: ${error}`);
  return end.sum_received.bits_per_second / bits;
}

async function setUpOverlay(lab: ClusterLab): Promise<TrafficPath> {
  await lab.up("--nodes", "2");
  await lab.labs.ok("lab", "run", "--node", "2", "--name", "server", "--", "iperf3", "--server");
  await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1h");
  return { netns: await lab.netnsOf("client"), address: await lab.addressOf("server") };
}

async function setUpBareVxlan(lab: ClusterLab, serve: (netns: string) => void): Promise<TrafficPath> {
  const directory = `${lab.labs.root}/lab`;
  await Bun.$`bash -ec ${BARE_VXLAN_SCRIPT}`.cwd(directory);
  serve(`${directory}/box2`);
  return { netns: `${directory}/box1`, address: "10.9.2.2" };
}

/** Creates a two-node Docker swarm, then removes dcos-net from both hosts. */
async function setUpDockerOverlay(lab: ClusterLab, serve: (netns: string) => void): Promise<TrafficPath> {
  const docker = async (host: number, ...args: string[]) => (await lab.onHost(host, "docker", ...args)).trim();
  await lab.up("--nodes", "2", "--docker");
  const tar = lab.path(1, "rootfs.tar");
  await Bun.$`sh -ec ${imageScript(lab.path(1, "rootfs"), tar)}`.quiet();
  await docker(1, "swarm", "init", "--advertise-addr", "10.77.0.1");
  await docker(2, "swarm", "join", "--token", await docker(1, "swarm", "join-token", "-q", "worker"), "10.77.0.1");
  await docker(1, "network", "create", "--driver", "overlay", "--attachable", "--subnet", "10.8.0.0/24", "baseline");
  const container = async (host: number): Promise<string> => {
    await docker(host, "import", tar, IMAGE);
    // Docker runs in a separate PID namespace, so identify the container by its unique sleep duration.
    const seconds = `${process.pid}000${host}`;
    await docker(host, "run", "--detach", "--network", "baseline", "--ip", `10.8.0.10${host}`, IMAGE, "sleep", seconds);
    return `/proc/${(await Bun.$`pgrep -fx ${`sleep ${seconds}`}`.text()).trim()}/ns/net`;
  };
  const netns = await container(1);
  serve(await container(2));
  await eventually(
    HANG_MS,
    () => Bun.$`nsenter --net=${netns} busybox ping -c 1 -W 1 10.8.0.102`.nothrow().quiet(),
    ({ exitCode }) => exitCode === 0,
  );
  for (const host of [1, 2]) {
    await lab.signal(host, "SIGTERM");
    await lab.onHost(host, "dcos-net", "cleanup", "--cni-bin-dir", lab.path(host, "none"));
  }
  return { netns, address: "10.8.0.102" };
}
