import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { selectBuildOptions } from "../../scripts/build-options.ts";

const ROOT = join(import.meta.dir, "../..");
const executables = new Map<string, Promise<string>>();

/**
 * Compiles a program like the product, whose speed differs from that of its source under Bun. Returns the executable,
 * which exists until this process exits. The paths are relative to the source tree.
 */
export function compileProgram(main: string, ...workers: readonly string[]): Promise<string> {
  return executables.getOrInsertComputed(main, async () => {
    const directory = mkdtempSync(join(tmpdir(), "dcos-net-bench-"));
    process.on("exit", () => rmSync(directory, { recursive: true }));
    const outfile = join(directory, "program");
    const entrypoints = [main, ...workers].map((path) => join(ROOT, path));
    await Bun.build({ ...selectBuildOptions(outfile), root: ROOT, entrypoints });
    return outfile;
  });
}
