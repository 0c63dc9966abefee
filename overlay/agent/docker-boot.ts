import { realpathSync } from "node:fs";
import { basename } from "node:path";
import type { Config } from "../../agent/config/config.ts";
import { parseDaemonOptions } from "../../agent/host/docker-daemon.ts";
import { findSystemProgram, runSystemProgram, type SystemProgramRunner } from "../../agent/host/system-program.ts";
import { isSystemdHost } from "../../agent/host/systemd.ts";
import { FORWARDING } from "../../firewall/forwarding/sysctls.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { splitWords } from "../../lib/text/words.ts";

// Docker sets the FORWARD policy to DROP only if Docker itself enables forwarding. The agent starts first at boot, and
// waiting leaves the decision to Docker and its options. It also keeps the transit filter out of the packet path.
// Docker's nftables backend is the exception: it never enables forwarding, and fails to start without it.

export const MAX_DOCKER_WAIT_MS = 60_000;
const POLL_MS = 500;
/** After IPv4 forwarding, Docker still has to set the policy, and to repeat both steps if it has IPv6 networks. */
const SETTLE_MS = 1000;

export interface DockerBootOptions {
  readonly config: Pick<Config, "docker" | "host_firewall">;
  readonly kernel: Pick<Kernel, "sysctl">;
  readonly clock: Clock;
  readonly log: Log;
}

export interface BootHost {
  readonly hasSystemd: () => boolean;
  readonly hasIptablesNft: () => boolean;
  readonly readText: (path: string) => string | undefined;
  readonly run: SystemProgramRunner;
}

const THIS_HOST: BootHost = {
  hasSystemd: isSystemdHost,
  hasIptablesNft: () => basename(realpathSync(findSystemProgram("iptables").program)) === "xtables-nft-multi",
  readText,
  run: runSystemProgram,
};

/** Returns true if Docker is about to start and should be the one to enable forwarding. Never rejects. */
export async function shouldAwaitDocker(options: DockerBootOptions, host = THIS_HOST): Promise<boolean> {
  const { config, kernel, log } = options;
  // Docker's policy would block the overlays unless the agent can add exceptions, which iptables-legacy rules out.
  if (config.host_firewall !== "on") return false;
  try {
    if (kernel.sysctl(FORWARDING[4]) !== "0" || !host.hasSystemd()) return false;
    return (await isDockerStarting(options, host)) && host.hasIptablesNft() && !(await usesNftablesBackend(host));
  } catch (error) {
    log.debug("cannot check whether Docker is starting", { problem: messageOf(error) });
    return false;
  }
}

/** Resolves when Docker has enabled forwarding or has finished starting, or after a time limit. Never rejects. */
export async function awaitDocker(options: DockerBootOptions, signal: AbortSignal, host = THIS_HOST): Promise<void> {
  const { kernel, clock, log } = options;
  const deadline = clock.monotonic() + MAX_DOCKER_WAIT_MS;
  log.info("waiting for Docker to enable IP forwarding");
  try {
    while (!signal.aborted && kernel.sysctl(FORWARDING[4]) === "0" && (await isDockerStarting(options, host))) {
      if (clock.monotonic() >= deadline) throw new Error(`timed out after ${MAX_DOCKER_WAIT_MS / 1000} s`);
      await sleep(clock, POLL_MS, signal);
    }
    await sleep(clock, SETTLE_MS, signal);
  } catch (error) {
    log.warn("enabling IP forwarding before Docker, which then keeps the FORWARD policy", {
      problem: messageOf(error),
    });
  }
}

async function isDockerStarting({ config }: DockerBootOptions, { run }: BootHost): Promise<boolean> {
  const show = async (unit: string) => (await run("systemctl", ["show", "--property=ActiveState,Job", unit])).stdout;
  const service = await show("docker.service");
  if (/^Job=[1-9]/m.test(service)) return true;
  // If only the socket is enabled, the agent's first request starts Docker.
  if (config.docker !== "on" || !/^ActiveState=inactive$/m.test(service)) return false;
  return /^ActiveState=active$/m.test(await show("docker.socket"));
}

/** Docker is not running yet, so this reads its command line and its configuration file. */
async function usesNftablesBackend({ run, readText }: BootHost): Promise<boolean> {
  const { stdout } = await run("systemctl", ["show", "--property=ExecStart", "docker.service"]);
  // If Docker rejects the file, it fails, which ends the wait.
  return tryOr(() => parseDaemonOptions(splitWords(stdout), readText).firewallBackend === "nftables", false);
}
