import { PROGRAM_TIMEOUT_MS, runProgram } from "../../agent/host/run-program.ts";
import { NetError } from "../../lib/error.ts";

/** Controls the host's services. Changes are asynchronous, because the command answers DNS queries meanwhile. */
export interface Units {
  exists(unit: string): boolean;
  isActive(unit: string): boolean;
  isEnabled(unit: string): boolean;
  isMasked(unit: string): boolean;
  /** Returns the unit file and its drop-ins as `systemctl cat` prints them, or an empty string. */
  read(unit: string): string;
  /** Returns undefined if the unit has no main process. */
  mainPid(unit: string): number | undefined;
  /** Runs a systemctl command for one unit. With `--no-block`, does not wait for the result. */
  control(verb: UnitVerb, unit: string, option?: "--no-block"): Promise<void>;
  /** Kills the unit's main process, or all of its processes. Succeeds if the unit is not running. */
  kill(unit: string, target: "main" | "all"): Promise<void>;
  /** Stops the unit and clears its failed state. Succeeds if the unit is not running or does not exist. */
  stop(unit: string): Promise<void>;
  /** Makes changed unit files take effect. */
  reload(): Promise<void>;
}

type UnitVerb = "start" | "restart" | "try-restart" | "enable" | "disable";

const MAX_OUTPUT_BYTES = 1 << 20;

/** Controls systemd units through systemctl. */
export function systemdUnits(): Units {
  const exists = (unit: string): boolean => query("cat", unit).exitCode === 0;
  return {
    exists,
    isActive: (unit) => query("is-active", unit).exitCode === 0,
    isEnabled: (unit) => query("is-enabled", unit).exitCode === 0,
    isMasked: (unit) => query("is-enabled", unit).stdout.toString().startsWith("masked"),
    read: (unit) => query("cat", unit).stdout.toString(),
    mainPid: (unit) =>
      Number(/^MainPID=(\d+)/.exec(query("show", unit, "--property=MainPID").stdout.toString())?.[1]) || undefined,
    control: (verb, unit, option) => runChecked(verb, unit, ...(option === undefined ? [] : [option])),
    kill: async (unit, target) => void (await run("kill", unit, "--signal=SIGKILL", `--kill-who=${target}`)),
    async stop(unit) {
      if (!exists(unit)) return;
      await runChecked("stop", unit);
      // This fails if systemd has already unloaded the stopped unit.
      await run("reset-failed", unit);
    },
    reload: () => runChecked("daemon-reload"),
  };
}

async function runChecked(...words: readonly string[]): Promise<void> {
  const { status, stderr } = await run(...words);
  if (status === 0) return;
  throw new NetError("unavailable", {
    tried: `run systemctl ${words.join(" ")}`,
    reason: stderr.trim().slice(0, 500) || `exit status ${status}`,
    remedy: `see journalctl -u ${words[1] ?? "systemd"} and systemctl list-jobs, then rerun this command to resume`,
  });
}

function run(...words: readonly string[]): ReturnType<typeof runProgram> {
  return withSystemctl(() => runProgram(["systemctl", ...words]));
}

function query(verb: string, unit: string, ...options: readonly string[]) {
  const result = withSystemctl(() =>
    Bun.spawnSync(["systemctl", verb, unit, ...options], {
      stdin: "ignore",
      stdout: "pipe",
      stderr: "ignore",
      maxBuffer: MAX_OUTPUT_BYTES,
      timeout: PROGRAM_TIMEOUT_MS,
      killSignal: "SIGKILL",
    }),
  );
  if (!result.exitedDueToTimeout) return result;
  throw new NetError("timeout", {
    tried: `run systemctl ${verb} ${unit}`,
    reason: `the command did not finish within ${PROGRAM_TIMEOUT_MS / 1000} s`,
    remedy: "check `systemctl list-jobs`, then rerun this command to resume",
  });
}

function withSystemctl<T>(spawn: () => T): T {
  try {
    return spawn();
  } catch (cause) {
    const remedy = "run this command directly on a DC/OS host with systemd, not in a container";
    throw new NetError("unsupported", { tried: "run systemctl", reason: "the command is unavailable", remedy, cause });
  }
}
