import { basename } from "node:path";
import { inCgroup } from "../support/kernel/in-cgroup.ts";
import { eventually } from "../support/lab/lab.ts";
import type { Machine, RunResult } from "../support/machine/machine.ts";
import { HANG_MS } from "../support/wait.ts";
import { Host, MAX_UPTIME_MS } from "./host.ts";

export interface SystemdHostOptions {
  readonly sandbox: Machine;
  readonly name: string;
  readonly address: string;
  readonly bridge: string;
  /** Directory of the host's cgroup in the sandbox. */
  readonly cgroup: string;
}

/** A Debian host with systemd as PID 1. Create one with `SystemdLan.addHost`. */
export class SystemdHost extends Host {
  readonly name: string;
  readonly address: string;
  /** Duration of the last boot, until systemd finished its startup jobs. */
  bootMs = 0;
  readonly #options: SystemdHostOptions;
  #nspawn: Promise<RunResult> | undefined;
  /** PID of systemd in the sandbox; undefined while the host is off. */
  #init: string | undefined;

  constructor(options: SystemdHostOptions) {
    super();
    this.name = options.name;
    this.address = options.address;
    this.#options = options;
  }

  get isOn(): boolean {
    return this.#init !== undefined;
  }

  run(script: string): Promise<RunResult> {
    const { sandbox, cgroup } = this.#options;
    const enter = ["nsenter", "--all", `--target=${this.#requireInit()}`];
    const shell = ["timeout", "--signal=KILL", `${HANG_MS / 1000}`, "bash", "-ec", script];
    // systemd removes empty cgroups that it does not know, so commands share the cgroup of PID 1.
    return sandbox.run(inCgroup(`${cgroup}/payload/init.scope`, [...enter, ...shell]), {
      env: { PATH: "/usr/sbin:/usr/bin", HOME: "/root" },
      timeoutMs: MAX_UPTIME_MS,
    });
  }

  /** Copies a file from the test machine, and returns its path on the host. */
  async upload(file: string): Promise<string> {
    const path = `/root/${basename(file)}`;
    await Bun.write(this.#options.sandbox.path(`/disks/${this.name}/root${path}`), Bun.file(file));
    return path;
  }

  /** Powers the host on, and waits until systemd has finished its startup jobs. Units may have failed. */
  async boot(): Promise<void> {
    if (this.isOn) throw new Error(`${this.name} is already on`);
    const { sandbox, cgroup } = this.#options;
    const start = performance.now();
    await this.#control(`mkdir -p ${cgroup}`);
    let exit: RunResult | undefined;
    this.#nspawn = sandbox.run(inCgroup(cgroup, this.#nspawnCommand()), { timeoutMs: MAX_UPTIME_MS });
    void this.#nspawn.then((result) => {
      exit = result;
    });
    const findInit = () => {
      if (exit !== undefined) throw new Error(`${this.name} did not boot: ${exit.stderr}${exit.stdout}`);
      return this.#control(`
        for pid in $(cat ${cgroup}/payload/init.scope/cgroup.procs); do
          if grep -q '^NSpid:.*[[:space:]]1$' /proc/$pid/status; then printf $pid; fi
        done`);
    };
    this.#init = await eventually(HANG_MS, findInit, (pid) => pid !== "");
    await this.retry("systemctl is-system-running --wait | grep -xE 'running|degraded'");
    this.bootMs = performance.now() - start;
  }

  /** Stops all units in order and powers the host off. */
  async shutDown(): Promise<void> {
    // This signal starts poweroff.target; see systemd(1).
    await this.#powerOff("RTMIN+4");
  }

  async reboot(): Promise<void> {
    await this.shutDown();
    await this.boot();
  }

  /** Kills all processes at once. Unlike a real power cut, this keeps writes that were not synced. */
  async cutPower(): Promise<void> {
    // Otherwise the kernel would close the host's TCP connections and thereby notify its peers.
    await this.setCarrier(false);
    await this.#powerOff("KILL");
  }

  /** Connects or disconnects the switch end of the host's cable. */
  async setCarrier(isUp: boolean): Promise<void> {
    await this.#control(`ip link set vb-${this.name} ${isUp ? "up" : "down"}`);
  }

  /** Returns the end of the journal, also while the host is off. */
  journal(): Promise<string> {
    return this.#control(`journalctl --directory=/disks/${this.name}/root/var/log/journal --lines=60`);
  }

  async #powerOff(signal: string): Promise<void> {
    await this.#control(`kill -s ${signal} ${this.#requireInit()}`);
    await this.#nspawn;
    this.#init = undefined;
    // The kernel removes the old cable asynchronously, and the next boot needs its name.
    await this.#control(`ip link delete vb-${this.name} || true; find ${this.#options.cgroup} -type d -delete`);
  }

  #requireInit(): string {
    if (this.#init === undefined) throw new Error(`${this.name} is off`);
    return this.#init;
  }

  #control(script: string): Promise<string> {
    return this.#options.sandbox.script(script, { timeoutMs: HANG_MS });
  }

  #nspawnCommand(): string[] {
    const disk = `/disks/${this.name}`;
    return [
      "env",
      "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1",
      "SYSTEMD_NSPAWN_API_VFS_WRITABLE=network",
      "systemd-nspawn",
      "--boot",
      `--directory=${disk}/root`,
      `--machine=${this.name}`,
      `--network-bridge=${this.#options.bridge}`,
      // No systemd runs in the sandbox.
      "--register=no",
      "--keep-unit",
      "--link-journal=no",
      "--resolv-conf=off",
      "--timezone=off",
      // With a passive console, PID 1 blocks once the terminal's buffer is full.
      "--console=read-only",
      "--capability=CAP_BPF,CAP_PERFMON",
      "--system-call-filter=bpf @keyring",
      // The runtimes' overlay mounts cannot keep their upper layers on the root, which is an overlay itself.
      `--bind=${disk}/docker:/var/lib/docker`,
      `--bind=${disk}/containerd:/var/lib/containerd`,
      `--bind=${disk}/containers:/var/lib/containers`,
    ];
  }
}
