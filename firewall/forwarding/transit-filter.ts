import type { Kernel, Link } from "../../kernel/kernel.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { IP_KEYWORD } from "../../kernel/packet-path/rules/fields.ts";
import type { Family } from "../../lib/address.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { isStorageError } from "../../lib/storage/errors.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { HostService } from "../host/opening.ts";
import { formatRouterCommand, isDeclaredRouter } from "./declared.ts";
import { type ForwardingOwner, ForwardingRecord, type OwnForwarding, TRANSIT_TABLE } from "./record.ts";
import { enableForwarding, isForwarding } from "./sysctls.ts";
import { buildTransitCommands, classifyLinks, DROPPED_SET } from "./transit-table.ts";

/** The state to assume if forwarding was enabled by dcos-net, but the details were not recorded. */
export const UNRECORDED: OwnForwarding = { lastIndex: 0, routedLinks: [], pluginLinks: [] };

export interface TransitOptions {
  readonly kernel: Kernel;
  readonly files: Files;
  readonly family: Family;
  readonly lockWaitMs: number;
  /** Receives a description of each change of the host. */
  readonly note: (change: string) => void;
  /** Set if the host is a router, whatever its sysctl files say. */
  readonly isRouter?: boolean;
  /** Lists the backends on Docker's default bridge that overlay containers may reach. By default, the recorded ones. */
  readonly listBackends?: () => readonly HostService[];
  /** Replaces `kernel.links` in a process that follows the kernel's changes. */
  readonly listLinks?: () => readonly Link[];
}

/** Enables forwarding for one address family, without making the host a router. The plugins and the agent share it. */
export class TransitFilter {
  readonly #options: TransitOptions;
  readonly #record: ForwardingRecord;
  readonly #table: ManagedTable;
  /** Replaces the record while a full disk prevents writing it. */
  #unsaved: ForwardingOwner | undefined;

  constructor(options: TransitOptions) {
    const { kernel, files, family } = options;
    this.#options = options;
    this.#record = new ForwardingRecord(kernel, files, family);
    this.#table = new ManagedTable(kernel.nftables, TRANSIT_TABLE, { family: IP_KEYWORD[family] });
  }

  /** Installs the filter, unless the host forwards without dcos-net, and then enables forwarding. */
  enable(pluginLink?: string): void {
    const { kernel, family, lockWaitMs, note } = this.#options;
    this.#record.withLock(lockWaitMs, () => {
      const known = this.#readOwner();
      const owner = typeof known === "object" || isForwarding(kernel, family) ? known : this.#describeHost();
      if (owner !== undefined) this.#apply(owner === "foreign" ? owner : this.#addLink(owner, pluginLink));
      enableForwarding(kernel, family, note);
    });
  }

  /** Repairs the filter, and returns true if the host has one. `guess` is needed only if there is no record. */
  reconcile(guess: () => ForwardingOwner): boolean {
    const { kernel, family, lockWaitMs } = this.#options;
    // A cleanup can leave the table. Before forwarding is enabled, it can come only from a saved ruleset.
    const isInherited = (): boolean => isForwarding(kernel, family) && this.#table.exists();
    return this.#record.withLock(lockWaitMs, () =>
      this.#apply(this.#readOwner() ?? (isInherited() ? UNRECORDED : guess())),
    );
  }

  /** Lists the pairs of links between which the filter has recently dropped packets. */
  listDropped(): (readonly string[])[] {
    const { kernel, family } = this.#options;
    return (kernel.nftables.elements(IP_KEYWORD[family], TRANSIT_TABLE, DROPPED_SET.name) ?? []).map(({ key }) => key);
  }

  #readOwner(): ForwardingOwner | undefined {
    return this.#unsaved ?? this.#record.read();
  }

  #describeHost(): OwnForwarding {
    const { kernel, family } = this.#options;
    const links = kernel.links();
    // Only IPv4 can forward for single links.
    const routed =
      family === 6 ? [] : links.filter(({ name }) => kernel.sysctl(`net/ipv4/conf/${name}/forwarding`) === "1");
    return {
      lastIndex: links.reduce((last, { index }) => Math.max(last, index), 0),
      routedLinks: routed.map(({ name }) => name),
      pluginLinks: [],
    };
  }

  /** Also forgets the links that no longer exist. */
  #addLink(owner: OwnForwarding, link: string | undefined): OwnForwarding {
    if (link === undefined || owner.pluginLinks.includes(link)) return owner;
    const present = owner.pluginLinks.filter((name) => this.#options.kernel.link(name) !== undefined);
    return { ...owner, pluginLinks: [...present, link] };
  }

  #apply(candidate: ForwardingOwner): boolean {
    const { kernel, files, family, note, isRouter, listBackends, listLinks } = this.#options;
    const isForeign = candidate === "foreign" || isRouter || isDeclaredRouter(files, family);
    const owner = isForeign ? "foreign" : { ...candidate, ...(listBackends && { backends: listBackends() }) };
    this.#save(owner);
    try {
      const commands =
        owner === "foreign"
          ? []
          : buildTransitCommands(family, classifyLinks(kernel, family, owner, listLinks?.()), owner.backends ?? []);
      const hadTable = this.#table.exists();
      this.#table.put(commands);
      if (hadTable !== commands.length > 0)
        note(`${hadTable ? "removed" : "added"} table ${IP_KEYWORD[family]} ${TRANSIT_TABLE}`);
    } catch (error) {
      throw new NetError("kernel", {
        tried: `keep this host from routing IPv${family} packets for other machines`,
        reason: messageOf(error),
        remedy: `install nftables, or make the host a router: ${formatRouterCommand(family)}`,
        cause: error,
      });
    }
    return owner !== "foreign";
  }

  #save(owner: ForwardingOwner): void {
    try {
      if (!Bun.deepEquals(owner, this.#record.read())) this.#record.write(owner);
      this.#unsaved = undefined;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      if (this.#unsaved === undefined) this.#options.note(`cannot record the change: ${messageOf(error)}`);
      this.#unsaved = owner;
    }
  }
}
