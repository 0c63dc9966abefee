import { describeFailure, runSystemProgram, type SystemProgramRunner } from "../../agent/host/system-program.ts";
import { NetError } from "../../lib/error.ts";

/** IPVS and its default scheduler. Once IPVS is loaded, the kernel loads the other schedulers on demand. */
export const IPVS_MODULES: readonly string[] = ["ip_vs", "ip_vs_wlc"];

export interface ModprobeOptions {
  /** Only check that the modules are loaded, built in or installed. */
  readonly dryRun?: boolean;
  readonly run?: SystemProgramRunner;
}

/** Loads kernel modules with modprobe. Rejects with a NetError that names the first module that failed. */
export async function loadModules(
  names: readonly string[],
  { dryRun = false, run = runSystemProgram }: ModprobeOptions = {},
): Promise<void> {
  for (const name of names) {
    const result = await run("modprobe", dryRun ? ["-n", name] : [name]);
    if (result.status === 0) continue;
    throw new NetError("unsupported", {
      tried: `load kernel module ${name}`,
      reason: describeFailure(result),
      remedy: `install the modules of the running kernel, then run \`modprobe ${name}\``,
    });
  }
}
