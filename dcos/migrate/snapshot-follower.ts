import { type DnsSnapshot, fetchDaemonSnapshot, listTaskNames } from "./dns-snapshot.ts";

const POLL_MS = 500;
/** The minimum pause between polls, as a multiple of a poll's duration. It limits the load in a large cluster. */
const POLL_BACKOFF = 2;
/** A daemon with a smaller share of the known task names has restarted, and is still loading its names. */
const MIN_NAME_SHARE = 0.5;

/** Keeps a snapshot current while the DC/OS daemon runs, first as the host's DNS server and then as the publisher. */
export class SnapshotFollower {
  #snapshot: DnsSnapshot;
  #isCurrent = false;
  #isStopped = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(initial: DnsSnapshot) {
    this.#snapshot = initial;
  }

  get snapshot(): DnsSnapshot {
    return this.#snapshot;
  }

  /** True if the last poll updated the snapshot. */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  /** Takes newer data. Returns false if it lacks too many names. */
  accept(update: Partial<DnsSnapshot>): boolean {
    const next = { ...this.#snapshot, ...update };
    if (listTaskNames(next).length < MIN_NAME_SHARE * listTaskNames(this.#snapshot).length) return false;
    this.#snapshot = next;
    return true;
  }

  /** After `delayMs`, polls the first of `ports` on which the daemon responds. */
  start(address: string, ports: readonly number[], delayMs = POLL_MS): void {
    const poll = async (): Promise<void> => {
      const startedAt = performance.now();
      this.#isCurrent = await this.#update(address, ports);
      const pauseMs = Math.max(POLL_MS, POLL_BACKOFF * (performance.now() - startedAt));
      if (!this.#isStopped) this.#timer = setTimeout(poll, pauseMs);
    };
    this.#timer = setTimeout(poll, delayMs);
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  async #update(address: string, ports: readonly number[]): Promise<boolean> {
    for (const port of ports) {
      const update = await fetchDaemonSnapshot({ api_address: address, api_port: port });
      if (update !== undefined) return this.accept(update);
    }
    return false;
  }
}
