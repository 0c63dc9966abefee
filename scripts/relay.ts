import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { run } from "./run.ts";

const SOURCE = join(import.meta.dir, "../cni/relay/relay.c");
const FIND_COMPILER = join(import.meta.dir, "find-compiler");
const OPTIONS = ["-Os", "-Wall", "-Wextra", "-static", "-nostdlib", "-ffreestanding", "-fno-stack-protector", "-s"];

/** Compiles the CNI relay. Returns undefined if no C23 compiler is available for `arch`. */
export function compileRelay(arch: string): Buffer | undefined {
  const { success, stdout } = Bun.spawnSync([FIND_COMPILER, arch]);
  if (!success) return undefined;
  const work = mkdtempSync(join(tmpdir(), "dcos-net-relay-"));
  try {
    run([stdout.toString().trim(), "-std=c23", ...OPTIONS, "-Wl,-z,norelro", "-o", "relay", SOURCE], work);
    return readFileSync(join(work, "relay"));
  } finally {
    rmSync(work, { recursive: true });
  }
}

/** The build keeps a copy of the embedded relay for the packages, because another compiler would give another file. */
export function relayPathOf(executable: string): string {
  return `${executable}.relay`;
}
