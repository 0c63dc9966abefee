import { identifyProcess, isAlive, terminateProcesses } from "../../../../agent/host/process.ts";
import { isSystemdHost, moveToScope } from "../../../../agent/host/systemd.ts";
import type { Kernel, Link } from "../../../../kernel/kernel.ts";
import { addAlternativeName } from "../../../../kernel/links/altname.ts";
import { addEarlyQdisc } from "../../../../kernel/links/early-qdisc.ts";
import type { Wireguard } from "../../../../kernel/links/wireguard.ts";
import { hasKernelWireguard, openKernelWireguard } from "../../../../kernel/links/wireguard-netlink.ts";
import { findListenerPid } from "../../../../kernel/sockets/peer.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { hasErrno, NetError } from "../../../../lib/error.ts";
import { pollUntil } from "../../../../lib/scheduling/poll.ts";
import type { Files } from "../../../../lib/storage/files.ts";
import { type EncryptionProblem, isWireguardLink, WIREGUARD_DEVICE } from "../../model.ts";
import { findEncryptionProblem, findWireguardGo } from "./support.ts";
import { openUapi } from "./uapi.ts";
import { findVersionNotice, readProcessVersion } from "./version.ts";

/** wireguard-go has no option to change this directory. */
const SOCKET_DIRECTORY = "/var/run/wireguard";
const ALIAS = "dcos-net encryption";
const START_TIMEOUT_MS = 30_000;
/** Time that wireguard-go has to exit before it is killed. */
const GRACE_MS = 2000;

/** The lifecycle of a node's WireGuard device. The device and its wireguard-go process outlive the agent. */
export class WireguardDevice {
  readonly #kernel: Kernel;
  readonly #files: Files;
  /**
   * The link name with which wireguard-go starts, which also names its socket. Nodes in containers or in a lab can
   * share /run, so their name is derived from their network namespace, and the link is renamed afterward.
   */
  readonly #initialName: string;
  readonly socketPath: string;
  /** A TUN link ends with its process, so its index identifies the process. */
  #process: { readonly link: number; readonly version: string | undefined } | undefined;

  constructor(kernel: Kernel, files: Files) {
    this.#kernel = kernel;
    this.#files = files;
    this.#initialName = kernel.enter(isSystemdHost) ? WIREGUARD_DEVICE : nameAfterNamespace(kernel);
    this.socketPath = `${SOCKET_DIRECTORY}/${this.#initialName}.sock`;
  }

  /** Returns the link, if it exists. Throws if another kind of link has the name. */
  findLink(): Link | undefined {
    const link = this.#kernel.link(WIREGUARD_DEVICE);
    if (link === undefined || isWireguardLink(link)) return link;
    throw new NetError("conflict", {
      tried: "create the WireGuard device",
      reason: `${WIREGUARD_DEVICE} is a ${link.kind ?? "hardware"} link`,
      remedy: "rename or delete the link",
    });
  }

