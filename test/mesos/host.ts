import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Finding } from "../../agent/health/finding.ts";
import { type BareHost, startBareHost } from "../support/machine/bare-hosts.ts";
import type { Machine } from "../support/machine/machine.ts";
import { namedProgram } from "../support/machine/needs.ts";
import { installSystemctl } from "../support/manual/hosts.ts";
import { parseGetent } from "./lookups.ts";

/** The installation prefix of Mesos. */
export const MESOS = namedProgram("DCOS_NET_MESOS");

/** The hosts' default gateway and upstream DNS server. */
export const GATEWAY = "192.168.7.1";

const CONFIG = "/etc/dcos-net/config.json";
const LOGS = "/var/log/dcos-net";
/** The directories that survive a reboot. `startDocker` keeps Docker's data under /run. */
const PERSISTENT = [
  ...["/etc/dcos-net", "/etc/cni", "/opt/cni", "/var/lib/dcos-net", "/var/lib/cni", "/var/lib/mesos"],
  ...["/run/docker-data", LOGS],
];

/** A host that has Mesos installed, runs daemons and can reboot. */
export class MesosHost {
  readonly name: string;
  readonly address: string;
  readonly #disk: string;
  #running: BareHost | undefined;

  constructor(name: string, address: string, directory: string) {
    this.name = name;
    this.address = address;
    this.#disk = join(directory, name);
    for (const path of PERSISTENT) mkdirSync(this.#disk + path, { recursive: true });
  }

  get #host(): BareHost {
    if (this.#running === undefined) throw new Error(`${this.name} is powered off`);
    return this.#running;
  }

  get machine(): Machine {
    return this.#host.machine;
  }

  get masterUrl(): string {
    return `http://${this.address}:5050`;
  }

  async boot(): Promise<void> {
    this.#running = await startBareHost(this.name, this.address);
    await installSystemctl(this.#running);
    await this.must(`
      for path in ${PERSISTENT.join(" ")}; do mkdir -p $path; mount --bind ${this.#disk}$path $path; done
      ln -s ${MESOS.path}/{sbin/mesos-master,sbin/mesos-agent,bin/mesos-execute} /run/ours
      rm -rf /etc/docker /etc/hosts
      printf '127.0.0.1 localhost\\n${this.address} ${this.name}\\n' >/etc/hosts
      echo nameserver ${GATEWAY} >/etc/resolv.conf
      # Mesos and dcos-net detect a reboot by the boot ID.
      cat /proc/sys/kernel/random/uuid >/run/boot_id
      mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
      # Mesos does not support the hybrid cgroup layout.
      if mountpoint --quiet /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi`);
  }

  async cutPower(): Promise<void> {
    await this.#running?.machine.stop();
    this.#running = undefined;
  }

  /** Runs a script that must succeed, and returns its output. */
  must(script: string): Promise<string> {
    return this.#host.must(`set -e\n${script}`);
  }

  async startDaemon(name: string, argv: readonly string[]): Promise<void> {
    await this.must(`setsid ${argv.join(" ")} >>${LOGS}/${name}.log 2>&1 </dev/null & echo $! >/run/${name}.pid`);
  }

  /** Signals the daemon's process group. The executors of a Mesos agent have their own groups. */
  async stopDaemon(name: string, signal = "KILL"): Promise<void> {
    await this.must(`
      pid=$(cat /run/${name}.pid)
      kill -${signal} -- -$pid
      while kill -0 -- -$pid 2>/dev/null; do sleep 0.1; done`);
  }

  async resolve(name: string): Promise<string[]> {
    return parseGetent((await this.machine.run(["getent", "ahostsv4", name])).stdout);
  }

  /** Changes settings of dcos-net and restarts its agent. */
  async configure(settings: Readonly<Record<string, string | undefined>>): Promise<void> {
    const current: object = await Bun.file(this.machine.path(CONFIG)).json();
    await this.machine.write(CONFIG, JSON.stringify({ ...current, ...settings }));
    await this.must("systemctl restart dcos-net-agent");
  }

  /** Queries the API of dcos-net. */
  async get<T>(path: string): Promise<T> {
    return JSON.parse(await this.machine.must(["curl", "-sS", "--fail-with-body", `http://127.0.0.1:62080${path}`]));
  }

  async readFindings(): Promise<readonly Finding[]> {
    return JSON.parse((await this.#host.type("dcos-net status --json")).stdout).findings;
  }

  log(name: string, line: string): void {
    appendFileSync(join(this.#disk, LOGS, `${name}.log`), `${line}\n`);
  }

  readLog(name: string): string {
    const path = join(this.#disk, LOGS, `${name}.log`);
    return existsSync(path) ? readFileSync(path, "utf8") : "";
  }

  readLogs(): [name: string, text: string][] {
    const directory = this.#disk + LOGS;
    return readdirSync(directory).map((file) => [`${this.name} ${file}`, readFileSync(join(directory, file), "utf8")]);
  }
}
