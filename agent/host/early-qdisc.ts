import { release } from "node:os";
import type { Kernel } from "../../kernel/kernel.ts";
import { hasTcx } from "../../kernel/links/tcx.ts";
import { isReleaseAtLeast } from "../../lib/host/kernel-release.ts";

const MIN_RELEASE = { flowCache: [5, 15], tcx: [6, 6] } as const;
const LOOPBACK = { index: 1, name: "lo" };

interface Settings {
  readonly flow_cache: "auto" | "off";
}

/** Returns true if the flow cache is enabled, and can run on this kernel only with a qdisc. */
export function needsEarlyQdisc({ flow_cache }: Settings, kernel: Kernel, host = { release, hasTcx }): boolean {
  const isAtLeast = (version: readonly [number, number]) => isReleaseAtLeast(host.release(), version);
  if (flow_cache === "off" || !isAtLeast(MIN_RELEASE.flowCache) || isAtLeast(MIN_RELEASE.tcx)) return false;
  // Distributions backport tcx.
  return !host.hasTcx(kernel, LOOPBACK);
}
