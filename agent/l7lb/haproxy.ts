import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { runProgram } from "../../host/run-program.ts";
import { childEnvironment } from "../../host/systemd.ts";
import type { PoolHost } from "../../l7lb/balancer.ts";
import type { HaproxyEnvironment } from "../../l7lb/environment.ts";
import { NetError } from "../../lib/error.ts";

/** Exists only if systemd is the init process. See sd_booted(3). */
const SYSTEMD = "/run/systemd/system";
const WILDCARD_ADDRESSES = { ipv4: "0.0.0.0", ipv6: "::" };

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
  return {
    check: (file) => checkConfigFile(program, file),
    async start() {
      mkdirSync(dirname(environment.masterSocket), { recursive: true, mode: 0o700 });
      if (unit !== undefined && (await hasUnit(unit))) {
        // Enable the unit, so that after a reboot HAProxy serves traffic before the agent is up.
        await run(["systemctl", "enable", unit]);
        const { status, said: output } = await run(["systemctl", "restart", unit]);
        if (status === 0) return;
        throw new NetError("unavailable", {
          tried: `start ${unit}`,
          said: output,
          remedy: `run \`systemctl status ${unit}\``,
        });
      }
      const { config, masterSocket } = environment;
      const master = `${masterSocket},mode,600`;
      const pid = `${dirname(masterSocket)}/haproxy.pid`;
      const { status, said: output } = await run([program, "-W", "-D", "-f", config, "-S", master, "-p", pid]);
      if (status !== 0) throw new NetError("unavailable", { tried: `start ${program}`, said: output });
    },
    isFree(address, port) {
      try {
        const hostname =
          address === "" ? (environment.ipv6 ? WILDCARD_ADDRESSES.ipv6 : WILDCARD_ADDRESSES.ipv4) : address;
        Bun.listen({ hostname, port, exclusive: true, socket: { data() {} } }).stop(true);
        return true;
      } catch {
        return false;
      }
    },
  };
}

/** Stops a unit and prevents it from starting at boot. Does nothing if the unit is not installed. */
export async function disableUnit(unit: string): Promise<void> {
  if (!(await hasUnit(unit))) return;
  const { status, said: output } = await run(["systemctl", "disable", "--now", unit]);
  if (status === 0) return;
  throw new NetError("unavailable", {
    tried: `disable ${unit}`,
    said: output,
    remedy: `run \`systemctl status ${unit}\``,
  });
}

async function hasUnit(unit: string): Promise<boolean> {
  return existsSync(SYSTEMD) && (await run(["systemctl", "cat", unit])).status === 0;
}

/** Runs `haproxy -c`. Returns the errors, or undefined if the configuration file is valid. */
export async function checkConfigFile(program: string, file: string): Promise<string | undefined> {
  const { status, said: output } = await run([program, "-c", "-f", file]);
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
    return { status, said: extractAlerts(stderr) };
  } catch (cause) {
    const [program = ""] = command;
    throw new NetError("unavailable", {
      tried: `start ${program}`,
      said: existsSync(program) ? String(cause) : "the executable does not exist",
      remedy: "install the haproxy package, or set l7_haproxy to the path of the executable",
      cause,
    });
  }
}
