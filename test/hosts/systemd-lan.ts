import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Machine } from "../support/machine/machine.ts";
import { HANG_MS } from "../support/wait.ts";
import type { ImageName } from "./image.ts";
import { QemuSystemdHost } from "./qemu-systemd-host.ts";
import { startSandbox } from "./sandbox.ts";
import { SystemdHost } from "./systemd-host.ts";

const BRIDGE = "lan";
const NETWORK = "192.168.7";
export const GATEWAY = `${NETWORK}.1`;
/** The gateway's DNS server watches this directory for hosts files. */
const RECORDS = "/run/records";
/** The DHCP reservation of the virtual machine. */
const VM = { name: "vm", address: `${NETWORK}.10`, mac: "02:00:00:00:07:10", bridge: BRIDGE } as const;

/** The images that `addVm` needs. */
export const VM_IMAGES: readonly ImageName[] = ["qemu", "debian11"];

/** The names that the DNS server on the gateway resolves. The first leads to `NatRouter` 1. */
export const FORWARDED_RECORD = { name: "cloud.example", address: `${NETWORK}.101` } as const;
export const EXTERNAL_RECORD = { name: "gateway.example", address: GATEWAY } as const;

/** Changes the disk of a host before its first boot. `root` is the path of the disk in the gateway. */
export type PrepareDisk = (root: string) => Promise<void>;

/** The network settings of a host. */
export interface Placement {
  readonly bridge: string;
  readonly address: string;
  readonly gateway: string;
}

/** An isolated network of systemd hosts. */
export class SystemdLan {
  /** The hosts' default gateway and DNS and DHCP server. It has no other link, and can act as an external client. */
  readonly gateway: Machine;
  readonly #hosts: SystemdHost[] = [];
  readonly #vms: QemuSystemdHost[] = [];
  #hostCount = 0;

  private constructor(gateway: Machine) {
    this.gateway = gateway;
  }

  /** The gateway gets each of `images` at /images/NAME. */
  static async start(images: readonly ImageName[] = []): Promise<SystemdLan> {
    const gateway = await startSandbox("systemd", images);
    // Without a fixed MAC address, the bridge would change its address whenever a host reboots.
    const setup = `
      ip link add ${BRIDGE} up address 02:00:00:00:07:01 type bridge
      ip address add ${GATEWAY}/24 dev ${BRIDGE}
      mkdir ${RECORDS}
      dnsmasq --no-resolv --no-hosts --hostsdir=${RECORDS} --local=/#/ \
        --host-record=${EXTERNAL_RECORD.name},${EXTERNAL_RECORD.address} \
        --host-record=${FORWARDED_RECORD.name},${FORWARDED_RECORD.address} \
        --dhcp-range=${NETWORK}.0,static,infinite --dhcp-host=${VM.mac},${VM.address} --leasefile-ro`;
    try {
      await gateway.script(setup, { timeoutMs: HANG_MS });
      return new SystemdLan(gateway);
    } catch (error) {
      await gateway.stop();
      throw error;
    }
  }

  get hosts(): readonly SystemdHost[] {
    return this.#hosts;
  }

  /** Boots a new host: node-1 at 192.168.7.11, then node-2 at 192.168.7.12, and so on, unless it has a `placement`. */
  async addHost(prepare?: PrepareDisk, placement?: Placement): Promise<SystemdHost> {
    const { name, bridge, address, gateway } = this.#placeNextHost(placement);
    const cgroup = `/sys/fs/cgroup/${this.gateway.cgroup}/${name}`;
    const host = new SystemdHost({ sandbox: this.gateway, name, address, bridge, cgroup });
    this.#hosts.push(host);
    const stdin = readFileSync(join(import.meta.dir, "systemd-disk.sh"), "utf8");
    await this.gateway.must(["bash", "-s", name, address, gateway, GATEWAY], { stdin, timeoutMs: HANG_MS });
    await prepare?.(`/disks/${name}/root`);
    await host.boot();
    return host;
  }

  /** Like `addHost`, but the host runs Debian 12's kernel in QEMU. The network needs the image `qemu`. */
  async addHostAsVm(prepare: PrepareDisk, placement?: Placement): Promise<QemuSystemdHost> {
    const { name, bridge, address, gateway } = this.#placeNextHost(placement);
    const mac = `02:00:00:00:08:0${this.#hostCount}`;
    const disk = ["qemu-debian12-disk.sh", address, gateway, GATEWAY] as const;
    const vm = await QemuSystemdHost.create(this.gateway, { name, bridge, address, mac, disk }, prepare);
    this.#vms.push(vm);
    await vm.boot();
    return vm;
  }

  /** Boots the Debian 11 virtual machine at 192.168.7.10. It stops with the network. */
  async addVm(prepare: PrepareDisk): Promise<QemuSystemdHost> {
    const vm = await QemuSystemdHost.create(this.gateway, { ...VM, disk: ["qemu-systemd-disk.sh"] }, prepare);
    await vm.boot();
    await this.#requireLease(vm);
    return vm;
  }

  /** Adds an A record to the gateway's DNS server. */
  async addRecord(name: string, address: string): Promise<void> {
    const script = `echo ${address} ${name} >${RECORDS}/${name}; chmod 644 ${RECORDS}/${name}
      until busybox nslookup -type=a ${name} ${GATEWAY}; do sleep 0.1; done`;
    await this.gateway.script(script, { timeoutMs: HANG_MS });
  }

  /** Returns the end of each host's journal, by host name. */
  async journals(): Promise<Record<string, string>> {
    const hosts = [...this.#hosts, ...this.#vms];
    return Object.fromEntries(await Promise.all(hosts.map(async (host) => [host.name, await host.journal()])));
  }

  async stop(): Promise<void> {
    try {
      for (const host of this.#hosts) if (host.isOn) await host.cutPower();
      // On a machine with only cgroup v1, this hierarchy is not mounted outside the sandbox.
      await this.gateway.run(["find", `/sys/fs/cgroup/${this.gateway.cgroup}`, "-type", "d", "-delete"]);
    } finally {
      await this.gateway.stop();
    }
  }

  /** dhclient succeeds without a lease, and the test would then time out as if the agent were at fault. */
  async #requireLease(vm: QemuSystemdHost): Promise<void> {
    const guest = await vm.must("ip -s address show eth0");
    if (guest.includes(`inet ${vm.address}/`)) return;
    const gateway = await this.gateway.script("ip -s link; ip neighbor; ss -ulpn");
    throw new Error(`${vm.name} got no DHCP lease\n${guest}\ngateway:\n${gateway}`);
  }

  #placeNextHost(placement: Placement | undefined): Placement & { readonly name: string } {
    const number = ++this.#hostCount;
    const defaults = { bridge: BRIDGE, address: `${NETWORK}.${10 + number}`, gateway: GATEWAY };
    return { name: `node-${number}`, ...(placement ?? defaults) };
  }
}
