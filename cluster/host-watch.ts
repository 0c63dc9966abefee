import type { Kernel } from "../kernel/kernel.ts";
import { messageOf } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { type AddressWish, hasAddress, type OwnAddresses, ownAddresses } from "./own-address.ts";

const HOST_NAME = "/proc/sys/kernel/hostname";

/** What a host says of itself. */
export interface HostFacts {
  readonly name: string;
  readonly addresses: OwnAddresses;
}

export interface HostWatchOptions {
  readonly kernel: Kernel;
  readonly files: Files;
  /** As the node started with it. */
  readonly facts: HostFacts;
  /** As the addresses are chosen now; changes as members come. */
  readonly wish: () => AddressWish;
  /** False when the address was guessed without knowing another node: it is chosen again once one is known. */
  readonly isCertain: boolean;
  readonly onChange: (facts: HostFacts) => void;
}

/** Follows a host that gets another address, as from DHCP, or another name. An address that it still has is kept,
 *  whatever else comes. */
export class HostWatch {
  readonly #options: HostWatchOptions;
  /** The host's name, when the node is called by it. */
  #hostName: string | undefined;
  #facts: HostFacts;
  #isCertain: boolean;
  #isLooking = false;
  #problem: string | undefined;

  constructor(options: HostWatchOptions) {
    this.#options = options;
    this.#facts = options.facts;
    this.#isCertain = options.isCertain;
    const name = this.#readName();
    this.#hostName = name === options.facts.name ? name : undefined;
  }

  /** Why the others can't reach this node; undefined while its address is there. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Looks once; does nothing while a look is under way. */
  async look(): Promise<void> {
    if (this.#isLooking) return;
    this.#isLooking = true;
    try {
      const addresses = await this.#addresses();
      this.#problem = undefined;
      const name = this.#hostName === undefined ? this.#facts.name : this.#readName();
      const facts = { name, addresses };
      if (Bun.deepEquals(facts, this.#facts)) return;
      this.#facts = facts;
      if (this.#hostName !== undefined) this.#hostName = name;
      this.#options.onChange(facts);
    } catch (error) {
      this.#problem = messageOf(error);
    } finally {
      this.#isLooking = false;
    }
  }

  async #addresses(): Promise<OwnAddresses> {
    const { kernel, wish } = this.#options;
    const { address, address6 } = this.#facts.addresses;
    const isThere = hasAddress(kernel, address) && (address6 === undefined || hasAddress(kernel, address6));
    if (isThere && this.#isCertain) return this.#facts.addresses;
    const { advertise, toward } = wish();
    if (isThere && toward.length === 0) return this.#facts.addresses;
    const found = await ownAddresses(kernel, { advertise, toward });
    this.#isCertain ||= toward.length > 0;
    return found;
  }

  #readName(): string {
    return new TextDecoder().decode(this.#options.files.read(HOST_NAME, 256) ?? new Uint8Array(0)).trim();
  }
}
