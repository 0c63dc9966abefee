import type { Kernel, Operation } from "../kernel/kernel.ts";
import { describeOperation } from "../kernel/netlink/encode.ts";
import { ManagedTable } from "../kernel/packet-path/drift/managed-table.ts";
import type { RawRules } from "../kernel/packet-path/raw-rules.ts";
import type { Ip } from "../lib/address.ts";
import { hasErrno, messageOf, NetError } from "../lib/error.ts";
import { DEVICE_KINDS, type DeviceKind, type DeviceState, listManagedDevices, planDevice } from "./device.ts";
import { buildNotrackCommands, buildNotrackRules, NOTRACK_TABLE } from "./notrack.ts";

export interface DnsReconcilerOptions {
  readonly kernel: Kernel;
  /** Name of the link for `addresses`, or empty if another program configures them. */
  readonly device: string;
  readonly addresses: readonly Ip[];
  /** Addresses exempt from connection tracking. If empty, no rules are installed. */
  readonly untracked: readonly Ip[];
  readonly port: number;
  /** If true, the reconciler never accesses nftables, not even to remove the rules of a previous run. */
  readonly avoidsNftables?: boolean;
}

/** Reconciles the DNS server's link, addresses and notrack rules with the kernel. */
export class DnsReconciler {
  /** Undefined if no address is exempt from tracking. */
  readonly rules: RawRules | undefined;
  /** Set while another table runs the rules. */
  isHosted = false;
  #wasHosted = false;
  readonly #options: DnsReconcilerOptions;
  readonly #table: ManagedTable;
  #kind: DeviceKind | undefined;
  #mayHaveStaleDevices = true;
  /** The kernel's revision before the link was last found or brought in sync. */
  #syncedRevision: number | undefined;

  constructor(options: DnsReconcilerOptions) {
    this.#options = options;
    this.rules = options.untracked.length === 0 ? undefined : buildNotrackRules(options.untracked, options.port);
    this.#table = new ManagedTable(options.kernel.nftables, NOTRACK_TABLE);
  }

  /** The kind of the DNS interface, or undefined if this reconciler did not create the interface. */
  get kind(): DeviceKind | undefined {
    return this.#kind;
  }

  /** Runs one reconciliation pass and describes the changes. Attempts every step before throwing the first error. */
  pass(): readonly string[] {
    const changes: string[] = [];
    const errors: unknown[] = [];
    for (const part of [
      () => this.#syncDevice(changes),
      () => this.#removeStaleDevices(changes),
      () => this.#syncRules(changes),
    ]) {
      try {
        part();
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw errors[0];
    return changes;
  }

  /** Describes the existing managed resources, including any from a previous run. */
  listResources(): readonly string[] {
    const links = listManagedDevices(this.#options.kernel.links()).map((name) => `link ${name}`);
    return this.#hasTable() ? [...links, `table inet ${NOTRACK_TABLE}`] : links;
  }

  /** Removes all managed resources, including any from a previous run, and describes the changes. */
  remove(): readonly string[] {
    return [...this.#removeDevices(), ...this.#removeTable()];
  }

  #removeDevices(except?: string): string[] {
    const { kernel } = this.#options;
    const names = listManagedDevices(kernel.links()).filter((name) => name !== except);
    const operations = names.map((dev): Operation => ({ do: "link.delete", dev }));
    kernel.apply(operations);
    return operations.map(describeOperation);
  }

  /**
   * Listing all links is expensive on a busy host, so this method runs only at startup and after the DNS interface has
   * been recreated.
   */
  #removeStaleDevices(changes: string[]): void {
    if (!this.#mayHaveStaleDevices) return;
    changes.push(...this.#removeDevices(this.#options.device));
    this.#mayHaveStaleDevices = false;
  }

  #hasTable(): boolean {
    return this.#options.avoidsNftables !== true && this.#table.exists();
  }

  #removeTable(): string[] {
    if (!this.#hasTable()) return [];
    this.#table.remove();
    return [`remove table inet ${NOTRACK_TABLE}`];
  }

  #syncDevice(changes: string[]): void {
    const { kernel, device, addresses } = this.#options;
    if (device === "") return;
    const revision = kernel.revision();
    if (revision === this.#syncedRevision) return;
    const operations = this.#planDeviceChanges();
    if (operations.some(({ do: verb }) => verb === "link.add")) this.#createDevice(changes);
    const path = `net/ipv6/conf/${device}/disable_ipv6`;
    if (addresses.some(({ family }) => family === 6) && kernel.sysctl(path) === "1") kernel.setSysctl(path, "0");
    const remainingOperations = this.#planDeviceChanges();
    const outcomes = kernel.attempt(remainingOperations);
    for (const [index, operation] of remainingOperations.entries()) {
      if (outcomes[index] === undefined) changes.push(describeOperation(operation));
    }
    const failed = outcomes.find((error) => error !== undefined);
    if (failed !== undefined) throw failed;
    this.#syncedRevision = revision;
  }

  #planDeviceChanges(): Operation[] {
    const { device, addresses } = this.#options;
    return planDevice(device, addresses, this.#readDeviceState(), DEVICE_KINDS[0]);
  }

  #readDeviceState(): DeviceState {
    const { kernel, device } = this.#options;
    const link = kernel.link(device);
    return { link, addresses: link === undefined ? [] : kernel.addresses(device) };
  }

  /** Creates the link with the first kind that the kernel supports. */
  #createDevice(changes: string[]): void {
    const { kernel, device } = this.#options;
    for (const kind of DEVICE_KINDS) {
      const [creation] = planDevice(device, [], this.#readDeviceState(), kind);
      if (creation === undefined) return;
      const [error] = kernel.attempt([creation]);
      if (error === undefined) {
        this.#kind = kind;
        this.#mayHaveStaleDevices = true;
        changes.push(describeOperation(creation));
        return;
      }
      if (!hasErrno(error, "EOPNOTSUPP")) throw error;
    }
    throw new NetError("unsupported", {
      tried: `create the DNS interface ${device}`,
      reason: `the kernel supports none of these link types: ${DEVICE_KINDS.join(", ")}`,
      remedy: "leave dns_device empty and assign the DNS addresses to another interface",
    });
  }

  #syncRules(changes: string[]): void {
    const { rules, isHosted } = this;
    if (rules === undefined) {
      changes.push(...this.#removeTable());
      return;
    }
    try {
      const isHandover = isHosted !== this.#wasHosted && !this.#table.hasDrift();
      const outcome = this.#table.put(buildNotrackCommands(rules, isHosted));
      this.#wasHosted = isHosted;
      if (outcome === "unchanged" || isHandover) return;
    } catch (error) {
      throw new NetError("kernel", {
        tried: "exempt DNS queries from connection tracking",
        reason: messageOf(error),
        remedy: "set dns_notrack to off if the kernel lacks support; DNS works without these rules",
        cause: error,
      });
    }
    changes.push(`set up table inet ${NOTRACK_TABLE}`);
  }
}
