import { renameSync, rmSync } from "node:fs";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { Machine, type RunResult } from "../support/machine/machine.ts";
import { HANG_MS } from "../support/wait.ts";
import type { Input } from "./model.ts";

/** Bounds every wait. Only a failing test waits this long. */
export const DEADLINE_MS: number = Number(process.env["CONVERGENCE_DEADLINE_MS"] ?? HANG_MS);
export const NODES_FILE = "/etc/dcos-net/nodes.json";
export const TASK_DIR = "/etc/dcos-net/tasks";
export const SECRET_FILE = "/etc/dcos-net/secret";
/** The host under test, and the namespace `peer` at the other end of its only link, as a nodes file lists them. */
export const SELF = { name: "n1", address: "10.0.0.1", index: 0 } as const;
export const PEER = { name: "n2", address: "10.0.0.2", index: 1 } as const;

const LOG_FILE = "/run/agent.log";
const PID_FILE = "/run/agent.pid";
const MAX_AGENT_LIFETIME_MS = 24 * 3_600_000;

/** Features are off unless a model enables them. */
export const BASE_SETTINGS: Input = {
  node: SELF.name,
  advertise_address: SELF.address,
  task_dir: TASK_DIR,
  dns: "off",
  dns_workers: 1,
  l4lb: "off",
  cni_server: "off",
  host_firewall: "off",
  traffic_counters: "off",
  canary: "off",
  flow_cache: "off",
};

const SET_UP = `
  rm -rf /etc/dcos-net /var/lib/dcos-net /etc/resolv.conf
  mkdir -p ${TASK_DIR} /var/lib/dcos-net
  echo 00000000-0000-4000-8000-000000000001 >/var/lib/dcos-net/node-id
  echo 'nameserver ${PEER.address}' >/etc/resolv.conf
  (umask 077; echo 'cluster secret for the convergence tests' >${SECRET_FILE})
  ip -batch - <<END
netns add peer
link add eth0 type veth peer name eth0 netns peer
address add ${SELF.address}/24 dev eth0
address add fd00::1/64 dev eth0 nodad
link set eth0 up
END
  ip -n peer -batch - <<END
address add ${PEER.address}/24 dev eth0
address add fd00::2/64 dev eth0 nodad
link set lo up
link set eth0 up
END`;

/** An isolated host that runs the real agent. All hosts have the same node ID, addresses and paths. */
export class Host {
  readonly machine: Machine;
  #agent: Promise<RunResult> | undefined;

  private constructor(machine: Machine) {
    this.machine = machine;
  }

  static async create(): Promise<Host> {
    const host = new Host(await Machine.start("/nonexistent", [], false));
    await host.shell(SET_UP);
    return host;
  }

  /** Runs a script that must succeed and returns its non-empty output lines, with whitespace collapsed. */
  async shell(script: string): Promise<string[]> {
    const output = await this.machine.script(script, { timeoutMs: DEADLINE_MS });
    return output.split("\n").flatMap((line) => line.trim().replace(/\s+/g, " ") || []);
  }

  /** Replaces or removes a file atomically. An unchanged file is not touched, because that could trigger a repair. */
  async setFile(path: string, text: string | undefined): Promise<void> {
    const { machine } = this;
    if (text === (await machine.read(path))) return;
    if (text === undefined) return rmSync(machine.path(path));
    await machine.write(`${path}.new`, text);
    renameSync(machine.path(`${path}.new`), machine.path(path));
  }

  configure(settings: Input): Promise<void> {
    return this.setFile("/etc/dcos-net/config.json", JSON.stringify({ ...BASE_SETTINGS, ...settings }));
  }

  /** Starts the agent and waits until the new process has completed a pass and published its findings. */
  async startAgent(): Promise<void> {
    let exitCode: number | undefined;
    await this.setFile(PID_FILE, undefined);
    const script = `"$0" agent >>${LOG_FILE} 2>&1 & echo $! >${PID_FILE}; wait $!`;
    this.#agent = this.machine.run(["sh", "-c", script, EXECUTABLE], { timeoutMs: MAX_AGENT_LIFETIME_MS });
    void this.#agent.then(({ code }) => {
      exitCode = code;
    });
    const progress = async (): Promise<string> => {
      if (exitCode !== undefined) throw new Error(`the agent exited with status ${exitCode}`);
      const status = await this.readStatusFile();
      const isCurrent = status?.process.pid === Number(await this.machine.read(PID_FILE));
      return isCurrent && status.lastSuccess !== undefined && status.findings !== undefined ? "started" : "starting";
    };
    await eventually(DEADLINE_MS, progress, (phase) => phase === "started");
  }

  async signalAgent(signal: NodeJS.Signals): Promise<void> {
    await this.shell(`kill -s ${signal} "$(<${PID_FILE})"`);
  }

  async stopAgent(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    await this.signalAgent(signal);
    const code = (await this.#agent)?.code;
    if (signal === "SIGTERM" && code !== 0) throw new Error(`the agent exited with status ${code} after SIGTERM`);
  }

  async readStatusFile(): Promise<AgentStatus | undefined> {
    const text = readText(this.machine.path("/run/dcos-net/status.json"));
    return text === undefined ? undefined : (JSON.parse(text) as AgentStatus);
  }

  async readLog(): Promise<string[]> {
    return ((await this.machine.read(LOG_FILE)) ?? "").trimEnd().split("\n");
  }

  /** Runs a dcos-net command. If it is still running at the deadline, its exit status is 137. */
  cli(...args: string[]): Promise<RunResult> {
    return this.machine.run(["timeout", "--signal=KILL", String(DEADLINE_MS / 1000), EXECUTABLE, ...args], {
      timeoutMs: 2 * DEADLINE_MS,
    });
  }
}
