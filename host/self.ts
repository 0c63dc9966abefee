import { existsSync } from "node:fs";
import { NetError } from "../lib/error.ts";

/** The virtual directory that contains the entry point of a compiled Bun program. */
const COMPILED_ROOT = "/$bunfs/";

/**
 * Returns the path of the running executable, for spawning subprocesses and installing plugins. Throws a NetError
 * `unsupported` when running from source, where the executable is Bun itself.
 */
export function executable(): string {
  if (Bun.main.startsWith(COMPILED_ROOT) && existsSync(process.execPath)) return process.execPath;
  throw new NetError("unsupported", {
    tried: "find the dcos-net executable",
    said: Bun.main.startsWith(COMPILED_ROOT)
      ? `${process.execPath} no longer exists`
      : "dcos-net is running from source",
    remedy: "build it with `make build` and run dist/dcos-net",
  });
}

/** Throws a NetError `permission` unless the program runs as root. */
export function requireRoot(tried: string): void {
  if (process.getuid?.() === 0) return;
  throw new NetError("permission", { tried, said: "this needs root", remedy: "run it with sudo" });
}
