import { hasKernelWireguard } from "../../kernel/links/wireguard-netlink.ts";
import { COUNTING_INSTRUCTIONS, QEMU_NEEDS } from "../hosts/serial-shell.ts";
import { bootWithPrograms, runGuestProgram } from "../qemu/guest-programs.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { readProcessCpuMs, runOnOneCore } from "./cpu-time.ts";
import { checkPrograms } from "./dns-compare.ts";
import { openBareWireguard, routeDockerBridges, withTunnelProcesses } from "./encryption-paths.ts";
import type { Benchmark, Measurement } from "./measurement.ts";
import { comparePaths } from "./path-comparison.ts";
import { CONNECTIONS, REQUESTS, STREAM } from "./tunnel-loads.ts";
import {
  admitWithin,
  connectContainers,
  openDockerOverlay,
  removeAgents,
  runOnNetwork,
  type TunnelPath,
  waitForEdge,
} from "./tunnel-paths.ts";

/** Compares the default cluster with tunnels that are configured by hand. All use the wireguard-go on the PATH. */
export const ENCRYPTION: Benchmark = {
  name: "encryption",
  runs: 100,
  whyNot() {
    if (process.getuid?.() !== 0) return "needs root";
    if (hasKernelWireguard({ enter: (action) => action() }))
      return "the CPU time of the kernel's WireGuard cannot be attributed to one tunnel";
    return checkPrograms("dockerd", "busybox", "iptables", "wg", "wireguard-go");
  },
  // wireguard-go must start on its core. Otherwise, Go keeps a thread for each core, and the idle ones spin.
  run: (runs) => runOnOneCore(() => measureUserspace(runs)),
};

/** The same comparison with the kernel's WireGuard, on Debian's kernel in a machine whose clock counts instructions. */
export const ENCRYPTION_KERNEL: Benchmark = {
  name: "encryption-kernel",
  runs: 24,
  whyNot: () =>
    process.getuid?.() === 0 ? (QEMU_NEEDS.unavailable ?? checkPrograms(...QEMU_NEEDS.programs)) : "needs root",
  async run(runs) {
    const programs = ["../bench/encryption-guest.ts", "../bench/tunnel-server.ts"];
    const vm = await bootWithPrograms(programs, {}, COUNTING_INSTRUCTIONS);
    try {
      await runGuestProgram(vm, `encryption-guest.ts ${runs} /run/result.json`, "modprobe -a br_netfilter wireguard");
      return JSON.parse(await vm.must("cat /run/result.json"));
    } finally {
      await vm.stop();
    }
  },
};

async function measureUserspace(runs: number): Promise<Measurement[]> {
  await using labs = new AsyncDisposableStack();
  const open = () => labs.adopt(new ClusterLab(), (lab) => lab.close());
  const [ours, bridges, swarm] = [open(), open(), open()];

  await ours.up("--nodes", "2", "--docker", "--encrypt");
  await ours.run(1, "network create shop");
  await enforcePolicies(ours, [admitWithin("shop")]);
  await bridges.up("--nodes", "2", "--docker");
  await removeAgents(bridges);
  const comparison = {
    reference: "bare WireGuard",
    baselines: [await openBareWireguard(bridges, 101), await openBareWireguard(bridges, 103)],
    rows: [
      ["dcos-net", await waitForEdge(ours, await connectNetwork(ours, "shop"))],
      ["Docker bridges over WireGuard", await connectNetwork(bridges, await routeDockerBridges(bridges))],
      ["Docker's overlay, unencrypted", await openDockerOverlay(swarm)],
    ],
    readSeconds: ({ pids = [] }: TunnelPath) =>
      [process.pid, ...pids].reduce((sum, pid) => sum + readProcessCpuMs(pid), 0) / 1000,
  } as const;
  const results: Measurement[] = [];
  for (const load of [CONNECTIONS, REQUESTS, STREAM]) results.push(...(await comparePaths(runs, load, comparison)));
  return results;
}

async function connectNetwork(lab: ClusterLab, network: string): Promise<TunnelPath> {
  const path = await connectContainers(lab, await runOnNetwork(lab, 1, network), await runOnNetwork(lab, 2, network));
  const tunneled = await withTunnelProcesses(path, [lab.path(1, "netns"), lab.path(2, "netns")]);
  if (tunneled.pids?.length !== 2) throw new Error("cannot find both wireguard-go processes");
  return tunneled;
}
