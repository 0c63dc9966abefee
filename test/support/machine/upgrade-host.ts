import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import type { Kernel } from "../../../kernel/kernel.ts";
import { openLinux } from "../../../kernel/linux.ts";
import { findFilters } from "../../../overlay/flow-cache/kernel/filters.ts";
import { type Peer, startPeer } from "../l4lb/vip-peers.ts";
import { retry } from "../wait.ts";
import type { BareHost } from "./bare-hosts.ts";

export const CONFIG_FILE = "/etc/dcos-net/config.json";
export const ECHO_PORT = 8080;
const LOG_FILE = "/run/agent.log";
const STOP =
  "pid=$(cat /run/dcos-net/agent.pid); kill -$signal $pid; while grep -qs agent /proc/$pid/task/*/cmdline; do sleep 0.01; done";

/** A container that serves TCP and UDP on {@link ECHO_PORT}. */
export interface Container {
  readonly address: string;
  readonly kernel: Kernel;
  readonly peer: Peer;
}

/** A host without an init system, on which a test replaces the executable and the plugins as an operator does. */
export class UpgradeHost {
  readonly shell: BareHost;
  readonly #linux = openLinux();
  readonly #undo: (() => unknown)[] = [];

  constructor(shell: BareHost) {
    this.shell = shell;
  }

  read(path: string): string {
    return readFileSync(this.shell.machine.path(path), "utf8");
  }

  log(): string {
    return this.read(LOG_FILE);
  }

  /** Replaces a file atomically, or removes it. */
  write(path: string, content: string | object | undefined): void {
    const outer = this.shell.machine.path(path);
    mkdirSync(dirname(outer), { recursive: true });
    if (content === undefined) rmSync(outer);
    else {
      writeFileSync(`${outer}.new`, typeof content === "string" ? content : JSON.stringify(content), { mode: 0o600 });
      renameSync(`${outer}.new`, outer);
    }
  }

  configure(settings: object): void {
    this.write(CONFIG_FILE, { ...JSON.parse(this.read(CONFIG_FILE)), ...settings });
  }

  static stopCommand(signal: "TERM" | "KILL" = "TERM"): string {
    return `signal=${signal}; ${STOP}`;
  }

  /** Runs `stop`, starts the agent from `executable` at once, and installs its plugins. Returns the output of `stop`. */
  async switchTo(executable: string, stop: string = UpgradeHost.stopCommand()): Promise<string> {
    const output = await this.shell.must(`set -e; ${stop}
      ln -sf '${executable}' /run/ours/dcos-net
      setsid dcos-net agent >>${LOG_FILE} 2>&1 </dev/null &
      echo $! >/run/started; dcos-net cni install --dir /run/plugins >/dev/null`);
    await retry(async () => {
      const { process, lastSuccess } = JSON.parse(this.read("/run/dcos-net/status.json"));
      if (process.pid !== Number(this.read("/run/started")) || lastSuccess === undefined)
        throw new Error(`the agent has not configured the overlay: ${this.log().slice(-1000)}`);
    });
    return output;
  }

  async get<T>(path: string): Promise<T> {
    return JSON.parse(await this.shell.must(`curl -fsS --noproxy '*' http://127.0.0.1:62080${path}`));
  }

  async attach(name: string, network = "dcos"): Promise<Container> {
    const [file, netns] = [`/etc/cni/net.d/${network}.conf`, `/run/netns/${name}`];
    await retry(async () => this.read(file));
    const result = await this.shell.must(`ip netns add ${name}; CNI_COMMAND=ADD CNI_CONTAINERID=${name} \
      CNI_NETNS=${netns} CNI_IFNAME=eth0 CNI_PATH=/run/plugins /run/plugins/dcos <${file}`);
    const address: string = JSON.parse(result).ip4.ip.split("/")[0];
    const kernel = this.#enter(this.shell.machine.path(netns));
    const peer = await startPeer(kernel);
    this.#undo.push(() => peer.kill());
    for (const protocol of ["tcp", "udp"] as const) await peer.serve({ protocol, address, port: ECHO_PORT });
    return { address, kernel, peer };
  }

  /** Lists the links, tables, rules, routes and traffic filters. */
  async listKernelObjects(): Promise<string[]> {
    const text = await this.shell.must(`set -e; ip -j link | jq -r '.[] | "link " + .ifname'; nft list tables
      for family in -4 -6; do ip $family rule; ip $family route show table all; done`);
    // Link-local routes come and go with a link's carrier and MAC address.
    const lines = text.split("\n").filter((line) => !/fe80::|ff00::/.test(line));
    const hasFilters = findFilters(this.#enter(`/proc/${this.shell.init}/ns/net`)).length > 0;
    return [...lines, ...(hasFilters ? ["flow cache"] : [])].sort();
  }

  async close(): Promise<void> {
    for (const step of this.#undo.reverse()) await step();
    this.#linux.close();
  }

  #enter(path: string): Kernel {
    const netns = this.#linux.openNetns(path);
    if (netns === undefined) throw new Error(`no namespace at ${path}`);
    const kernel = this.#linux.within(netns);
    this.#undo.push(
      () => netns.close(),
      () => kernel.close(),
    );
    return kernel;
  }
}
