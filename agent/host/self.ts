import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { NetError } from "../../lib/error.ts";

/** This link leads to the running build, even if an upgrade has replaced its file. */
const RUNNING_BUILD = "/proc/self/exe";

/**
 * Returns the path of the running executable, for installing it on the host. Throws a NetError `unsupported` when
 * running from source, where the executable is Bun itself.
 */
export function executable(): string {
  // Bun reads /proc/self/exe on first use. If an upgrade has replaced the file by then, the kernel adds this suffix.
  const path = process.execPath.replace(/ \(deleted\)$/, "");
  if (Bun.isStandaloneExecutable && existsSync(path)) return path;
  throw new NetError("unsupported", {
    tried: "find the dcos-net executable",
    reason: Bun.isStandaloneExecutable ? `${path} no longer exists` : "dcos-net is running from source",
    remedy: "build it with `make build` and run dist/dcos-net",
  });
}

/** Returns the program that starts dcos-net: the executable, or a script that runs the source. Links to it work too. */
export function launcher(): string {
  return Bun.isStandaloneExecutable ? executable() : join(import.meta.dir, "../../scripts/from-source");
}

/** Like {@link launcher}, for a direct child process that must run the same build as this process. */
export function sameBuildLauncher(): string {
  return Bun.isStandaloneExecutable ? RUNNING_BUILD : launcher();
}

/** Returns the leading arguments that make the launcher serve a debugger on a Unix socket, if it runs the source. */
export function inspectorArguments(socket: string): string[] {
  return Bun.isStandaloneExecutable ? [] : [`--inspect=ws+unix://${socket}`];
}

/** Returns values that differ between builds. The source may have been edited, so each run of it is a new build. */
export function identifyBuild(): number[] {
  if (!Bun.isStandaloneExecutable) return [process.pid, performance.timeOrigin];
  const { dev, ino, size, mtimeMs } = statSync(RUNNING_BUILD);
  return [dev, ino, size, mtimeMs];
}

/** Throws a NetError `permission` unless the program runs as root. */
export function requireRoot(tried: string): void {
  if (process.getuid?.() === 0) return;
  throw new NetError("permission", { tried, reason: "this needs root", remedy: "run it with sudo" });
}
