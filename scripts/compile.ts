import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { type CrossTarget, selectBuildOptions } from "./build-options.ts";
import { compileRelay, relayPathOf } from "./relay.ts";

const ROOT = join(import.meta.dir, "..");
const ENTRIES = ["bin/dcos-net.ts", "dns/fast/worker.ts", "kernel/conntrack/worker.ts"];

/**
 * Compiles the executable at `path` and returns the absolute paths of the bundled files. The file is replaced
 * atomically, so a process that runs the old executable is not disturbed.
 */
export async function compile(path: string, arch: string = process.arch, cross?: CrossTarget): Promise<string[]> {
  // Bun can also write a copy of each embedded source map beside the executable.
  const work = `${path}.${process.pid}.tmp`;
  const temporary = join(work, "dcos-net");
  const commit = execFileSync(join(ROOT, "scripts/source-commit"), { encoding: "utf8" }).trim();
  const relay = compileRelay(arch);
  if (relay === undefined)
    console.log(
      `no C23 compiler for ${arch}, such as GCC 16: omitting the CNI relay, so calls are slower and Nomad needs the reference plugins`,
    );
  console.log(`compiling the executable for ${arch}`);
  mkdirSync(work, { recursive: true });
  try {
    const { logs, metafile } = await Bun.build({
      ...selectBuildOptions(temporary, cross),
      root: ROOT,
      entrypoints: ENTRIES.map((entry) => join(ROOT, entry)),
      define: { DCOS_NET_COMMIT: `"${commit}"`, ...(relay && { DCOS_NET_RELAY: `"${relay.toBase64()}"` }) },
      metafile: true,
    });
    // A warning marks a line that can fail at run time.
    const warnings = logs.filter(({ level }) => level === "warning");
    if (warnings.length > 0) throw new AggregateError(warnings, "the compiler has printed warnings");
    chmodSync(temporary, 0o755);
    if (relay === undefined) rmSync(relayPathOf(path), { force: true });
    else writeFileSync(relayPathOf(path), relay);
    renameSync(temporary, path);
    return Object.keys(metafile?.inputs ?? {}).map((input) => resolve(input));
  } finally {
    rmSync(work, { recursive: true });
  }
}
