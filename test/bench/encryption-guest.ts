import { ClusterLab } from "../support/lab/cluster.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { runOnOneCore } from "./cpu-time.ts";
import { openBareWireguard, openVxlanInIpsec } from "./encryption-paths.ts";
import type { Measurement } from "./measurement.ts";
import { comparePaths, type Row } from "./path-comparison.ts";
import { CONNECTIONS, ONE_WAY_DATAGRAMS, REQUESTS, STREAM } from "./tunnel-loads.ts";
import { admitWithin, attachPair, waitForEdge } from "./tunnel-paths.ts";

// The program that encryption.ts runs in the virtual machine. Usage: bun encryption-guest.ts RUNS RESULT-FILE
// The machine has one core, and each instruction takes a nanosecond. The elapsed time thus includes the kernel's
// threads, in which WireGuard works.

const [runs = "", resultFile = ""] = process.argv.slice(2);
const lab = new ClusterLab();
try {
  await lab.up("--nodes", "2", "--encrypt");
  const attached = await attachPair(lab, 1);
  await enforcePolicies(lab, [admitWithin("dcos")]);
  const ours = await waitForEdge(lab, attached);
  const baselines = [await openBareWireguard(lab, 101), await openBareWireguard(lab, 103)] as const;
  const ipsec = await openVxlanInIpsec(lab, 105);
  const results: Measurement[] = [];
  for (const load of [CONNECTIONS, REQUESTS, ONE_WAY_DATAGRAMS, STREAM]) {
    const unit = load.unit.replace("/CPU-s", " per 10⁹ instructions");
    // One step of a stream takes as long as twenty slices.
    const count = Math.ceil(Number(runs) / (load === STREAM ? 6 : 1));
    const rows: Row[] = [
      ["dcos-net", ours, load === STREAM ? 0.9 : 0.85],
      ["bare VXLAN in IPsec", ipsec],
    ];
    const comparison = { reference: "bare WireGuard", baselines, rows, readSeconds: () => performance.now() / 1000 };
    const measurements = await runOnOneCore(() => comparePaths(count, { ...load, unit }, comparison));
    results.push(...measurements);
  }
  await Bun.write(resultFile, JSON.stringify(results));
} finally {
  await lab.close();
}
process.exit(0);
