import type { Cancel, Clock } from "../../lib/clock.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { Name } from "../name.ts";
import { addressData, type DnsRecord } from "../record.ts";
import { TTL_SECONDS } from "../short-name-reply.ts";
import type { ShortNameAddresses } from "../short-names.ts";
import { markName } from "./marks.ts";
import type { SharedTable } from "./table.ts";
import type { AdoptedSocket } from "./workers.ts";

/** Limits the short names of one container in the table. Each name and each of its addresses counts once. */
export const MAX_PUBLISHED = 2048;
const FLUSH_POLL_MS = 5;

/**
 * The UDP socket in one container, and the table entries that apply only to its queries. The descriptor is part of
 * their keys, so they are removed before it closes. After that, no method has any effect.
 */
export class ContainerSocket {
  readonly #fd: number;
  readonly #socket: AdoptedSocket;
  readonly #table: SharedTable;
  readonly #clock: Clock;
  readonly #names = new Set<Name>();
  #published = 0;
  #cancelExpiry: Cancel | undefined;
  #watchedLabel: Name | undefined;

  constructor(fd: number, socket: AdoptedSocket, table: SharedTable, clock: Clock) {
    this.#fd = fd;
    this.#socket = socket;
    this.#table = table;
    this.#clock = clock;
  }

  get hasShortNames(): boolean {
    return this.#names.size > 0;
  }

  send(reply: Uint8Array, to: Uint8Array): void {
    this.#socket.send(reply, to);
  }

  setDiscarding(isDiscarding: boolean): void {
    this.#socket.setDiscarding(isDiscarding);
  }

  /**
   * Lets the worker answer a short name until the names are withdrawn. The first `lifetimeMs` after a withdrawal
   * schedules the next one.
   */
  publishShortName(name: Name, { ipv4, ipv6 }: ShortNameAddresses, lifetimeMs?: number): void {
    const size = 1 + ipv4.length + ipv6.length;
    if (!this.#socket.isOpen() || this.#names.has(name) || size > MAX_PUBLISHED) return;
    if (this.#published + size > MAX_PUBLISHED) this.withdrawShortNames();
    const toRecord = (address: string): DnsRecord => ({ name, ttl: TTL_SECONDS, data: addressData(address) });
    this.#table.putShortName(name, this.#fd, { a: ipv4.map(toRecord), aaaa: ipv6.map(toRecord) });
    this.#names.add(name);
    this.#published += size;
    if (lifetimeMs !== undefined)
      this.#cancelExpiry ??= this.#clock.schedule(lifetimeMs, () => this.withdrawShortNames());
  }

  withdrawShortNames(): void {
    for (const name of this.#names) this.#table.putShortName(name, this.#fd, undefined);
    this.#names.clear();
    this.#published = 0;
    this.#cancelExpiry?.();
    this.#cancelExpiry = undefined;
  }

  /** Leaves the cluster names that begin with this label to the main thread, in place of the previous label. */
  watchLabel(label: Name | undefined): void {
    const [before, after] = [this.#watchedLabel, this.#socket.isOpen() ? label : undefined];
    if (after === before) return;
    if (after !== undefined) this.#table.domainMarks.add(markName(after, this.#fd));
    if (before !== undefined) this.#table.domainMarks.delete(markName(before, this.#fd));
    this.#watchedLabel = after;
  }

  /** Waits until the worker has answered or handed over every query that the socket has received. */
  async flush(timeoutMs: number): Promise<void> {
    let stage: "queued" | "read" | "done" = "queued";
    const isDone = (): boolean => {
      if (!this.#socket.isOpen()) return true;
      if (stage === "queued" && !this.#socket.hasQueued()) {
        stage = "read";
        this.#socket.afterBatch(() => {
          stage = "done";
        });
      }
      return stage === "done";
    };
    await pollUntil(this.#clock, timeoutMs, isDone, FLUSH_POLL_MS);
  }

  close(): void {
    this.withdrawShortNames();
    this.watchLabel(undefined);
    this.#socket.close();
  }
}
