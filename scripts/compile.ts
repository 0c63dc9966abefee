import { execFileSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { OPTIONS } from "./build-options.ts";
import { compileRelay, relayPathOf } from "./relay.ts";

const ROOT = join(import.meta.dir, "..");
const ENTRIES = ["bin/dcos-net.ts", "dns/fast/worker.ts", "kernel/conntrack/worker.ts"];

/**
 * Compiles the executable at `path` and returns the absolute paths of the bundled files. `options` are additional
 * arguments for `bun build`. The file is replaced atomically, so a process that runs the old executable is not
 * disturbed.
 */
export function compile(path: string, arch: string = process.arch, options: readonly string[] = []): string[] {
  // Bun also writes a copy of each embedded source map beside the executable.
  const work = `${path}.${process.pid}.tmp`;
  const temporary = join(work, "dcos-net");
  const metafile = join(work, "metafile.json");
  const profile = join(work, "bytecode-order");
  const commit = execFileSync(join(ROOT, "scripts/source-commit"), { encoding: "utf8" }).trim();
  const defines = [`--define=DCOS_NET_COMMIT="${commit}"`];
  const relay = compileRelay(arch);
  if (relay === undefined)
    console.log(
      `no C23 compiler for ${arch}, such as GCC 16: omitting the CNI relay, so calls are slower and Nomad needs the reference plugins`,
    );
  else defines.push(`--define=DCOS_NET_RELAY="${relay.toBase64()}"`);
  mkdirSync(work, { recursive: true });
  try {
    // This build is always native, because it has to run. One profile fits every architecture.
    build(temporary, defines);
    recordPluginProfile(temporary, profile);
    build(temporary, [...defines, ...options, `--bytecode-order=${profile}`, `--metafile=${metafile}`]);
    chmodSync(temporary, 0o755);
    if (relay === undefined) rmSync(relayPathOf(path), { force: true });
    else writeFileSync(relayPathOf(path), relay);
    renameSync(temporary, path);
    const { inputs }: Bun.BuildMetafile = JSON.parse(readFileSync(metafile, "utf8"));
    return Object.keys(inputs).map((input) => join(ROOT, input));
  } finally {
    rmSync(work, { recursive: true });
  }
}

function build(path: string, options: readonly string[]): void {
  const command = [process.execPath, "build", ...OPTIONS, ...options, `--outfile=${path}`, ...ENTRIES];
  const { exitCode } = Bun.spawnSync(command, { cwd: ROOT, stdio: ["ignore", "inherit", "inherit"] });
  if (exitCode !== 0) throw new Error(`bun build exited with status ${exitCode}`);
}

/** Without CNI_COMMAND, a plugin loads its code and prints its description. It changes nothing on the host. */
function recordPluginProfile(executable: string, profile: string): void {
  const env = { BUN_BYTECODE_ORDER_OUT: profile };
  const { success, stderr } = Bun.spawnSync([executable], { argv0: "dcos", env });
  if (!success || !existsSync(profile)) throw new Error(`cannot record the bytecode profile: ${stderr.toString()}`);
}
