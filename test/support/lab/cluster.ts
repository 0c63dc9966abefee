import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { Finding } from "../../../agent/health/finding.ts";
import { type AgentStatus, statusPath } from "../../../agent/status/status-file.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { openLinux } from "../../../kernel/linux.ts";
import type { LabNodeStatus, LabStatus } from "../../../lab/status.ts";
import { printsLogsOfFailures } from "../failure-logs.ts";
import { type Namespace, Namespaces } from "../kernel/namespaces.ts";
import { isProcessAlive } from "../machine/process-state.ts";
import { HANG_MS, REPLY_SECONDS, until } from "../wait.ts";
import { type Agreement, agreementOf } from "./agreement.ts";
import { listClockVariables } from "./faketime.ts";
import { eventually, type Finished, Labs, sweepLabs } from "./lab.ts";

interface Explained {
  readonly node: string;
  readonly tunnel?: { readonly addresses: readonly string[]; readonly mac: string };
  readonly overlays: readonly { readonly here: readonly string[] }[];
}

type Settings = Readonly<Record<string, string | number>>;
type Action = () => unknown;

/** The fixture for hosts with real agents. Features are functions that take the lab. */
export class ClusterLab {
  readonly labs = new Labs();
  /** The owner of each address range. `node` is absent after the host has lost its node ID. */
  readonly #owners = new Map<string, { readonly host: number; node?: string }>();
  readonly #kernels = new Map<string, Kernel>();
  readonly #deferred: Action[] = [];
  readonly #closers: Action[] = [() => this.labs.clear()];
  #machine: Kernel | undefined;

  async up(...options: string[]): Promise<void> {
    await this.labs.ok("lab", "up", ...options);
  }

  /** Starts the hosts and waits until they have converged. `settings` extend the lab's default agent settings. */
  async upAndAgree(count: number, settings?: Settings): Promise<void> {
    await this.up("--nodes", String(count));
    if (settings !== undefined) for (const host of this.hosts) await this.restart(host, settings);
    await this.agree();
  }

  /** Registers an action for {@link undo}, which runs after each test. The actions run in reverse order. */
  defer(action: Action): void {
    this.#deferred.push(action);
  }

  /** Closes a resource at the end of the test. */
  keep<T extends { close(): void }>(resource: T): T {
    this.defer(() => resource.close());
    return resource;
  }

