import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import manifest from "../package.json" with { type: "json" };

const CACHE = join(import.meta.dir, "../.cache");

/** Bun for another architecture, which an executable for it is made of. It is an npm package, fetched once. */
export function bunFor(arch: "x64" | "aarch64"): string {
  const name = `@oven/bun-linux-${arch}`;
  const version = manifest.devDependencies.bun;
  const directory = join(CACHE, `bun-linux-${arch}-${version}`);
  const program = join(directory, "package/bin/bun");
  if (existsSync(program)) return program;
  console.log(`fetching ${name} ${version}`);
  const unfinished = `${directory}.${process.pid}.tmp`;
  mkdirSync(unfinished, { recursive: true });
  try {
    run(["npm", "pack", "--silent", "--pack-destination", unfinished, `${name}@${version}`], CACHE);
    const [archive = ""] = new Bun.Glob("*.tgz").scanSync({ cwd: unfinished });
    run(["tar", "--extract", "--gzip", `--file=${archive}`], unfinished);
    rmSync(join(unfinished, archive));
    renameSync(unfinished, directory);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
  return program;
}

/** Runs a program to its end, in the folder `cwd`. Throws with what it said when it fails. */
export function run(command: readonly string[], cwd: string): void {
  const { exitCode, stderr } = Bun.spawnSync([...command], { cwd, stdio: ["ignore", "ignore", "pipe"] });
  if (exitCode !== 0) throw new Error(`${command.join(" ")} ended with status ${exitCode}: ${stderr}`);
}
