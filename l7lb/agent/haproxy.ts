import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { basename, dirname } from "node:path";
import { CORE_SETTINGS } from "../../agent/config/schema.ts";
import { identifyProcess, isAlive, type ProcessId, terminateProcesses } from "../../agent/host/process.ts";
import { runProgram } from "../../agent/host/run-program.ts";
import { childEnvironment } from "../../agent/host/systemd.ts";
import { probeBind } from "../../kernel/sockets/bind-probe.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { writeIfPossible } from "../../lib/storage/errors.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { splitWords } from "../../lib/text/words.ts";
import { watchSocket } from "../control-socket.ts";
import type { HaproxyEnvironment } from "../environment.ts";
import type { PoolHost } from "../process.ts";

/** Exists only if systemd is the init process. See sd_booted(3). */
const SYSTEMD = "/run/systemd/system";
/** Time that HAProxy has to exit before it is killed. */
const GRACE_MS = 2000;

/** Returns the worker user that Debian's haproxy package creates, or undefined if that user does not exist. */
export function findWorkerUser(): string | undefined {
  return /^haproxy:/m.test(readFileSync("/etc/passwd", "utf8")) ? "haproxy" : undefined;
}

/**
 * Returns the operations that validate and launch a pool's HAProxy. HAProxy starts through systemd if `unit` is
 * installed, and as a daemon otherwise. In both cases HAProxy outlives the agent.
 */
export function createHaproxyHost(
  program: string,
  unit: string | undefined,
  environment: HaproxyEnvironment,
): PoolHost {
  const directory = dirname(environment.masterSocket);
  const programFile = `${directory}/program`;
  return {
    check: (file) => checkConfigFile(program, file),
    // systemd starts the unit at boot without writing the file. The unit always runs the default program.
    runsOtherProgram: () => (readText(programFile, 4096) ?? program) !== program,
    async isRunning() {
      if (findMaster(`${directory}/haproxy.pid`).length > 0) return true;
      return unit !== undefined && existsSync(SYSTEMD) && (await run(["systemctl", "is-active", unit])).status === 0;
    },
    async isRestarting() {
      if (unit === undefined || !existsSync(SYSTEMD)) return false;
      // The exit status does not distinguish "activating" and "deactivating" from "inactive".
      return (await run(["/bin/sh", "-c", 'systemctl is-active "$0" | grep -q activating', unit])).status === 0;
    },
    watch: (onEnd) => watchSocket(environment.masterSocket, onEnd),
    stop: () => stopHaproxy(directory),
    async start() {
      mkdirSync(directory, { recursive: true, mode: 0o700 });
      writeIfPossible(() => linuxFiles.replace(programFile, program, 0o644));
      if (unit !== undefined && (await hasUnit(unit))) {
        // Enable the unit, so that after a reboot HAProxy serves traffic before the agent is up.
        await run(["systemctl", "enable", unit]);
        // At shutdown, the unit can stop before the agent. The default job mode could then cancel the shutdown.
        const { status, reason: output } = await run(["systemctl", "restart", "--job-mode=fail", unit]);
        if (status === 0) return;
        throw new NetError("unavailable", {
          tried: `start ${unit}`,
          reason: output,
          remedy: `run \`systemctl status ${unit}\``,
        });
      }
      const { config, masterSocket } = environment;
      const master = `${masterSocket},mode,600`;
      const pid = `${directory}/haproxy.pid`;
      const { status, reason: output } = await run([program, "-W", "-D", "-f", config, "-S", master, "-p", pid]);
      if (status !== 0) throw new NetError("unavailable", { tried: `start ${program}`, reason: output });
    },
    probe({ address, port }, isShared) {
      const wildcards = environment.ipv6 ? ["0.0.0.0", "::"] : ["0.0.0.0"];
      const errors = (address === "" ? wildcards : [address]).map((ip) => probeBind(parseIp(ip), port, isShared));
      return errors.find((error) => error !== undefined);
    },
  };
}

/** Stops the HAProxy that has the runtime directory `directory`, whether systemd or the agent started it. */
export async function stopHaproxy(directory: string): Promise<void> {
  const pool = basename(directory);
  if (directory === `${CORE_SETTINGS.run_dir.fallback}/l7/${pool}`) await disableUnit(`dcos-net-l7@${pool}`);
  // A hung worker would outlive its master and keep the ports.
  const processes = findMaster(`${directory}/haproxy.pid`).flatMap((master) => [master, ...listChildren(master)]);
  if (await terminateProcesses(() => processes.filter(isAlive), GRACE_MS)) return;
  throw new NetError("busy", { tried: `stop the HAProxy of pool ${pool}`, reason: "the process did not exit" });
}

function listChildren({ pid }: ProcessId): ProcessId[] {
  const pids = splitWords(readText(`/proc/${pid}/task/${pid}/children`, 1 << 20) ?? "");
  return pids.flatMap((child) => identifyProcess(Number(child)) ?? []);
}

/** Finds the HAProxy master process. Verifies its arguments, because a stale PID can belong to another program. */
function findMaster(pidFile: string): ProcessId[] {
  const pid = Number(readText(pidFile, 64));
  const isMaster = readText(`/proc/${pid}/cmdline`, 65_536)?.split("\0").includes(pidFile) === true;
  const master = isMaster ? identifyProcess(pid) : undefined;
  return master === undefined ? [] : [master];
}

/** Stops a unit and prevents it from starting at boot. Does nothing if the unit is not installed. */
async function disableUnit(unit: string): Promise<void> {
  if (!(await hasUnit(unit))) return;
  const { status, reason: output } = await run(["systemctl", "disable", "--now", unit]);
  if (status === 0) return;
  throw new NetError("unavailable", {
    tried: `disable ${unit}`,
    reason: output,
    remedy: `run \`systemctl status ${unit}\``,
  });
}

async function hasUnit(unit: string): Promise<boolean> {
  return existsSync(SYSTEMD) && (await run(["systemctl", "cat", unit])).status === 0;
}

/** Runs `haproxy -c`. Returns the errors, or undefined if the configuration file is valid. */
export async function checkConfigFile(program: string, file: string): Promise<string | undefined> {
  const { status, reason: output } = await run([program, "-c", "-f", file]);
  return status === 0 ? undefined : output;
}

/** Extracts HAProxy's alerts. If there are none, returns the whole output. */
function extractAlerts(output: string): string {
  const alerts = [...output.matchAll(/^\[ALERT\]\s+\(\d+\) : (.*)$/gm)].map(([, alert = ""]) => alert);
  return alerts.length === 0 ? output.trim() : alerts.join("; ");
}

async function run(command: readonly string[]) {
  try {
    const { status, stderr } = await runProgram(command, { env: childEnvironment() });
    return { status, reason: extractAlerts(stderr) };
  } catch (cause) {
    const [program = ""] = command;
    throw new NetError("unavailable", {
      tried: `start ${program}`,
      reason: existsSync(program) ? String(cause) : "the executable does not exist",
      remedy: "install the haproxy package, or set l7_haproxy to the path of the executable",
      cause,
    });
  }
}