  /** Returns the configuration interface of the existing device, or undefined if the device must be created. */
  open(): Wireguard | undefined {
    const link = this.findLink();
    if (link === undefined) return undefined;
    if (link.kind === "wireguard") return openKernelWireguard(this.#kernel, WIREGUARD_DEVICE);
    return this.#files.stat(this.socketPath) === undefined ? undefined : openUapi(this.socketPath);
  }

  /** Replaces any remains of an earlier device with a new device that is up and has no configuration. */
  async create({ clsact = false } = {}): Promise<Wireguard> {
    await this.remove();
    const wireguard = hasKernelWireguard(this.#kernel) ? this.#addKernelLink() : await this.#startProcess();
    if (clsact) addEarlyQdisc(this.#kernel, WIREGUARD_DEVICE);
    return wireguard;
  }

  #addKernelLink(): Wireguard {
    this.#kernel.apply([{ do: "link.add", link: { kind: "wireguard", name: WIREGUARD_DEVICE, alias: ALIAS } }]);
    this.bringUp();
    return openKernelWireguard(this.#kernel, WIREGUARD_DEVICE);
  }

  bringUp(): void {
    this.#kernel.apply([{ do: "link.set", dev: WIREGUARD_DEVICE, set: { up: true, alias: ALIAS } }]);
  }

  /** Returns true if the link, the process or its socket exists. */
  exists(): boolean {
    return this.#listLinks().length > 0 || this.#files.stat(this.socketPath) !== undefined;
  }

  hasProcess(): boolean {
    return findListenerPid(this.socketPath) !== undefined;
  }

  /** Returns a notice if the device runs on a slow version of wireguard-go. */
  async findNotice(): Promise<EncryptionProblem | undefined> {
    const link = this.findLink();
    if (link?.kind !== "tun") return undefined;
    if (this.#process?.link !== link.index) {
      const pid = findListenerPid(this.socketPath);
      if (pid === undefined) return undefined;
      this.#process = { link: link.index, version: await readProcessVersion(pid) };
    }
    return findVersionNotice(this.#process.version, link);
  }

  async remove(): Promise<void> {
    const pid = findListenerPid(this.socketPath);
    const running = pid === undefined ? undefined : identifyProcess(pid);
    if (running && !(await terminateProcesses(() => [running].filter(isAlive), GRACE_MS))) {
      throw new NetError("busy", { tried: "stop wireguard-go", reason: "the process did not exit" });
    }
    // A process that was not found, for example in another PID namespace, exits when its link is deleted.
    for (const error of this.#kernel.attempt(this.#listLinks().map(({ name }) => ({ do: "link.delete", dev: name })))) {
      if (error !== undefined && !hasErrno(error, "ENODEV")) throw error;
    }
    this.#files.remove(this.socketPath);
  }

  #listLinks(): Link[] {
    const names = [...new Set([WIREGUARD_DEVICE, this.#initialName])];
    return names.flatMap((name) => this.#kernel.link(name) ?? []).filter(isWireguardLink);
  }

  async #startProcess(): Promise<Wireguard> {
    const pid = await this.#spawn();
    // The process also works in the agent's unit, where systemd reports it as left over after each restart.
    if (isSystemdHost()) await moveToScope(pid, "dcos-net-wireguard", "dcos-net WireGuard tunnel").catch(() => {});
    const uapi = openUapi(this.socketPath);
    // The process uses its link's initial name until it answers requests.
    await uapi.read();
    if (this.#initialName !== WIREGUARD_DEVICE) {
      this.#kernel.apply([{ do: "link.set", dev: this.#initialName, set: { name: WIREGUARD_DEVICE } }]);
      // The process looks up MTU changes by the initial name. If this step fails, it only pads large packets too much.
      addAlternativeName(this.#kernel, this.findLink()?.index ?? 0, this.#initialName);
    }
    this.bringUp();
    // The process binds a random port when it sees the link come up. Only then does it report a port that is in use.
    await pollUntil(systemClock, START_TIMEOUT_MS, async () => (await uapi.read()).port !== 0);
    return uapi;
  }

  /** Starts wireguard-go in its own session, and returns its PID when its socket exists. */
  async #spawn(): Promise<number> {
    const program = findWireguardGo();
    const problem = findEncryptionProblem(this.#kernel);
    const tried = "start wireguard-go";
    if (problem !== undefined || program === undefined) {
      throw new NetError("unsupported", { tried, ...(problem && { reason: problem.cause, remedy: problem.remedy }) });
    }
    // In the foreground, the process itself creates the socket, which then identifies the process. The output is
    // discarded, because a pipe would end the process after the agent has exited.
    const command = [program, "-f", this.#initialName];
    const child = this.#kernel.enter(() =>
      Bun.spawn(command, { cwd: "/", env: {}, stdio: ["ignore", "ignore", "ignore"], detached: true }),
    );
    child.unref();
    const hasExited = () => (child.exitCode ?? child.signalCode) !== null;
    await pollUntil(systemClock, START_TIMEOUT_MS, () => hasExited() || this.hasProcess());
    if (this.hasProcess()) return child.pid;
    const reason = hasExited()
      ? `the process ended (${child.exitCode ?? child.signalCode})`
      : "the process did not start";
    child.kill("SIGKILL");
    throw new NetError("unavailable", { tried, reason, remedy: `run \`${command.join(" ")}\` to see the cause` });
  }
}

/** The inode number of a namespace has 32 bits and is unique on the machine. */
function nameAfterNamespace(kernel: Kernel): string {
  const netns = kernel.netns();
  netns.close();
  return `${WIREGUARD_DEVICE}${Number(netns.id.split(":").at(-1)).toString(16)}`;
}
