import { readStart } from "../../lib/clients/stream.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";

/** Searched after the PATH, because a unit's PATH may omit them. */
const SYSTEM_DIRECTORIES = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin";
/** Also limits the wait for the xtables lock, because iptables 1.4.21 has no option for that. */
const TIMEOUT_MS = 15_000;

export interface ProgramResult {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a system program, given by name. Rejects with a NetError if the program is missing or does not finish. */
export type SystemProgramRunner = (name: string, args: readonly string[]) => Promise<ProgramResult>;

/**
 * Returns a program's path and environment, or throws a `not-found` NetError. The environment has none of the agent's
 * variables: DC/OS sets LD_LIBRARY_PATH to libraries that break system programs.
 */
export function findSystemProgram(name: string): { readonly program: string; readonly env: Record<string, string> } {
  const path = [process.env["PATH"], SYSTEM_DIRECTORIES].filter(Boolean).join(":");
  const program = Bun.which(name, { PATH: path });
  if (program !== null) return { program, env: { PATH: path, LC_ALL: "C" } };
  const remedy = `install ${name}`;
  throw new NetError("not-found", { tried: `run ${name}`, reason: "the program is not installed", remedy });
}

export const runSystemProgram: SystemProgramRunner = async (name, args) => {
  const tried = `run ${name}`;
  const { program, env } = findSystemProgram(name);
  const child = spawn([program, ...args], env, tried);
  const result = Promise.all([child.exited, readStart(child.stdout), readStart(child.stderr, 4096)]).then(
    ([status, stdout, stderr]) => ({ status, stdout, stderr }),
  );
  return withTimeLimit(TIMEOUT_MS, result, systemClock, () => {
    child.kill("SIGKILL");
    child.unref();
    return Promise.reject(new NetError("timeout", { tried, reason: `timed out after ${TIMEOUT_MS / 1000} s` }));
  });
};

function spawn(
  command: string[],
  env: Record<string, string>,
  tried: string,
): Bun.Subprocess<"ignore", "pipe", "pipe"> {
  try {
    return Bun.spawn(command, { cwd: "/", env, stdio: ["ignore", "pipe", "pipe"] });
  } catch (error) {
    throw new NetError("io", { tried, reason: messageOf(error), cause: error });
  }
}

/** Returns the error output of a failed program as one line. */
export function describeFailure({ status, stderr }: ProgramResult): string {
  const lines = stderr.split("\n").filter((line) => line.trim() !== "" && !line.startsWith("Try `"));
  return lines.length === 0 ? `exit status ${status}` : lines.join(" ").slice(0, 400);
}
