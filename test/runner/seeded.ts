import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ROOT } from "./root.ts";

const SEED_MODULE = "test/support/seed.ts";
const transpiler = new Bun.Transpiler({ loader: "ts" });

/** True if a test file imports fast-check or the seed, directly or through other test code. */
export function isSeeded(testFile: string): boolean {
  const files = new Set([testFile]);
  for (const file of files) {
    if (file === SEED_MODULE) return true;
    if (!file.startsWith("test/") || !file.endsWith(".ts")) continue;
    for (const { path } of transpiler.scanImports(readFileSync(join(ROOT, file)))) {
      if (path === "fast-check") return true;
      if (path.startsWith(".")) files.add(join(dirname(file), path));
    }
  }
  return false;
}
