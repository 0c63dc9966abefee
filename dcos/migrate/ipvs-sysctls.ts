import { release } from "node:os";
import type { Kernel } from "../../kernel/kernel.ts";
import { getRequiredSysctls } from "../../l4lb/dataplanes/ipvs-settings.ts";

type Sysctls = Pick<Kernel, "sysctl" | "setSysctl">;

/** Returns the current values of the sysctls that the IPVS data plane would change, by path. */
export function readIpvsSysctls(kernel: Sysctls, matchesDaemon: boolean): Record<string, string> {
  const entries = getRequiredSysctls(release(), matchesDaemon).flatMap(({ path, value }) => {
    const current = kernel.sysctl(path);
    return current === undefined || current === value ? [] : [[path, current]];
  });
  return Object.fromEntries(entries);
}

/** Restores the values from {@link readIpvsSysctls}, except those that no longer have the data plane's value. */
export function restoreIpvsSysctls(kernel: Sysctls, original: Readonly<Record<string, string>>): void {
  for (const { path, value } of getRequiredSysctls(release())) {
    const previous = original[path];
    if (previous !== undefined && kernel.sysctl(path) === value) kernel.setSysctl(path, previous);
  }
}
