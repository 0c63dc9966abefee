import { formatIp, tryParseIp } from "../../../lib/address.ts";
import type { Cancel, Clock } from "../../../lib/clock.ts";
import { messageOf, NetError } from "../../../lib/error.ts";

/** Resolves a hostname with the system resolver. Rejects or returns an empty list for an unknown name. */
export type Resolve = (hostname: string) => Promise<readonly string[]>;

export interface HostnameOptions {
  readonly resolve: Resolve;
  readonly clock: Clock;
  /** Called when the result of {@link Hostnames.lookup} changes. */
  readonly onChange: (hostname: string) => void;
  /** Called after each lookup with the error, or with undefined on success. */
  readonly onProblem: (hostname: string, error: NetError | undefined) => void;
}

/** Lookup timeout, refresh interval and retry delay. */
const MAX_RESOLVE_MS = 5_000;
const REFRESH_MS = 300_000;
const RETRY_MS = 30_000;

interface Entry {
  /** Undefined until the first lookup finishes. Sorted so that round-robin DNS causes no changes. */
  addresses: readonly string[] | undefined;
  cancel: Cancel;
}

/** Caches and periodically refreshes the addresses of Mesos agent hostnames. */
export class Hostnames {
  readonly #options: HostnameOptions;
  readonly #entries = new Map<string, Entry>();

  constructor(options: HostnameOptions) {
    this.#options = options;
  }

  /**
   * Returns canonical addresses, an empty list if resolution failed, or undefined while it is pending. An IP literal
   * resolves to itself.
   */
  lookup(hostname: string): readonly string[] | undefined {
    const literal = tryParseIp(hostname);
    if (literal !== undefined) return [formatIp(literal)];
    if (hostname === "") return [];
    const entry = this.#entries.get(hostname);
    if (entry !== undefined) return entry.addresses;
    const added: Entry = { addresses: undefined, cancel: () => {} };
    this.#entries.set(hostname, added);
    this.#refresh(hostname, added);
    return undefined;
  }

  /** Evicts every cached name that is not in `hostnames`. */
  retain(hostnames: ReadonlySet<string>): void {
    for (const [hostname, { cancel }] of this.#entries) {
      if (hostnames.has(hostname)) continue;
      cancel();
      this.#entries.delete(hostname);
    }
  }

  /** Cancels all refreshes. */
  stop(): void {
    this.retain(new Set());
  }

  #refresh(hostname: string, entry: Entry): void {
    const { resolve, clock } = this.#options;
    let open = true;
    const settle = (found: readonly string[], reason: string | undefined): void => {
      if (!open) return;
      open = false;
      entry.cancel();
      if (this.#entries.get(hostname) !== entry) return;
      entry.cancel = clock.schedule(reason === undefined ? REFRESH_MS : RETRY_MS, () => this.#refresh(hostname, entry));
      this.#recordResult(hostname, entry, found, reason);
    };
    entry.cancel = clock.schedule(MAX_RESOLVE_MS, () => settle([], "the lookup timed out"));
    resolve(hostname).then(
      (texts) => {
        const ips = texts.flatMap((text) => tryParseIp(text) ?? []).map(formatIp);
        const others = [...new Set(ips)].filter((address) => !isLoopback(address));
        const sorted = others.sort((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1));
        const reason =
          ips.length > 0 ? `the name resolves only to loopback (${ips.join(" and ")})` : "the name has no address";
        settle(sorted, sorted.length > 0 ? undefined : reason);
      },
      (error) => settle([], messageOf(error)),
    );
  }

  /** Keeps the previous addresses after a failure, because a resolver outage does not mean that the host moved. */
  #recordResult(hostname: string, entry: Entry, found: readonly string[], reason: string | undefined): void {
    const before = entry.addresses;
    entry.addresses = reason !== undefined && before !== undefined ? before : found;
    this.#options.onProblem(hostname, reason === undefined ? undefined : resolutionError(hostname, reason));
    if (before === undefined || before.join() !== entry.addresses.join()) this.#options.onChange(hostname);
  }
}

function resolutionError(hostname: string, reason: string): NetError {
  return new NetError("not-found", {
    tried: `resolve the Mesos agent's host name ${hostname}`,
    reason,
    remedy: "start the Mesos agent with --hostname=<its address>, or make the name resolvable on this node",
  });
}

function isLoopback(address: string): boolean {
  return address.startsWith("127.") || address === "::1";
}

/** Sorts IPv4 first, so that host port backends prefer IPv4. */
function rank(address: string): number {
  return address.includes(":") ? 1 : 0;
}
