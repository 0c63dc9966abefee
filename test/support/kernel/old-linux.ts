import { cpSync, existsSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { EXECUTABLE } from "../lab/lab.ts";
import type { Needs } from "../machine/needs.ts";

/** The release that uname(2) reports to an old-host executable. */
export const OLD_RELEASE = "3.10.0-1160.el7.x86_64";

/** scripts/install-conda creates this directory. */
const GLIBC = join(import.meta.dir, "../../../.cache/glibc-2.17");
const LIBRARY = "libold-linux.so";

export const HAS_OLD_GLIBC: boolean = existsSync(GLIBC);

export const OLD_LINUX_NEEDS: Needs = {
  programs: ["cc", "patchelf", "iptables-legacy"],
  unavailable: process.arch === "x64" ? undefined : "the system call filter is written for x86-64",
};

/**
 * Compiles old-linux.c into `directory` and returns the library's path. A process that loads the library, for example
 * with LD_PRELOAD, needs root, and then runs with these restrictions:
 * - System calls newer than Linux 3.10 return ENOSYS. Newer ioctls, flags and socket options fail as they do on 3.10.
 * - /proc/thread-self is unusable.
 * - uname(2) reports {@link OLD_RELEASE}.
 *
 * Netlink messages and packets are still handled by the running kernel.
 */
export function buildOldLinuxLibrary(directory: string): string {
  const library = join(directory, LIBRARY);
  const options = ["-O1", "-shared", "-fPIC", "-nostdlib", "-fno-stack-protector", `-DRELEASE="${OLD_RELEASE}"`];
  run("cc", ...options, "-o", library, join(import.meta.dir, "old-linux.c"));
  return library;
}

/**
 * Creates `directory`/dcos-net, a copy of the executable that always runs as on CentOS 7: with the restrictions of
 * {@link buildOldLinuxLibrary}, with glibc 2.17 if {@link HAS_OLD_GLIBC}, and without libnftables. The copy needs no
 * wrapper or variables, so the processes that it starts from itself are restricted too.
 *
 * The directory also gets `iptables` and `ip6tables` links to the legacy programs, for use in a PATH.
 *
 * The copy can be moved, but loads its libraries from `directory`/lib. If the directory has another path on the host that
 * runs the copy, pass that path as `runsAt`.
 */
export function buildOldLinuxExecutable(directory: string, runsAt: string = directory): string {
  const [executable, libraries] = [join(directory, "dcos-net"), join(directory, "lib")];
  mkdirSync(libraries, { recursive: true });
  buildOldLinuxLibrary(libraries);
  // The loader finds this empty file first and rejects it.
  run("touch", join(libraries, "libnftables.so.1"));
  if (HAS_OLD_GLIBC) cpSync(GLIBC, libraries, { recursive: true, verbatimSymlinks: true });
  const loader = HAS_OLD_GLIBC ? ["--set-interpreter", join(runsAt, "lib/ld-2.17.so")] : [];
  const search = ["--force-rpath", "--set-rpath", join(runsAt, "lib")];
  run("patchelf", ...loader, ...search, "--output", executable, EXECUTABLE);
  run("patchelf", "--add-needed", LIBRARY, executable);
  run("chmod", "755", executable);
  for (const name of ["iptables", "ip6tables"]) symlinkSync(Bun.which(`${name}-legacy`) ?? name, join(directory, name));
  return executable;
}

function run(...command: string[]): void {
  const { success, stderr } = Bun.spawnSync(command);
  if (!success) throw new Error(`${command.join(" ")} failed: ${stderr}`);
}
