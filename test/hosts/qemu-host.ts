import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { eventually } from "../support/lab.ts";
import type { Machine, RunResult } from "../support/peer-machine.ts";
import { HANG_MS } from "../support/wait.ts";
import { Host, MAX_UPTIME_MS } from "./host.ts";
import { startSandbox } from "./sandbox.ts";

const CONSOLE = "/run/console.log";
const CONTROL = "/run/control.sock";
/** Emulation is an order of magnitude slower than the test machine. */
const REPLY_LIMIT_MS = 3 * HANG_MS;

// Nehalem is the oldest CPU that Bun supports, and emulating newer vector instructions is slow.
const QEMU = `
  exec qemu-system-x86_64 -accel tcg -cpu Nehalem -m 1536 -nodefaults -display none -no-reboot \
    -kernel /boot/vmlinuz-* -initrd /disks/initrd -drive file=/disks/root.img,format=raw,if=virtio,cache=unsafe \
    -append 'root=/dev/vda rootfstype=ext4 rw console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests \
      no_timer_check init=/qemu-init' \
    -serial stdio -serial unix:${CONTROL},server=on,wait=on >${CONSOLE} 2>&1`;

/** A virtual machine with Debian's stock kernel and the dcos-net package. It has no network card, systemd or udev. */
export class QemuHost extends Host {
  readonly name = "vm";
  readonly #sandbox: Machine;
  readonly #socket: Socket;
  readonly #replies: AsyncIterator<string>;

  private constructor(sandbox: Machine) {
    super();
    this.#sandbox = sandbox;
    this.#socket = connect(sandbox.path(CONTROL));
    this.#replies = createInterface({ input: this.#socket })[Symbol.asyncIterator]();
  }

  static async start(deb: string): Promise<QemuHost> {
    const sandbox = await startSandbox("qemu");
    try {
      await Bun.write(sandbox.path("/dcos-net.deb"), Bun.file(deb));
      await sandbox.write("/qemu-init", `#!/bin/bash\n${readScript("qemu-init.sh")}`);
      await sandbox.script(`chmod 755 /qemu-init\n${readScript("qemu-disk.sh")}`, { timeoutMs: HANG_MS });
      void sandbox.run(["bash", "-c", QEMU], { timeoutMs: MAX_UPTIME_MS });
      const probe = () => sandbox.run(["bash", "-c", `cat ${CONSOLE}; ss --unix --listening | grep ${CONTROL}`]);
      await eventually(HANG_MS, probe, ({ code }) => code === 0);
      const host = new QemuHost(sandbox);
      await host.#nextReply();
      return host;
    } catch (error) {
      await sandbox.stop();
      throw error;
    }
  }

  /** Scripts run one at a time, in the order of the calls. */
  async run(script: string): Promise<RunResult> {
    this.#socket.write(`${Buffer.from(script).toString("base64")}\n`);
    const [code, stdout, stderr] = (await this.#nextReply()).split(",");
    const decode = (text = ""): string => Buffer.from(text, "base64").toString();
    return { code: Number(code), stdout: decode(stdout), stderr: decode(stderr) };
  }

  /** Returns the output of QEMU and of the host's /dev/console. */
  readConsole(): string {
    return readFileSync(this.#sandbox.path(CONSOLE), "utf8");
  }

  async stop(): Promise<void> {
    this.#socket.destroy();
    await this.#sandbox.stop();
  }

  async #nextReply(): Promise<string> {
    const timer = setTimeout(
      () => this.#socket.destroy(new Error("the virtual machine is not responding")),
      REPLY_LIMIT_MS,
    );
    try {
      const { done, value } = await this.#replies.next();
      if (done) throw new Error(`the virtual machine has stopped:\n${this.readConsole()}`);
      return value;
    } finally {
      clearTimeout(timer);
    }
  }
}

function readScript(name: string): string {
  return readFileSync(join(import.meta.dir, name), "utf8");
}
