import { closeSync, existsSync, mkdirSync, openSync } from "node:fs";
import { dirname } from "node:path";
import { DEFAULT_CONFIG_FILE } from "../../host/config.ts";
import { isAlive, type ProcessId, processOf } from "../../host/process.ts";
import { executable } from "../../host/self.ts";
import { NetError } from "../../lib/error.ts";
import { readStart } from "../../lib/stream.ts";

const UNIT = "dcos-net-agent";
/** There only while systemd is the machine's first process: sd_booted(3). */
const SYSTEMD = "/run/systemd/system";
const LOG = "/var/log/dcos-net/agent.log";
const PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const END_LIMIT_MS = 30_000;
const POLL_MS = 50;

/** An agent that was started. */
export interface Service {
  /** For people. */
  readonly how: string;
  readonly kind: "unit" | "process";
  /** Where it says what is wrong: a command. */
  readonly log: string;
  /** False once it has ended for good. */
  readonly isRunning: () => boolean;
}

/** Starts the agent, and has it start with the machine where systemd runs. Elsewhere it is a process that ends with the
 *  machine. */
export async function startService(configFile: string): Promise<Service> {
  if (configFile === DEFAULT_CONFIG_FILE && (await hasUnit())) {
    await systemctl("enable", UNIT);
    await systemctl("restart", UNIT);
    // systemd starts it again, however often it ends.
    return { kind: "unit", how: `unit ${UNIT}`, log: `journalctl -u ${UNIT}`, isRunning: () => true };
  }
  mkdirSync(dirname(LOG), { recursive: true, mode: 0o750 });
  const log = openSync(LOG, "a", 0o640);
  try {
    const child = Bun.spawn([executable(), "--config", configFile, "agent"], {
      cwd: "/",
      env: { PATH: process.env["PATH"] ?? PATH },
      stdio: ["ignore", log, log],
      detached: true,
    });
    child.unref();
    const own = processOf(child.pid);
    return {
      kind: "process",
      how: `process ${child.pid}`,
      log: `tail ${LOG}`,
      isRunning: () => own !== undefined && isAlive(own),
    };
  } finally {
    closeSync(log);
  }
}

/** What somebody must do so that the agent is there after the next start of the machine; undefined when that is seen
 *  to. */
export function atBoot(service: Service): string | undefined {
  if (service.kind === "unit") return undefined;
  return `no unit of systemd starts it with this machine: have your init system run \`dcos-net agent\``;
}

/** Ends the agent, which tells the others that it goes, and keeps it from starting with the machine. */
export async function stopService(agent: ProcessId | undefined): Promise<void> {
  const isUnit = await hasUnit();
  if (isUnit) await systemctl("disable", UNIT);
  if (agent !== undefined && isAlive(agent)) process.kill(agent.pid, "SIGUSR1");
  // Before it has ended: afterwards systemd would start it again.
  if (isUnit) await systemctl("stop", UNIT);
  const start = performance.now();
  while (agent !== undefined && isAlive(agent)) {
    if (performance.now() - start > END_LIMIT_MS) {
      const remedy = `end it, and type the same again: kill -KILL ${agent.pid}`;
      throw new NetError("busy", { tried: "stop the agent", said: `process ${agent.pid} doesn't end`, remedy });
    }
    await Bun.sleep(POLL_MS);
  }
}

async function hasUnit(): Promise<boolean> {
  if (!existsSync(SYSTEMD)) return false;
  return (await run("cat", UNIT)).status === 0;
}

async function systemctl(verb: string, unit: string): Promise<void> {
  const { status, said } = await run(verb, unit);
  if (status === 0) return;
  throw new NetError("unavailable", { tried: `${verb} ${unit}`, said, remedy: `see: systemctl status ${unit}` });
}

async function run(verb: string, unit: string) {
  const child = Bun.spawn(["systemctl", verb, unit], { stdio: ["ignore", "ignore", "pipe"] });
  const [said, status] = await Promise.all([readStart(child.stderr), child.exited]);
  return { status, said: said.trim() };
}
