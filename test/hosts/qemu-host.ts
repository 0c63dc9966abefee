import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Machine, RunResult } from "../support/machine/machine.ts";
import { HANG_MS } from "../support/wait.ts";
import { Host, MAX_UPTIME_MS } from "./host.ts";
import { startSandbox } from "./sandbox.ts";
import { formatQemuCommand, readConsole, SERIAL_SHELL_SCRIPT, SerialShell } from "./serial-shell.ts";

const DISKS =
  "-kernel /boot/vmlinuz-* -initrd /disks/initrd -drive file=/disks/root.img,format=raw,if=virtio,cache=unsafe";

/** A virtual machine with Debian's stock kernel and the dcos-net package. It has no network card, systemd or udev. */
export class QemuHost extends Host {
  readonly name = "vm";
  readonly #sandbox: Machine;
  readonly #shell: SerialShell;

  private constructor(sandbox: Machine, shell: SerialShell) {
    super();
    this.#sandbox = sandbox;
    this.#shell = shell;
  }

  /** `files` maps additional paths in the virtual machine to their contents. `options` are QEMU's. */
  static async start(deb: string, files: Readonly<Record<string, Blob>> = {}, options = ""): Promise<QemuHost> {
    const sandbox = await startSandbox("qemu");
    try {
      await Bun.write(sandbox.path("/dcos-net.deb"), Bun.file(deb));
      for (const [path, content] of Object.entries(files)) await Bun.write(sandbox.path(path), content);
      await sandbox.write("/qemu-init", `#!/bin/bash\n${readScript("qemu-init.sh")}${SERIAL_SHELL_SCRIPT}`);
      await sandbox.script(`chmod 755 /qemu-init\n${readScript("qemu-disk.sh")}`, { timeoutMs: HANG_MS });
      const command = formatQemuCommand(`${DISKS} ${options}`, "init=/qemu-init");
      void sandbox.run(["bash", "-c", `exec ${command}`], { timeoutMs: MAX_UPTIME_MS });
      return new QemuHost(sandbox, await SerialShell.connect(sandbox));
    } catch (error) {
      await sandbox.stop();
      throw error;
    }
  }

  /** Scripts run one at a time, in the order of the calls. */
  run(script: string): Promise<RunResult> {
    return this.#shell.run(script);
  }

  /** Returns the output of QEMU and of the host's /dev/console. */
  readConsole(): string {
    return readConsole(this.#sandbox);
  }

  async stop(): Promise<void> {
    this.#shell.close();
    await this.#sandbox.stop();
  }
}

function readScript(name: string): string {
  return readFileSync(join(import.meta.dir, name), "utf8");
}
