import { closeSync, existsSync, mkdirSync, openSync } from "node:fs";
import { dirname } from "node:path";
import { DEFAULT_CONFIG_FILE } from "../../agent/config/config.ts";
import { identifyProcess, isAlive, type ProcessId } from "../../agent/host/process.ts";
import { runProgram } from "../../agent/host/run-program.ts";
import { executable } from "../../agent/host/self.ts";
import { runSystemProgram } from "../../agent/host/system-program.ts";
import { isSystemdHost } from "../../agent/host/systemd.ts";
import { DCOS_UNIT } from "../../dcos/host/migration.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import { readText } from "../../lib/storage/text-file.ts";
import type { Launch } from "./launch.ts";

const UNIT = "dcos-net-agent";
/** Exists only if systemd is the init system; see sd_booted(3). */
const SYSTEMD = "/run/systemd/system";
const LOG = "/var/log/dcos-net/agent.log";
const PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const STOP_TIMEOUT_MS = 30_000;
const POLL_MS = 50;

/** An agent that was started. */
export interface Service {
  /** Identifies the systemd unit or process in messages. */
  readonly how: string;
  readonly kind: "unit" | "process";
  readonly wasRunning: boolean;
  /** The command that shows the agent's log. */
  readonly log: string;
  /** Returns false if the agent has exited and will not be restarted. */
  readonly isRunning: () => boolean;
}

/**
 * Enables and starts the agent's systemd unit. If the unit is unavailable or the configuration file is not the default
 * one, starts a detached process instead, which does not survive a reboot. A running agent is left alone.
 */
export async function startService(configFile: string, findPid: () => number | undefined): Promise<Service> {
  const runningPid = findPid();
  const wasRunning = runningPid !== undefined;
  if (configFile === DEFAULT_CONFIG_FILE && (await hasUnit())) {
    await systemctl("enable", UNIT);
    if (!wasRunning) await systemctl("restart", UNIT);
    // The agent always counts as running, because systemd restarts it indefinitely.
    return { kind: "unit", wasRunning, how: `unit ${UNIT}`, log: `journalctl -u ${UNIT}`, isRunning: () => true };
  }
  const command = [executable(), "--config", configFile, "agent"];
  const pid = runningPid ?? spawnAgent({ command, cwd: "/", env: { PATH: process.env["PATH"] ?? PATH } }, LOG);
  const agent = identifyProcess(pid);
  // Accept any running agent. An interrupted `init` or `join` may have started an agent that locks the run directory
  // first, in which case the new process exits.
  const isRunning = (): boolean => (agent !== undefined && isAlive(agent)) || findPid() !== undefined;
  return { kind: "process", wasRunning, how: `process ${pid}`, log: `tail ${LOG}`, isRunning };
}

function spawnAgent({ command, cwd, env }: Omit<Launch, "log">, logFile: string): number {
  mkdirSync(dirname(logFile), { recursive: true, mode: 0o750 });
  const log = openSync(logFile, "a", 0o640);
  try {
    const child = Bun.spawn([...command], { cwd, env, stdio: ["ignore", log, log], detached: true });
    child.unref();
    return child.pid;
  } finally {
    closeSync(log);
  }
}

/** Returns instructions for starting the agent at boot, or undefined if systemd manages the agent. */
export function bootInstructions(service: Service): string | undefined {
  if (service.kind === "unit") return undefined;
  return "no systemd unit starts the agent at boot: configure your init system to run `dcos-net agent`";
}

/** Stops the agent with SIGUSR1, so that it announces its departure, and disables its unit. */
export async function stopService(agent: ProcessId | undefined): Promise<void> {
  const isUnit = await hasUnit();
  if (isUnit) await systemctl("disable", UNIT);
  if (agent !== undefined && isAlive(agent)) process.kill(agent.pid, "SIGUSR1");
  // Stop the unit without waiting for the agent to exit, or systemd would restart it.
  if (isUnit) await systemctl("stop", UNIT);
  await waitForExit(agent);
}

