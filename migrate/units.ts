import { PROGRAM_TIMEOUT_MS } from "../host/run-program.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";

/** Controls the host's services. */
export interface Units {
  exists(unit: string): boolean;
  isActive(unit: string): boolean;
  start(unit: string): void;
  /** Starts the unit without waiting until it is ready. */
  startInBackground(unit: string): void;
  /** Succeeds if the unit is not running. */
  stop(unit: string): void;
  /** Enables or disables starting at boot. */
  enable(unit: string, isOn: boolean): void;
  /** Prevents the unit from starting while the file `path` exists. */
  hold(unit: string, path: string): void;
  release(unit: string): void;
}

const DROP_INS = "/etc/systemd/system";

/** Controls systemd units through systemctl. */
export function systemdUnits(files: Files): Units {
  const directory = (unit: string) => `${DROP_INS}/${unit}.d`;
  const dropIn = (unit: string) => `${directory(unit)}/dcos-net-migrated.conf`;
  return {
    exists: (unit) => systemctl("cat", unit) === 0,
    isActive: (unit) => systemctl("is-active", unit) === 0,
    start: (unit) => runChecked("start", unit),
    startInBackground: (unit) => runChecked("start", unit, "--no-block"),
    stop(unit) {
      if (systemctl("cat", unit) === 0) runChecked("stop", unit);
    },
    enable: (unit, isOn) => runChecked(isOn ? "enable" : "disable", unit),
    hold(unit, path) {
      files.makeDirectory(directory(unit));
      files.replace(dropIn(unit), `[Unit]\nConditionPathExists=!${path}\n`, 0o644);
      runChecked("daemon-reload");
    },
    release(unit) {
      if (!files.remove(dropIn(unit))) return;
      if (files.list(directory(unit)).length === 0) files.removeDirectory(directory(unit));
      runChecked("daemon-reload");
    },
  };
}

function runChecked(verb: string, ...units: readonly string[]): void {
  const { exitCode, stderr } = run(verb, units);
  if (exitCode === 0) return;
  throw new NetError("unavailable", {
    tried: `run systemctl ${[verb, ...units].join(" ")}`,
    said: stderr.toString().trim().slice(0, 500) || `exit status ${exitCode}`,
    remedy: `see journalctl -u ${units[0] ?? "systemd"}, then rerun this command to resume`,
  });
}

function systemctl(verb: string, ...units: readonly string[]): number {
  return run(verb, units).exitCode;
}

function run(verb: string, units: readonly string[]) {
  const result = spawnSystemctl(verb, units);
  if (!result.exitedDueToTimeout) return result;
  throw new NetError("timeout", {
    tried: `run systemctl ${[verb, ...units].join(" ")}`,
    said: `the command did not finish within ${PROGRAM_TIMEOUT_MS / 1000} s`,
    remedy: "check `systemctl list-jobs`, then rerun this command to resume",
  });
}

function spawnSystemctl(verb: string, units: readonly string[]) {
  try {
    return Bun.spawnSync(["systemctl", verb, ...units], {
      stdin: "ignore",
      stdout: "ignore",
      stderr: "pipe",
      timeout: PROGRAM_TIMEOUT_MS,
      killSignal: "SIGKILL",
    });
  } catch (cause) {
    const remedy = "run this command directly on a DC/OS host with systemd, not in a container";
    throw new NetError("unsupported", { tried: "run systemctl", said: "the command is unavailable", remedy, cause });
  }
}
