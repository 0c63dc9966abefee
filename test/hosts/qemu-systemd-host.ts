import { readFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../support/lab.ts";
import type { Machine, RunResult } from "../support/peer-machine.ts";
import { HANG_MS } from "../support/wait.ts";
import { Host, MAX_UPTIME_MS } from "./host.ts";
import { EMULATED_HANG_MS, formatQemuCommand, SERIAL_SHELL_SCRIPT, SerialShell } from "./serial-shell.ts";

const DISK = "/disks/vm";

export interface VmOptions {
  readonly name: string;
  /** The address that the DHCP server reserves for `mac`. */
  readonly address: string;
  readonly mac: string;
  readonly bridge: string;
}

/** A Debian 11 virtual machine with Linux 5.10, systemd and a DHCP client. Create it with `SystemdLan.addVm`. */
export class QemuSystemdHost extends Host {
  readonly name: string;
  readonly address: string;
  readonly #sandbox: Machine;
  readonly #mac: string;
  #running: { readonly shell: SerialShell; readonly exit: Promise<RunResult> } | undefined;

  private constructor(sandbox: Machine, { name, address, mac }: VmOptions) {
    super();
    this.name = name;
    this.address = address;
    this.#sandbox = sandbox;
    this.#mac = mac;
  }

  static async create(
    sandbox: Machine,
    options: VmOptions,
    prepare: (root: string) => Promise<void>,
  ): Promise<QemuSystemdHost> {
    const stdin = readFileSync(join(import.meta.dir, "qemu-systemd-disk.sh"), "utf8");
    await sandbox.must(["bash", "-s", options.bridge], { stdin, timeoutMs: HANG_MS });
    await sandbox.write(`${DISK}/root/root/serial-shell.sh`, SERIAL_SHELL_SCRIPT);
    await prepare(`${DISK}/root`);
    // QEMU runs in a chroot of its own image, which gets the disk as /mnt.
    await sandbox.script(`
      mke2fs -q -t ext4 -O ^has_journal -d ${DISK}/root ${DISK}/root.img 3G
      mount --bind ${DISK} /images/qemu/mnt
      mount --rbind /dev /images/qemu/dev
      mount --bind /run /images/qemu/run`);
    return new QemuSystemdHost(sandbox, options);
  }

  /** Scripts run one at a time, in the order of the calls. */
  run(script: string): Promise<RunResult> {
    if (this.#running === undefined) throw new Error(`${this.name} is off`);
    return this.#running.shell.run(script);
  }

  override async retry(script: string): Promise<string> {
    const attempt = async () => ({ script, ...(await this.run(script)) });
    const { stdout } = await eventually(EMULATED_HANG_MS, attempt, ({ code }) => code === 0);
    return stdout.trim();
  }

  /** Powers the host on, and waits until systemd has finished its startup jobs. Units may have failed. */
  async boot(): Promise<void> {
    const qemu = formatQemuCommand(
      `-kernel /mnt/vmlinuz -initrd /mnt/initrd -drive file=/mnt/root.img,format=raw,if=virtio,cache=unsafe \
        -netdev tap,id=lan,ifname=vm-tap,script=no,downscript=no,vnet_hdr=off \
        -device virtio-net-pci,netdev=lan,mac=${this.#mac},romfile=`,
      "",
    );
    const exit = this.#sandbox.run(["bash", "-c", `exec chroot /images/qemu ${qemu}`], { timeoutMs: MAX_UPTIME_MS });
    this.#running = { shell: await SerialShell.connect(this.#sandbox), exit };
    await this.must("until systemctl is-system-running | grep -xE 'running|degraded'; do sleep 2; done");
  }

  /** Stops all units in order, and boots a new kernel. */
  async reboot(): Promise<void> {
    await this.must("systemctl --no-block start reboot.target");
    await this.#running?.exit;
    this.#running?.shell.close();
    this.#running = undefined;
    await this.boot();
  }
}
