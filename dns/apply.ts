import { describeOperation } from "../kernel/encode.ts";
import type { Kernel, Operation } from "../kernel/kernel.ts";
import { hasTable, tableReader } from "../kernel/nft/table-reader.ts";
import type { Ip } from "../lib/address.ts";
import { hasErrno, messageOf, NetError } from "../lib/error.ts";
import { DEVICE_KINDS, type DeviceKind, type DeviceState, devicePlan, ownDevices } from "./device.ts";
import { NOTRACK_TABLE, notrackCommands, notrackRemoval } from "./notrack.ts";

export interface DnsKeeperOptions {
  readonly kernel: Kernel;
  /** Name of the link that carries `addresses`; empty when they are none of ours to set up. */
  readonly device: string;
  readonly addresses: readonly Ip[];
  /** Addresses whose queries aren't tracked as connections; none: no such rules. */
  readonly untracked: readonly Ip[];
  readonly port: number;
}

/** Keeps in one kernel what the DNS server needs there: the link with its addresses, and the rules that keep its
 *  queries out of connection tracking. */
export class DnsKeeper {
  readonly #options: DnsKeeperOptions;
  /** How nft lists our table; it writes rules in its own words, so the listing is compared with itself. */
  #listing: string | undefined;
  readonly #list: () => string | undefined;
  #kind: DeviceKind | undefined;
  #mayHaveStaleDevices = true;

  constructor(options: DnsKeeperOptions) {
    this.#options = options;
    this.#list = tableReader(options.kernel, NOTRACK_TABLE);
  }

  /** Kind of the link that was made here; undefined when it was there before, or isn't there yet. */
  get kind(): DeviceKind | undefined {
    return this.#kind;
  }

  /** One pass: what is missing is put back. Gives what was changed, in words. Everything that can be done is done
   *  before the first refusal is thrown. */
  pass(): readonly string[] {
    const changes: string[] = [];
    const refusals: unknown[] = [];
    for (const part of [
      () => this.#keepDevice(changes),
      () => this.#removeStaleDevices(changes),
      () => this.#keepRules(changes),
    ]) {
      try {
        part();
      } catch (error) {
        refusals.push(error);
      }
    }
    if (refusals.length > 0) throw refusals[0];
    return changes;
  }

  /** What passes have made and is there still, also those of an earlier process, in human-readable words. */
  remains(): readonly string[] {
    const links = ownDevices(this.#options.kernel.links()).map((name) => `link ${name}`);
    return hasTable(this.#options.kernel, NOTRACK_TABLE) ? [...links, `table inet ${NOTRACK_TABLE}`] : links;
  }

  /** Takes away what passes have made, also those of an earlier process. Gives what was there, in words. */
  remove(): readonly string[] {
    return [...this.#removeDevices(), ...this.#removeTable()];
  }

  #removeDevices(except?: string): string[] {
    const { kernel } = this.#options;
    const names = ownDevices(kernel.links()).filter((name) => name !== except);
    const operations = names.map((dev): Operation => ({ do: "link.delete", dev }));
    kernel.apply(operations);
    return operations.map(describeOperation);
  }

  /** Listing all links is expensive on a busy host, so this runs only at startup and after the device was missing. */
  #removeStaleDevices(changes: string[]): void {
    if (!this.#mayHaveStaleDevices) return;
    changes.push(...this.#removeDevices(this.#options.device));
    this.#mayHaveStaleDevices = false;
  }

  #removeTable(): string[] {
    if (!hasTable(this.#options.kernel, NOTRACK_TABLE)) return [];
    this.#options.kernel.nftables.run(notrackRemoval());
    return [`remove table inet ${NOTRACK_TABLE}`];
  }

  #keepDevice(changes: string[]): void {
    const { kernel, device, addresses } = this.#options;
    if (device === "") return;
    const operations = this.#planned();
    if (operations.some(({ do: verb }) => verb === "link.add")) this.#create(changes);
    const path = `net/ipv6/conf/${device}/disable_ipv6`;
    if (addresses.some(({ family }) => family === 6) && kernel.sysctl(path) === "1") kernel.setSysctl(path, "0");
    const rest = this.#planned();
    const outcomes = kernel.attempt(rest);
    for (const [index, operation] of rest.entries()) {
      if (outcomes[index] === undefined) changes.push(describeOperation(operation));
    }
    const failed = outcomes.find((error) => error !== undefined);
    if (failed !== undefined) throw failed;
  }

  #planned(): Operation[] {
    const { device, addresses } = this.#options;
    return devicePlan(device, addresses, this.#state(), DEVICE_KINDS[0]);
  }

  #state(): DeviceState {
    const { kernel, device } = this.#options;
    const link = kernel.link(device);
    return { link, addresses: link === undefined ? [] : kernel.addresses(device) };
  }

  /** The first kind that this kernel has. */
  #create(changes: string[]): void {
    const { kernel, device } = this.#options;
    for (const kind of DEVICE_KINDS) {
      const [creation] = devicePlan(device, [], this.#state(), kind);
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
      tried: `make ${device} for the addresses of the DNS server`,
      said: `this kernel has none of: ${DEVICE_KINDS.join(", ")}`,
      remedy: "set dns_device to empty and put the addresses on a link of your own",
    });
  }

  #keepRules(changes: string[]): void {
    const { kernel, untracked, port } = this.#options;
    if (untracked.length === 0) {
      changes.push(...this.#removeTable());
      return;
    }
    const listing = this.#table();
    if (listing !== undefined && listing === this.#listing) return;
    try {
      kernel.nftables.run(notrackCommands(untracked, port));
    } catch (error) {
      throw new NetError("kernel", {
        tried: "keep queries out of connection tracking",
        said: messageOf(error),
        remedy: "names are answered all the same; set dns_notrack to off where the kernel can't",
        cause: error,
      });
    }
    this.#listing = this.#table();
    changes.push(`set up table inet ${NOTRACK_TABLE}`);
  }

  #table(): string | undefined {
    try {
      return this.#list();
    } catch {
      // Where nftables is unavailable there is no table of ours; where one is wanted, setting it up tells why it fails.
      return undefined;
    }
  }
}
