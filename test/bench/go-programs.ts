import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { basename, join } from "node:path";

const PROGRAMS = join(import.meta.dir, "../../bench-results/programs");
const LIMIT_MS = 20 * 60_000;

/** A reference program that Debian does not package. */
export interface GoProgram {
  /** The Go module path and version. */
  readonly module: string;
  /** The executable that {@link buildGoProgram} creates. */
  readonly path: string;
}

export const COREDNS = goProgram("github.com/coredns/coredns", "v1.15.0");
export const FLANNELD = goProgram("github.com/flannel-io/flannel", "v0.27.4");

function goProgram(module: string, version: string): GoProgram {
  return { module: `${module}@${version}`, path: join(PROGRAMS, `${basename(module)}-${version}`) };
}

/**
 * Builds the program with the local Go toolchain unless it is cached. A build takes minutes and 3 GB of temporary disk
 * space. Returns the reason on failure.
 */
export async function buildGoProgram(program: GoProgram): Promise<string | undefined> {
  if (existsSync(program.path)) return undefined;
  if (Bun.which("go") === null) return "Go is not installed";
  console.log(`building ${program.module} (first run only)`);
  mkdirSync(PROGRAMS, { recursive: true });
  const directory = mkdtempSync(join(PROGRAMS, "build-"));
  try {
    return await install(program, directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Confines downloads and build output to `directory`. `-modcacherw` makes the module cache removable. */
async function install({ module, path }: GoProgram, directory: string): Promise<string | undefined> {
  const goPaths = { GOPATH: directory, GOBIN: directory, GOCACHE: join(directory, "cache"), GOTMPDIR: directory };
  const env = { ...process.env, ...goPaths, GOFLAGS: "-modcacherw", GOTOOLCHAIN: "local" };
  const command = ["go", "install", module];
  const go = Bun.spawn(command, { env, timeout: LIMIT_MS, stdio: ["ignore", "ignore", "pipe"] });
  const errorOutput = await new Response(go.stderr).text();
  if ((await go.exited) !== 0) return `go install: ${errorOutput.trim().split("\n").at(-1) || "timed out"}`;
  renameSync(join(directory, basename(module).replace(/@.*/, "")), path);
  return undefined;
}
