import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { eventually } from "../support/lab/lab.ts";
import type { Machine, RunResult } from "../support/machine/machine.ts";
import { HANG_MS } from "../support/wait.ts";

const consolePath = (name: string): string => `/run/${name}-console.log`;
const controlPath = (name: string): string => `/run/${name}-control.sock`;
/** Emulation is an order of magnitude slower than the test machine. */
export const EMULATED_HANG_MS = 3 * HANG_MS;

export const QEMU_NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd"],
  unavailable: process.arch === "x64" ? undefined : "the QEMU image needs an x86-64 machine",
};

/** The guest's end of the connection, as a Bash script. */
export const SERIAL_SHELL_SCRIPT: string = readFileSync(join(import.meta.dir, "serial-shell.sh"), "utf8");

/**
 * Options for a machine with one core, whose clock advances by a nanosecond per instruction. It has the vector
 * instructions that ciphers use, but not the fast string instructions, of which QEMU counts every byte.
 */
export const COUNTING_INSTRUCTIONS = "-icount shift=0 -smp 1 -cpu max,-erms,-fsrm,-la57";

/** Returns the shell command that runs QEMU until the guest powers off or reboots. */
export function formatQemuCommand(options: string, kernelOptions: string, name = "vm"): string {
  // Nehalem is the oldest CPU that Bun supports, and emulating newer vector instructions is slow.
  return `qemu-system-x86_64 -accel tcg -cpu Nehalem -smp 2 -m 1536 -nodefaults -display none -no-reboot ${options} \
    -append 'root=/dev/vda rootfstype=ext4 rw console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests \
      no_timer_check ${kernelOptions}' \
    -serial stdio -serial unix:${controlPath(name)},server=on,wait=on >${consolePath(name)} 2>&1`;
}

/** Returns the output of QEMU and of the guest's /dev/console. */
export function readConsole(sandbox: Machine, name = "vm"): string {
  return readFileSync(sandbox.path(consolePath(name)), "utf8");
}

/** Runs scripts in a virtual machine over its second serial port. */
export class SerialShell {
  readonly #sandbox: Machine;
  readonly #name: string;
  readonly #socket: Socket;
  readonly #replies: AsyncIterator<string>;

  private constructor(sandbox: Machine, name: string) {
    this.#name = name;
    this.#sandbox = sandbox;
    this.#socket = connect(sandbox.path(controlPath(name)));
    this.#replies = createInterface({ input: this.#socket })[Symbol.asyncIterator]();
  }

  /** Connects to the QEMU that is starting in the sandbox, and waits until the guest accepts scripts. */
  static async connect(sandbox: Machine, name = "vm"): Promise<SerialShell> {
    const probe = () =>
      sandbox.run(["bash", "-c", `cat ${consolePath(name)}; ss --unix --listening | grep ${controlPath(name)}`]);
    await eventually(HANG_MS, probe, ({ code }) => code === 0);
    const shell = new SerialShell(sandbox, name);
    await shell.#nextReply();
    return shell;
  }

  /** Scripts run one at a time, in the order of the calls. */
  async run(script: string): Promise<RunResult> {
    this.#socket.write(`${Buffer.from(script).toString("base64")}\n`);
    const [code, stdout, stderr] = (await this.#nextReply()).split(",");
    const decode = (text = ""): string => Buffer.from(text, "base64").toString();
    return { code: Number(code), stdout: decode(stdout), stderr: decode(stderr) };
  }

  close(): void {
    this.#socket.destroy();
  }

  async #nextReply(): Promise<string> {
    const timer = setTimeout(
      () => this.#socket.destroy(new Error("the virtual machine is not responding")),
      EMULATED_HANG_MS,
    );
    try {
      const { done, value } = await this.#replies.next();
      if (done) throw new Error(`the virtual machine has stopped:\n${readConsole(this.#sandbox, this.#name)}`);
      return value;
    } finally {
      clearTimeout(timer);
    }
  }
}
