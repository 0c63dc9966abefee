import { readStart, readWhole } from "../../lib/clients/stream.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";

const TIMEOUT_MS = 120_000;
const MAX_OUTPUT_BYTES = 16 << 20;
const MAX_ERROR_LINES = 8;

type Environment = Readonly<Record<string, string | undefined>>;

/** An installed Docker Compose. */
export interface ComposeProgram {
  /** The command that starts Compose: `docker compose` or `docker-compose`. */
  readonly command: readonly string[];
  /** Compose 1 reports no project name, and its override files replace a network's definition instead of merging. */
  readonly isLegacy: boolean;
  /** Returns the output of `config`, with all profiles enabled. Throws a NetError with Compose's message. */
  config(directory: string, args: readonly string[]): Promise<string>;
  /** Builds the images of these services. Returns Compose's message if it fails. */
  build(directory: string, args: readonly string[], services: readonly string[]): Promise<string | undefined>;
}

/** Uses `explicit` if given, and otherwise prefers the Docker CLI plugin. Throws `not-found` if none runs. */
export async function findCompose(explicit: string | undefined, env: Environment): Promise<ComposeProgram> {
  const candidates = explicit === undefined ? [["docker", "compose"], ["docker-compose"]] : [[explicit]];
  for (const command of candidates) {
    const path = Bun.which(command[0] ?? "", { PATH: env["PATH"] ?? "" });
    if (path === null) continue;
    const start = [path, ...command.slice(1)];
    const { status, stdout } = await run([...start, "version", "--short"], "/", env);
    if (status !== 0) continue;
    // Some distributions build Compose without a version number. Those builds are recent.
    const version = /\d+\.\d+\.\d+/.exec(stdout)?.[0];
    const isLegacy = version !== undefined && Bun.semver.order(version, "2.0.0") < 0;
    const profiles = isLegacy ? [] : ["--profile", "*"];
    return {
      command,
      isLegacy,
      async config(directory, args) {
        const read = (...flags: string[]) => run([...start, ...args, ...profiles, "config", ...flags], directory, env);
        // The `env_file` of a service in a disabled profile can be missing. Not every Compose 2 has this flag.
        let result = await (isLegacy ? read() : read("--no-env-resolution"));
        if (result.status !== 0 && result.stderr.includes("unknown flag")) result = await read();
        if (result.status === 0) return result.stdout;
        throw new NetError("invalid", {
          tried: `read the project with \`${command.join(" ")} config\``,
          reason: summarizeErrors(result.stderr) || `exit status ${result.status}`,
        });
      },
      async build(directory, args, services) {
        const words = [...start, ...args, "build", ...services];
        if ((await run(words, directory, env)).status === 0) return undefined;
        // Compose refuses to use a Buildx that is too old for it, but Docker's classic builder needs none.
        const { status, stderr } = await run(words, directory, { ...env, DOCKER_BUILDKIT: "0" });
        return status === 0 ? undefined : summarizeErrors(stderr) || `exit status ${status}`;
      },
    };
  }
  throw new NetError("not-found", {
    tried: "run Docker Compose",
    reason: `${candidates.map((command) => `\`${command.join(" ")} version\``).join(" and ")} failed`,
    remedy: "install Docker Compose, or specify its executable with --compose",
  });
}

function summarizeErrors(stderr: string): string {
  const lines = stderr.split("\n").filter((line) => line.trim() !== "" && !/level=warning|^WARN/.test(line));
  return lines.slice(-MAX_ERROR_LINES).join(" ").replace(/\s+/g, " ");
}

async function run(
  command: readonly string[],
  cwd: string,
  env: Environment,
): Promise<{ readonly status: number; readonly stdout: string; readonly stderr: string }> {
  // Go programs take the name of the working directory from PWD, and the name determines the project name.
  const child = Bun.spawn([...command], { cwd, env: { ...env, PWD: cwd }, stdio: ["ignore", "pipe", "pipe"] });
  const abort = (code: "timeout" | "invalid", reason: string): never => {
    child.kill("SIGKILL");
    child.unref();
    throw new NetError(code, { tried: `run ${command[0]}`, reason });
  };
  const output = readWhole(child.stdout, MAX_OUTPUT_BYTES).then(
    (bytes) => bytes ?? abort("invalid", `the output is larger than ${MAX_OUTPUT_BYTES} bytes`),
  );
  const [status, stdout, stderr] = await withTimeLimit(
    TIMEOUT_MS,
    Promise.all([child.exited, output, readStart(child.stderr)]),
    systemClock,
    async () => abort("timeout", `the program did not finish within ${TIMEOUT_MS / 1000} s`),
  );
  return { status, stdout: new TextDecoder().decode(stdout), stderr };
}