/** Stops the agent as for a restart: the node stays in the cluster, and its unit stays enabled. */
export async function pauseService(configFile: string, agent: ProcessId | undefined): Promise<void> {
  const unit = isSystemdHost() ? await findUnit(configFile, agent) : undefined;
  if (unit !== undefined) await systemctl("stop", unit);
  await (unit === undefined ? terminate(agent) : waitForExit(agent));
}

/** Restarts an agent in the way that it was started, even after a restart has failed. */
export interface Restarter extends Pick<Service, "how" | "log"> {
  /** `findCurrent` returns the agent that holds the run directory. Resolves to a test of whether an agent still runs. */
  restart(findCurrent: () => ProcessId | undefined): Promise<() => boolean>;
}

/** Returns undefined if a terminal or a supervisor other than systemd owns the agent. */
export async function findRestarter(agent: ProcessId, launch: Launch | undefined): Promise<Restarter | undefined> {
  const unit = isSystemdHost() ? await findOwnUnit(agent) : undefined;
  if (unit !== undefined) {
    return {
      how: `unit ${unit}`,
      log: `journalctl -u ${unit}`,
      async restart(findCurrent) {
        if ((await run("restart", unit)).status !== 0) throw new Error("the agent did not start");
        const started = findCurrent();
        // A unit without `Type=notify` counts as started before the agent has locked the run directory.
        return () => started === undefined || isAlive(started);
      },
    };
  }
  if (launch?.log === undefined) return undefined;
  const { log } = launch;
  let last: ProcessId | undefined = agent;
  return {
    how: "a detached process",
    log: `tail ${log}`,
    async restart(findCurrent) {
      for (const each of [last, findCurrent()]) await terminate(each);
      const started = identifyProcess(spawnAgent(launch, log));
      last = started;
      return () => (started !== undefined && isAlive(started)) || findCurrent() !== undefined;
    },
  };
}

async function terminate(agent: ProcessId | undefined): Promise<void> {
  if (agent !== undefined && isAlive(agent)) process.kill(agent.pid, "SIGTERM");
  await waitForExit(agent);
}

/** Returns the unit that runs the agent, or that may be about to restart a crashed agent. */
async function findUnit(configFile: string, agent: ProcessId | undefined): Promise<string | undefined> {
  if (agent === undefined) return configFile === DEFAULT_CONFIG_FILE && (await hasUnit()) ? UNIT : undefined;
  return findOwnUnit(agent);
}

async function findOwnUnit(agent: ProcessId): Promise<string | undefined> {
  // The cgroup also names a unit that the operator wrote.
  const named = /\/([^/\n]+\.service)$/m.exec(readText(`/proc/${agent.pid}/cgroup`) ?? "")?.[1];
  for (const unit of [UNIT, DCOS_UNIT, ...(named === undefined ? [] : [named])]) {
    const { stdout } = await runSystemProgram("systemctl", ["show", "--property=MainPID", unit]);
    if (stdout.trim() === `MainPID=${agent.pid}`) return unit;
  }
  return undefined;
}

async function waitForExit(agent: ProcessId | undefined): Promise<void> {
  if (agent === undefined) return;
  if (await pollUntil(systemClock, STOP_TIMEOUT_MS, () => !isAlive(agent), { fixedMs: POLL_MS })) return;
  const remedy = `kill the process, then repeat this command: kill -KILL ${agent.pid}`;
  throw new NetError("busy", { tried: "stop the agent", reason: `process ${agent.pid} did not exit`, remedy });
}

async function hasUnit(): Promise<boolean> {
  if (!existsSync(SYSTEMD)) return false;
  return (await run("cat", UNIT)).status === 0;
}

async function systemctl(verb: string, unit: string): Promise<void> {
  const { status, reason } = await run(verb, unit);
  if (status === 0) return;
  throw new NetError("unavailable", {
    tried: `${verb} ${unit}`,
    reason,
    remedy: `see: systemctl status ${unit}`,
  });
}

async function run(verb: string, unit: string) {
  const { status, stderr } = await runProgram(["systemctl", verb, unit]);
  return { status, reason: stderr.trim() };
}
