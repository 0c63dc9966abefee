import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { run } from "./run.ts";

const SOURCE = join(import.meta.dir, "../cni/relay/relay.c");
const CROSS_COMPILERS: Readonly<Record<string, string>> = {
  x64: "x86_64-linux-gnu-gcc",
  arm64: "aarch64-linux-gnu-gcc",
};
/** C23, by the name that GCC 12 also accepts: Debian 12 has no newer cross compiler. */
const STANDARD = "-std=c2x";
const OPTIONS = ["-Os", "-Wall", "-Wextra", "-static", "-nostdlib", "-ffreestanding", "-fno-stack-protector", "-s"];

/** Compiles the CNI relay. Returns undefined if no C compiler is available for `arch`. */
export function compileRelay(arch: string): Buffer | undefined {
  const names = [...(arch === process.arch ? ["cc"] : []), CROSS_COMPILERS[arch] ?? ""];
  const compiler = names.find((name) => Bun.which(name) !== null);
  if (compiler === undefined) return undefined;
  const work = mkdtempSync(join(tmpdir(), "dcos-net-relay-"));
  try {
    run([compiler, STANDARD, ...OPTIONS, "-Wl,-z,norelro", "-o", "relay", SOURCE], work);
    return readFileSync(join(work, "relay"));
  } finally {
    rmSync(work, { recursive: true });
  }
}

/** The build keeps a copy of the embedded relay for the packages, because another compiler would give another file. */
export function relayPathOf(executable: string): string {
  return `${executable}.relay`;
}
