import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { basename, join } from "node:path";

const PROGRAMS = join(import.meta.dir, "../../bench-results/programs");
const LIMIT_MS = 20 * 60_000;

/** A program of others that Debian doesn't package. */
export interface GoProgram {
  /** With its version. */
  readonly module: string;
  /** Its file, once {@link buildGoProgram} has made it. */
  readonly path: string;
}

export const COREDNS = goProgram("github.com/coredns/coredns", "v1.15.0");
export const FLANNELD = goProgram("github.com/flannel-io/flannel", "v0.27.4");

function goProgram(module: string, version: string): GoProgram {
  return { module: `${module}@${version}`, path: join(PROGRAMS, `${basename(module)}-${version}`) };
}

/** Builds it with this machine's Go, unless it is there already: that takes minutes, and 3 GB of disk until it is
 *  done. Gives the reason when it can't be had. */
export async function buildGoProgram(program: GoProgram): Promise<string | undefined> {
  if (existsSync(program.path)) return undefined;
  if (Bun.which("go") === null) return "no Go to build it with";
  console.log(`${program.module} is built, once`);
  mkdirSync(PROGRAMS, { recursive: true });
  const directory = mkdtempSync(join(PROGRAMS, "build-"));
  try {
    return await install(program, directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Everything that Go fetches and makes stays in the directory, and can be removed from there (`-modcacherw`). */
async function install({ module, path }: GoProgram, directory: string): Promise<string | undefined> {
  const place = { GOPATH: directory, GOBIN: directory, GOCACHE: join(directory, "cache"), GOTMPDIR: directory };
  const env = { ...process.env, ...place, GOFLAGS: "-modcacherw", GOTOOLCHAIN: "local" };
  const command = ["go", "install", module];
  const go = Bun.spawn(command, { env, timeout: LIMIT_MS, stdio: ["ignore", "ignore", "pipe"] });
  const said = await new Response(go.stderr).text();
  if ((await go.exited) !== 0) return `go install: ${said.trim().split("\n").at(-1) || "it took too long"}`;
  renameSync(join(directory, basename(module).replace(/@.*/, "")), path);
  return undefined;
}
