import { existsSync } from "node:fs";
import { NetError } from "../../lib/error.ts";

/** The virtual directory that contains the entry point of a compiled Bun program. */
const COMPILED_ROOT = "/$bunfs/";

/**
 * Returns the path of the running executable, for spawning subprocesses and installing plugins. Throws a NetError
 * `unsupported` when running from source, where the executable is Bun itself.
 */
export function executable(): string {
  // Bun reads /proc/self/exe on first use. If an upgrade has replaced the file by then, the kernel adds this suffix.
  const path = process.execPath.replace(/ \(deleted\)$/, "");
  if (Bun.main.startsWith(COMPILED_ROOT) && existsSync(path)) return path;
  throw new NetError("unsupported", {
    tried: "find the dcos-net executable",
    said: Bun.main.startsWith(COMPILED_ROOT) ? `${path} no longer exists` : "dcos-net is running from source",
    remedy: "build it with `make build` and run dist/dcos-net",
  });
}

/** Throws a NetError `permission` unless the program runs as root. */
export function requireRoot(tried: string): void {
  if (process.getuid?.() === 0) return;
  throw new NetError("permission", { tried, said: "this needs root", remedy: "run it with sudo" });
}
