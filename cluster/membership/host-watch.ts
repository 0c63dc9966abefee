import type { Kernel, LinkAddress } from "../../kernel/kernel.ts";
import { currentAddresses } from "../../kernel/listings.ts";
import { equalIp, formatIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import {
  type AddressCriteria,
  findSourceAddress,
  type OwnAddresses,
  type SourceLookup,
  selectOwnAddresses,
} from "./own-address.ts";

const HOSTNAME_PATH = "/proc/sys/kernel/hostname";
/** Bounds the route lookups of one poll in a large cluster. */
const MAX_PEERS = 16;
/** Covers a link's restart, with router discovery and duplicate address detection. */
export const IPV6_GRACE_MS = 10_000;

export interface HostFacts {
  readonly name: string;
  readonly addresses: OwnAddresses;
}

export interface HostWatchOptions {
  readonly kernel: Kernel;
  readonly files: Files;
  readonly clock: Pick<Clock, "monotonic">;
  /** The name and addresses at startup. */
  readonly facts: HostFacts;
  /**
   * The address of the previous run. If the host lacks this address at startup, the node uses the address in `facts` as
   * a fallback and still prefers this address.
   */
  readonly previousAddress?: Ip | undefined;
  readonly hasLivePeer: () => boolean;
  /** Tests whether any peer accepts a connection over the current routes. */
  readonly reachesPeer: () => Promise<boolean>;
  /** Returns the current address selection criteria, which change as members join. */
  readonly criteria: () => AddressCriteria;
  /** Defaults to the kernel's routing table. */
  readonly lookup?: SourceLookup;
  readonly onChange: (facts: HostFacts) => void;
}

/**
 * Tracks changes to the host's name and addresses. The node uses its preferred address while the host has that
 * address and a peer is alive. Otherwise, the node uses the source address of the route to its peers.
 */
export class HostWatch {
  readonly #options: HostWatchOptions;
  /** The hostname, if the node uses it as its name. */
  #hostName: string | undefined;
  #facts: HostFacts;
  /** Differs from `#facts` while the IPv6 address is missing and may still return. */
  #reported: HostFacts;
  #ipv6MissingSince: number | undefined;
  #preferred: OwnAddresses;
  /** False while the preferred address is a guess that no route to a live peer has confirmed. */
  #isConfirmed = false;
  /** Inputs of the last selection. A selection lists all links, which is too expensive for every poll. */
  #lastSelectionInputs: unknown;
  /** The link on which the advertised address was last seen. */
  #link: string | undefined;
  readonly #listAddresses: () => readonly LinkAddress[];
  #isPolling = false;
  #problem: string | undefined;

  constructor(options: HostWatchOptions) {
    this.#options = options;
    this.#facts = options.facts;
    this.#reported = options.facts;
    const { previousAddress: previous, kernel } = options;
    this.#listAddresses = () => currentAddresses(kernel);
    const isMissing = previous !== undefined && findLink(kernel.addresses(), previous) === undefined;
    this.#link = findLink(kernel.addresses(), options.facts.addresses.address);
    this.#preferred = isMissing ? { address: previous, address6: undefined } : options.facts.addresses;
    const name = this.#readName();
    this.#hostName = name === options.facts.name ? name : undefined;
  }

  /** The reason why this node has no usable address, if any. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Polls once, unless a poll is already running. */
  async poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    try {
      const addresses = await this.#selectAddresses();
      this.#problem = undefined;
      const name = this.#hostName === undefined ? this.#facts.name : this.#readName();
      this.#facts = { name, addresses };
      const facts = { name, addresses: this.#keepIpv6(addresses) };
      if (Bun.deepEquals(facts, this.#reported)) return;
      this.#reported = facts;
      if (this.#hostName !== undefined) this.#hostName = name;
      this.#options.onChange(facts);
    } catch (error) {
      this.#problem = messageOf(error);
    } finally {
      this.#isPolling = false;
    }
  }

  /**
   * A link that goes down loses its IPv6 addresses, but not its IPv4 addresses. If the node withdrew the address at
   * once, the policies of other nodes would no longer know its connections, and would reset them.
   */
  #keepIpv6(selected: OwnAddresses): OwnAddresses {
    const reported = this.#reported.addresses;
    const isMissing =
      reported.address6 !== undefined && findLink(this.#listAddresses(), reported.address6) === undefined;
    if (!isMissing || !equalIp(selected.address, reported.address)) {
      this.#ipv6MissingSince = undefined;
      return selected;
    }
    const now = this.#options.clock.monotonic();
    this.#ipv6MissingSince ??= now;
    return now - this.#ipv6MissingSince < IPV6_GRACE_MS ? reported : selected;
  }

  async #selectAddresses(): Promise<OwnAddresses> {
    const { kernel, criteria, lookup } = this.#options;
    const present = this.#listAddresses();
    const isConnected = this.#options.hasLivePeer();
    this.#isConfirmed &&= isConnected;
    const hasAddress = (ip: Ip): boolean => findLink(present, ip) !== undefined;
    this.#link = findLink(present, this.#facts.addresses.address) ?? this.#link;
    const { address, address6 } = this.#preferred;
    if (this.#isConfirmed && hasAddress(address) && (address6 === undefined || hasAddress(address6))) {
      this.#lastSelectionInputs = undefined;
      return this.#preferred;
    }

    const { advertise, peerAddresses } = criteria();
    const peers = peerAddresses.slice(0, MAX_PEERS);
    const source = await findSourceAddress(peers, present, lookup);
    const inputs = { present, source, isConnected };
    if (Bun.deepEquals(inputs, this.#lastSelectionInputs)) return this.#facts.addresses;

    const isRouted = source !== undefined;
    const retained = this.#listPreferredAddresses(isRouted).find(hasAddress);
    const fixed = advertise || (retained === undefined ? "" : formatIp(retained));
    const selected = await selectOwnAddresses(kernel, { advertise: fixed, peerAddresses: peers }, lookup);
    if (fixed === "" && peers.length > 0 && !(isRouted && (await this.#mayAdopt(selected.address, present)))) {
      if (hasAddress(this.#facts.addresses.address)) return this.#facts.addresses;
      throw unreachablePeersError(selected.address);
    }
    if (!this.#isConfirmed && isConnected && isRouted && hasAddress(address)) {
      this.#preferred = selected;
      this.#isConfirmed = true;
    }
    this.#lastSelectionInputs = inputs;
    return selected;
  }

  /**
   * Returns true if the node may switch to `candidate`. The preferred address and a new address on the current link,
   * such as a new DHCP lease, are always accepted. An address on another link must reach a peer first, because that
   * link's default route may not lead to the cluster.
   */
  async #mayAdopt(candidate: Ip, present: readonly LinkAddress[]): Promise<boolean> {
    if (equalIp(candidate, this.#preferred.address) || findLink(present, candidate) === this.#link) return true;
    return this.#options.reachesPeer();
  }

  /** Returns the addresses that take precedence over a newly detected address, in order of preference. */
  #listPreferredAddresses(isRouted: boolean): Ip[] {
    if (!isRouted) return [this.#preferred.address, this.#facts.addresses.address];
    return this.#isConfirmed ? [this.#preferred.address] : [];
  }

  #readName(): string {
    return new TextDecoder().decode(this.#options.files.read(HOSTNAME_PATH, 256) ?? new Uint8Array(0)).trim();
  }
}

function findLink(present: readonly LinkAddress[], ip: Ip): string | undefined {
  return present.find(({ address }) => equalIp(address.ip, ip))?.dev;
}

function unreachablePeersError(candidate: Ip): NetError {
  return new NetError("invalid", {
    tried: "find the address of this node",
    reason: `the previous address is gone, and ${formatIp(candidate)} does not reach any other node`,
    remedy: "check the network link and the routes of this host",
  });
}
