import { contains, parseIp, parsePrefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { pollUntil } from "../lib/scheduling/poll.ts";
import { RCODE } from "./codes.ts";
import { u16 } from "./message.ts";
import { type Name, parseName } from "./name.ts";
import { reverseName } from "./reverse.ts";
import { encodeAddressQuery } from "./short-name-reply.ts";
import type { DnsClient, ShortNames } from "./short-names.ts";

/** A misspelled name also waits, so this limit is the shorter one. */
export const MAX_NAME_WAIT_MS = 1000;
/** musl repeats a query after 2.5 s. */
export const MAX_ADDRESS_WAIT_MS = 2000;
/** One lookup can send several queries in a row. Those that follow a timeout within this time do not wait again. */
export const RETRY_WINDOW_MS = 200;
/** Further lookups do not wait. */
const MAX_WAITS = 256;
export const MAX_WAITS_PER_CLIENT = 32;

/** The addresses at which containers can start. */
export interface OverlayLayout {
  readonly ranges: readonly { readonly overlay: string; readonly subnet: string }[];
  /** This node's subnets of the overlays and of single-host networks. Absent in some saved tables. */
  readonly subnets?: OverlayLayout["ranges"];
  /** This node's own addresses in the ranges and subnets, in canonical text. */
  readonly gateways: readonly string[];
  /** False if the cluster has only this node. */
  readonly hasPeers: boolean;
}

export interface RecordWaitsOptions {
  readonly shortNames: Pick<ShortNames, "lookup" | "isInUse" | "listCandidateNetworks">;
  readonly settings: () => { readonly layout?: OverlayLayout; readonly searchDomains?: readonly string[] } | undefined;
  /** Returns true if the zones have the name. A task's reverse name arrives there, and not in the short names. */
  readonly hasRecord: (name: Name) => boolean;
  /** Returns false while the agent is away, so that no record can arrive. */
  readonly isLive: () => boolean;
  readonly clock: Clock;
}

/** Resolves a query for `name` as the client's own query would be resolved. Returns undefined on failure. */
export type SendQuery = (message: Uint8Array, name: Name) => Promise<Uint8Array | undefined> | Uint8Array | undefined;

/**
 * A container runs before its record reaches the other nodes, and servers such as MariaDB cache a failed lookup. This
 * class delays the lookups that such a record could answer. Its `await` methods return undefined if there is no wait.
 */
export class RecordWaits {
  readonly #options: RecordWaitsOptions;
  /** The current and the recently expired waits, by client and subject. */
  readonly #waits = new Map<string, { readonly client: string; readonly done: Promise<void> }>();

  constructor(options: RecordWaitsOptions) {
    this.#options = options;
  }

  /** Returns true if a canonical address is on one of the client's overlays, and no known container has it. */
  isUnknownPeer({ networks }: DnsClient, address: string): boolean {
    const { shortNames, settings } = this.#options;
    const { ranges = [], gateways = [] } = settings()?.layout ?? {};
    const ip = parseIp(address);
    const range = ranges.find(({ overlay, subnet }) => networks.includes(overlay) && contains(parsePrefix(subnet), ip));
    return range !== undefined && !gateways.includes(address) && !shortNames.isInUse(range.overlay, address);
  }

  awaitAddress(client: DnsClient, address: string | undefined): Promise<void> | undefined {
    if (address === undefined || !this.isUnknownPeer(client, address)) return undefined;
    const isKnown = (): boolean =>
      !this.isUnknownPeer(client, address) || this.#options.hasRecord(reverseName(address));
    return this.#wait(client, address, MAX_ADDRESS_WAIT_MS, () => isKnown);
  }

  /**
   * Waits for a single label, or for a name that ends in one of the client's networks. The wait for a label ends as
   * soon as it exists under the host's search domains or under `domains`, because the client is then searching for it.
   */
  awaitName(client: DnsClient, name: Name, send: SendQuery, domains: readonly Name[] = []): Promise<void> | undefined {
    const { shortNames, settings } = this.#options;
    const { layout, searchDomains = [] } = settings() ?? {};
    if (layout?.hasPeers !== true || name === "") return undefined;
    const networks = shortNames.listCandidateNetworks(client, name);
    const isKnown = (): boolean => shortNames.lookup(client, name) !== undefined;
    if (!layout.ranges.some(({ overlay }) => networks.includes(overlay)) || isKnown()) return undefined;
    return this.#wait(client, name, MAX_NAME_WAIT_MS, () => {
      let isExternal = false;
      for (const domain of name.includes(".") ? [] : new Set([...domains, ...searchDomains]))
        void exists(`${name}.${domain}`, send).then((isFound) => {
          isExternal ||= isFound;
        });
      return () => isExternal || isKnown();
    });
  }

  /** `begin` is called only for a new wait, and returns the condition that ends it. */
  #wait(sender: DnsClient, subject: string, limitMs: number, begin: () => () => boolean): Promise<void> | undefined {
    const { clock, isLive } = this.#options;
    const client = sender.addresses.toSorted()[0] ?? "";
    const key = `${client} ${subject}`;
    const shared = this.#waits.get(key);
    if (shared !== undefined) return shared.done;
    if (!isLive() || this.#waits.size >= MAX_WAITS) return undefined;
    if ([...this.#waits.values()].filter((each) => each.client === client).length >= MAX_WAITS_PER_CLIENT)
      return undefined;
    const done = pollUntil(clock, limitMs, begin()).then((isDone) => {
      if (isDone) this.#waits.delete(key);
      else clock.schedule(RETRY_WINDOW_MS, () => void this.#waits.delete(key));
    });
    this.#waits.set(key, { client, done });
    return done;
  }
}

/** Never rejects. */
async function exists(text: string, send: SendQuery): Promise<boolean> {
  const name = parseName(text);
  const query = name === undefined ? undefined : encodeAddressQuery(name);
  if (name === undefined || query === undefined) return false;
  const reply = await Promise.try(send, query, name).catch(() => undefined);
  return reply !== undefined && (u16(reply, 2) & 0xf) === RCODE.NOERROR;
}