  undo(): Promise<void> {
    return unwind(this.#deferred);
  }

  /** Registers an action for {@link close}. The actions run in reverse order, before the hosts stop. */
  onClose(action: Action): void {
    this.#closers.push(action);
  }

  close(): Promise<void> {
    return unwind(this.#closers);
  }

  /** The host numbers, which start at 1. */
  get hosts(): number[] {
    return readdirSync(join(this.labs.root, "lab"))
      .filter((name) => /^n\d+$/.test(name))
      .map((name) => Number(name.slice(1)))
      .sort((a, b) => a - b);
  }

  /** The kernel interfaces of all hosts. */
  get kernels(): Kernel[] {
    return this.hosts.map((number) => this.host(number));
  }

  host(number: number): Kernel {
    return this.kernelAt(this.path(number, "netns"));
  }

  /** The namespace with the bridge that joins the hosts. Its port `nN` leads to host N. */
  get underlay(): Kernel {
    return this.kernelAt(join(this.labs.root, "lab", "underlay"));
  }

  /** Like {@link openKernel}, but opens each path only once. */
  kernelAt(path: string): Kernel {
    const kernel = this.#kernels.get(path) ?? this.openKernel(path);
    this.#kernels.set(path, kernel);
    return kernel;
  }

  /** Opens the kernel interface of a network namespace until the lab closes. */
  openKernel(path: string): Kernel {
    const machine = this.#openMachine();
    const netns = machine.openNetns(path);
    if (netns === undefined) throw new Error(`there is no network namespace at ${path}`);
    const kernel = machine.within(netns);
    this.onClose(() => {
      kernel.close();
      netns.close();
    });
    return kernel;
  }

  /** Creates an empty network namespace. */
  createNamespace(name: string): Namespace {
    const namespaces = new Namespaces(this.#openMachine(), this.labs.root);
    this.onClose(() => namespaces.close());
    return namespaces.open(name);
  }

  #openMachine(): Kernel {
    if (this.#machine === undefined) {
      this.#machine = openLinux();
      this.onClose(() => this.#machine?.close());
    }
    return this.#machine;
  }

  /** Returns the status even if the lab is unhealthy. */
  status(): Promise<LabStatus> {
    return this.labs.status();
  }

  async node(number: number): Promise<LabNodeStatus> {
    const found = (await this.status()).nodes.find(({ name }) => name === `n${number}`);
    if (found === undefined) throw new Error(`the lab has no host n${number}`);
    return found;
  }

  agentStatus(number: number): AgentStatus {
    return JSON.parse(readFileSync(statusPath(this.path(number, "run")), "utf8")) as AgentStatus;
  }

  findings(number: number): readonly Finding[] {
    return this.agentStatus(number).findings ?? [];
  }

  path(number: number, name: string): string {
    return join(this.labs.root, "lab", `n${number}`, name);
  }

  /** Writes a task file on a host, or removes the task if no definition is given. */
  setTask(number: number, name: string, overrides?: object): void {
    const path = this.path(number, `tasks/${name}.json`);
    if (overrides === undefined) rmSync(path, { force: true });
    else writeFileSync(path, JSON.stringify({ framework: "lab", tasks: [{ id: name, name, ...overrides }] }));
  }

  /** Replaces one task file on a host. */
  setTasks(node: number, framework: string, tasks: readonly object[], file = framework): void {
    writeFileSync(this.path(node, `tasks/${file}.json`), JSON.stringify({ framework, tasks }));
  }

  async api<T>(node: number, path: string, body?: object): Promise<T> {
    const post = body === undefined ? [] : ["--json", JSON.stringify(body)];
    const command = ["curl", "--silent", "--fail-with-body", ...post, `http://127.0.0.1:62080${path}`];
    const child = this.host(node).enter(() => Bun.spawn(command));
    const text = await child.stdout.text();
    expect(await child.exited, text).to.equal(0);
    return JSON.parse(text) as T;
  }

  log(number: number): string {
    return readFileSync(this.path(number, "agent.log"), "utf8");
  }

  onHost(number: number, ...command: string[]): Promise<string> {
    return this.labs.execOk({ node: String(number) }, ...command);
  }

  /** Runs a `dcos-net` command with a host's settings. */
  command(number: number, ...args: string[]): Promise<string> {
    return this.onHost(number, "dcos-net", "--config", this.path(number, "config.json"), ...args);
  }

  /** Like {@link command}, but also returns the result of a failed command. */
  tryCommand(number: number, ...args: string[]): Promise<Finished> {
    const command = ["dcos-net", "--config", this.path(number, "config.json"), ...args];
    return this.labs.exec({ node: String(number) }, ...command);
  }

  /** Like {@link command}, for a command line without quoted words. */
  run(number: number, line: string): Promise<string> {
    return this.command(number, ...line.split(" "));
  }

  /** Like {@link run}, but also returns the result of a failed command. */
  tryRun(number: number, line: string): Promise<Finished> {
    return this.tryCommand(number, ...line.split(" "));
  }

  /** Runs a command line that must fail, and returns its error output. */
  async refused(number: number, line: string): Promise<string> {
    const { status, stdout, stderr } = await this.tryRun(number, line);
    expect(status, stdout).not.to.equal(0);
    return stderr;
  }

  shell(number: number, script: string): Promise<string> {
    return this.onHost(number, "bash", "-ec", script);
  }

  inContainer(name: string, ...command: string[]): Promise<string> {
    return this.labs.execOk({ name }, ...command);
  }

  /** Path of a container's network namespace. */
  async netnsOf(container: string): Promise<string> {
    return (await this.status()).containers.find(({ name }) => name === container)?.netns ?? "";
  }

  /** Pings between two containers while `action` runs and returns ping's output. */
  async pinging(from: string, to: string, action: () => Promise<void>): Promise<string> {
    const [address, netns] = [await this.addressOf(to), await this.netnsOf(from)];
    const ping = Bun.spawn(["nsenter", `--net=${netns}`, "ping", "-i", "0.02", "-W", String(REPLY_SECONDS), address], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    let output = "";
    const reading = (async () => {
      for await (const chunk of ping.stdout) output += Buffer.from(chunk).toString();
    })();
    try {
      await until(() => (output.match(/ttl=/g)?.length ?? 0) >= 2, `ping replies from ${to}`);
      await action();
    } finally {
      // ping prints its loss statistics on SIGINT, but not on SIGTERM.
      ping.kill("SIGINT");
    }
    await reading;
    return output;
  }

  async addressOf(container: string): Promise<string> {
    const found = (await this.status()).containers.find(({ name }) => name === container);
    return found?.addresses[0] ?? "no address";
  }

  async signal(number: number, signal: NodeJS.Signals): Promise<void> {
    const { agent } = await this.node(number);
    if (agent.pid === undefined) throw new Error(`no agent has run on n${number}`);
    process.kill(agent.pid, signal);
    if (signal === "SIGSTOP" || signal === "SIGCONT" || signal === "SIGHUP") return;
    await eventually(
      HANG_MS,
      async () => isProcessAlive(agent.pid ?? 0),
      (isThere) => !isThere,
    );
  }

  /**
   * Starts a host's agent as `lab up` does and waits until it reports its status. `variables` are additional NAME=VALUE
   * environment entries.
   */
  async start(number: number, ...variables: readonly string[]): Promise<void> {
    const pid = async () => (await this.node(number)).agent.pid;
    const before = await pid();
    const script =
      'config=$1 log=$2; shift 2; setsid env "$@" dcos-net --config "$config" agent >>"$log" 2>&1 </dev/null &';
    const files = [this.path(number, "config.json"), this.path(number, "agent.log")];
    const cniLog = `DCOS_NET_CNI_LOG_FILE=${this.path(number, "cni.log")}`;
    await this.onHost(number, "sh", "-c", script, "sh", ...files, cniLog, ...variables);
    await eventually(HANG_MS, pid, (now) => now !== before);
  }

  /** Restarts a host's agent, optionally with additional settings. */
  async restart(number: number, settings?: Settings, signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    await this.signal(number, signal);
    if (settings !== undefined) this.configure(number, { ...this.config(number), ...settings });
    await this.start(number);
  }

  /** Restarts a host's agent with its current settings at the end of the test, and waits for `settle`. */
  restoreAfterTest(number: number, settle: Action = () => this.agree()): void {
    const original = this.config(number);
    this.defer(async () => {
      this.configure(number, original);
      await this.restart(number);
      await settle();
    });
  }

  /** Changes settings of a running agent. The agent applies them in the background. */
  async reload(node: number, settings: Settings): Promise<void> {
    this.configure(node, { ...this.config(node), ...settings });
    await this.signal(node, "SIGHUP");
  }

  /** Starts a host's agent with a wall clock that {@link moveClock} controls. */
  startWithClock(number: number): Promise<void> {
    this.moveClock(number, "+0");
    return this.start(number, ...listClockVariables(this.path(number, "clock")));
  }

  /** Sets the offset of an agent's wall clock, for example `+1d`. */
  moveClock(number: number, offset: string): void {
    writeFileSync(this.path(number, "clock"), `${offset}\n`);
  }

  /** Returns the timestamp of an agent's last log line, as Unix time in milliseconds. */
  lastLogged(number: number): number {
    const last = this.log(number).trimEnd().split("\n").at(-1) ?? "";
    return Date.parse((JSON.parse(last) as { readonly time: string }).time);
  }

  config(number: number): Readonly<Record<string, string>> {
    return JSON.parse(readFileSync(this.path(number, "config.json"), "utf8"));
  }

  /** Deletes an agent's saved view of the cluster. */
  forgetView(number: number): void {
    rmSync(this.path(number, "state/facts.snapshot"));
  }

  /** Changes an agent's settings. They take effect at the next start. */
  configure(number: number, config: Settings): void {
    writeFileSync(this.path(number, "config.json"), JSON.stringify(config));
  }

  /** Deletes a host's state, so that it becomes a new node at the same address. */
  wipe(number: number): void {
    rmSync(this.path(number, "state"), { recursive: true });
    for (const owner of this.#owners.values()) if (owner.host === number) delete owner.node;
  }

  /** Attaches a host's link to the underlay bridge, or detaches it. */
  plug(number: number, plugged: boolean): Promise<void> {
    return this.cable(number, ...(plugged ? ["master", "underlay"] : ["nomaster"]));
  }

  /** Runs `ip link set` on the underlay end of a host's link. */
  async cable(number: number, ...change: string[]): Promise<void> {
    const netns = join(this.labs.root, "lab", "underlay");
    const child = Bun.spawn(["nsenter", `--net=${netns}`, "ip", "link", "set", `n${number}`, ...change]);
    expect(await child.exited).to.equal(0);
  }

  /** Waits until the agents have converged on the given member counts, and have only expected problems. */
  async agree(
    numbers: readonly number[] = this.hosts,
    alive = numbers.length,
    unreachable = 0,
    isExpected = (_problem: string) => false,
  ): Promise<void> {
    const names = numbers.map((number) => `n${number}`);
    const request = async (): Promise<Agreement> =>
      agreementOf((await this.status()).nodes.filter(({ name }) => names.includes(name)));
    await eventually(HANG_MS, request, (seen) => {
      return (
        seen.problems.every(isExpected) &&
        seen.contents.length === 1 &&
        seen.alive.join() === String(alive) &&
        seen.unreachable.join() === String(unreachable)
      );
    });
    for (const number of numbers) await this.#note(number);
  }

  /** Records a node's address ranges. Fails if another node owned one of them, except this host before a wipe. */
  async #note(number: number): Promise<void> {
    const { node, tunnel, overlays } = await this.#explained(number);
    const pieces = [...(tunnel?.addresses ?? []), tunnel?.mac ?? "", ...overlays.flatMap(({ here }) => here)];
    for (const piece of pieces.filter((each) => each !== "")) {
      const owner = { host: number, node };
      expect({ ...owner, ...this.#owners.get(piece) }, `the owner of ${piece}`).to.deep.equal(owner);
      this.#owners.set(piece, owner);
    }
  }

  /** Returns the host's subnet in each overlay, according to its agent. */
  async subnetsOf(number: number): Promise<readonly string[]> {
    return (await this.#explained(number)).overlays.flatMap(({ here }) => here);
  }

  async #explained(number: number): Promise<Explained> {
    const config = this.path(number, "config.json");
    const show = ["dcos-net", "--config", config, "overlay", "show", "--json"];
    // The command reads state that the agent saves periodically.
    const request = () => this.labs.exec({ node: String(number) }, ...show);
    const { stdout } = await eventually(HANG_MS, request, ({ status }) => status === 0);
    return JSON.parse(stdout) as Explained;
  }
}

/**
 * Returns a lab for the current suite, without starting its hosts. Registers hooks that print the agent logs after a
 * failure, revert each test's deferred changes and close the lab. They run before any hooks that the suite adds later.
 */
export function useClusterLab(): ClusterLab {
  const lab = new ClusterLab();
  before("remove abandoned labs", sweepLabs);
  printsLogsOfFailures(() => lab.labs.logs());
  afterEach("revert the changes", () => lab.undo());
  after("stop the lab", () => lab.close());
  return lab;
}

/** Removes and runs all actions in reverse order, and then throws the first error, if any. */
async function unwind(actions: Action[]): Promise<void> {
  const errors: unknown[] = [];
  for (const action of actions.splice(0).reverse()) await Promise.try(action).catch((error) => errors.push(error));
  if (errors.length > 0) throw errors[0];
}

/** The ZooKeeper of a lab with `--zk`. */
export class LabZooKeeper {
  readonly #directory: string;
  readonly #netns: string;

  constructor({ labs }: ClusterLab) {
    this.#directory = join(labs.root, "lab", "zookeeper");
    this.#netns = join(labs.root, "lab", "underlay");
  }

  kill(): void {
    process.kill(Number(readFileSync(join(this.#directory, "pid"), "utf8")), "SIGKILL");
  }

  start(): void {
    const command = readFileSync(join(this.#directory, "command"), "utf8").split("\n");
    const child = Bun.spawn(["nsenter", `--net=${this.#netns}`, ...command], {
      stdio: ["ignore", "ignore", "ignore"],
      detached: true,
    });
    child.unref();
    writeFileSync(join(this.#directory, "pid"), String(child.pid));
  }
}
