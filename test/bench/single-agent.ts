import { Resolver } from "node:dns/promises";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { readStatus } from "../../agent/status/status-file.ts";
import { findDnsProcess } from "../../dns/agent/process/registration.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { tryOr } from "../../lib/error.ts";
import { eventually } from "../support/lab/lab.ts";
import { runTool } from "./host.ts";

// Helpers for running a single real agent inside a benchmark host.

export const DIRECTORY = "/run/bench";
export const ADDRESS = "192.168.77.1";
export const SECRET = "a secret for benchmarks only";
const KERNEL_LIMIT_MS = 120_000;
const NAME_LIMIT_MS = 300_000;

export function addUplink(): void {
  runTool(["ip", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "wire"]);
  runTool(["ip", "link", "set", "wire", "up"]);
  runTool(["ip", "address", "add", `${ADDRESS}/24`, "dev", "eth0"]);
}

/** Creates the uplink and starts an agent with these extra settings. The agent is killed when this process exits. */
export function startSingleAgent(command: readonly string[], settings: object): Bun.Subprocess {
  addUplink();
  return startAgent(command, settings);
}

/** Starts an agent that keeps its files in `directory`. The agent is killed when this process exits. */
export function startAgent(command: readonly string[], settings: object, directory = DIRECTORY): Bun.Subprocess {
  mkdirSync(`${directory}/state`, { mode: 0o700, recursive: true });
  writeFileSync(`${directory}/secret`, SECRET, { mode: 0o600 });
  const usual = {
    cluster_secret_file: `${directory}/secret`,
    state_dir: `${directory}/state`,
    cni_dir: `${directory}/cni`,
    data_dir: `${directory}/leases`,
    advertise_address: ADDRESS,
    l4lb: "nftables",
    log_level: "error",
  };
  writeFileSync(`${directory}/config.json`, JSON.stringify({ ...usual, ...settings }));
  const agent = Bun.spawn([...command, "--config", `${directory}/config.json`, "agent"], {
    env: { PATH: process.env["PATH"] ?? "" },
    stdio: ["ignore", 2, 2],
  });
  process.on("exit", () => {
    agent.kill("SIGKILL");
    // The DNS process outlives its agent, and its broker would restart it.
    const dns = findDnsProcess(linuxFiles, "/run/dcos-net");
    for (const each of [dns?.supervised?.supervisor, dns?.broker, dns])
      if (each) tryOr(() => process.kill(each.pid, "SIGKILL"), false);
  });
  return agent;
}

export function agentStatus() {
  return readStatus(linuxFiles, "/run/dcos-net");
}

/** Returns the ID of the agent's process, followed by those of the DNS process and its broker, if any. */
export function listNodeProcesses(runDir = "/run/dcos-net"): number[] {
  const agent = readStatus(linuxFiles, runDir)?.process;
  if (agent === undefined) throw new Error(`${runDir} has no status file`);
  const dns = findDnsProcess(linuxFiles, runDir);
  return [agent, dns, dns?.broker].flatMap((each) => each?.pid ?? []);
}

/** Returns the memory of the agent and the DNS process in bytes. The executable's shared pages count once. */
export function memoryOfNode(key: Parameters<typeof memoryOf>[1], runDir?: string): number {
  return listNodeProcesses(runDir).reduce((sum, pid, index) => sum + memoryOf(pid, index === 0 ? key : "RssAnon"), 0);
}

/** Calls `change` and returns the milliseconds until the nftables ruleset changes. */
export async function timeToKernel({ nftables }: Kernel, change: () => void): Promise<number> {
  const before = nftables.generation();
  const startedAt = performance.now();
  change();
  while (nftables.generation() === before) {
    if (performance.now() - startedAt > KERNEL_LIMIT_MS) throw new Error("timed out waiting for an nftables update");
    await Bun.sleep(0.5);
  }
  return performance.now() - startedAt;
}

/** Waits until a name under `thisdcos.directory` has `count` addresses. */
export async function waitForName(name: string, count = 1): Promise<void> {
  const resolver = new Resolver({ timeout: 100, tries: 1 });
  resolver.setServers(["198.51.100.1"]);
  const resolve = () => resolver.resolve4(`${name}.thisdcos.directory`).catch(() => []);
  await eventually(NAME_LIMIT_MS, resolve, (addresses) => addresses.length >= count);
}

/** Returns a memory field of /proc/PID/status in bytes. */
export function memoryOf(pid: number, key: "VmRSS" | "VmHWM" | "RssAnon"): number {
  return Number(new RegExp(`^${key}:\\s+(\\d+) kB`, "m").exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) * 1024;
}

/** Returns the IP address for a task number. */
export function addressOf(number: number): string {
  return `9.${1 + (number >> 16)}.${(number >> 8) & 255}.${number & 255}`;
}

/** Returns Mesos discovery info with a Marathon-style virtual IP label. */
export function discovery(name: string) {
  const labels = { labels: [{ key: "VIP_0", value: `/${name}:80` }] };
  return {
    discovery: { visibility: "FRAMEWORK", name, ports: { ports: [{ number: 8080, protocol: "tcp", labels }] } },
  };
}
