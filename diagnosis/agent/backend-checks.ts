import { Sustained } from "../../agent/health/sustained.ts";
import type { ListeningSocket } from "../../kernel/sockets/diag.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import type { ListenerMismatch, OverflowingListener } from "../observations.ts";

/** A confirmed redirection is checked again after this time, so that the proxy's log does not fill with probes. */
const REDIRECT_TTL_MS = 60_000;
const MAX_CONCURRENT_PROBES = 32;
/** Dropped connections between two samples that count as an overflow. */
const MIN_DROPS = 5;

/** A listening socket of a local workload. */
export interface TaskSocket extends Pick<OverflowingListener, "task" | "address"> {
  readonly socket: Pick<ListeningSocket, "port" | "overflow">;
}

/** The checks of local backends that keep state between inspections. */
export class BackendChecks {
  readonly #connects: (address: string, port: number) => Promise<boolean>;
  #redirectedAt = new Map<string, number>();
  #drops = new Map<string, number>();
  readonly #overflows = new Sustained<OverflowingListener>(2, 3);

  constructor(connects: (address: string, port: number) => Promise<boolean>) {
    this.#connects = connects;
  }

  /**
   * Omits the endpoints that accept a connection without a socket on their port, as with a sidecar proxy's redirection.
   * `now` is the monotonic time in milliseconds.
   */
  async confirmMissing(mismatches: readonly ListenerMismatch[], now: number): Promise<ListenerMismatch[]> {
    const redirectedAt = new Map<string, number>();
    const isRedirected = async ({ task, address, port, protocol, listening }: ListenerMismatch): Promise<boolean> => {
      if (protocol !== "tcp" || !listening.some((socket) => socket.protocol === "tcp")) return false;
      const key = `${task} ${address} ${port} ${listening.map((each) => `${each.protocol} ${formatEndpoint(each)}`)}`;
      const at = this.#redirectedAt.get(key);
      if (at !== undefined && now - at < REDIRECT_TTL_MS) redirectedAt.set(key, at);
      else if (await this.#connects(address, port)) redirectedAt.set(key, now);
      return redirectedAt.has(key);
    };
    const missing: ListenerMismatch[] = [];
    for (let start = 0; start < mismatches.length; start += MAX_CONCURRENT_PROBES) {
      const batch = mismatches.slice(start, start + MAX_CONCURRENT_PROBES);
      const results = await Promise.all(batch.map(isRedirected));
      missing.push(...batch.filter((_, index) => !results[index]));
    }
    this.#redirectedAt = redirectedAt;
    return missing;
  }

  /** Returns the listeners whose accept queue was full, or dropped connections, in consecutive samples. */
  findOverflows(sockets: readonly TaskSocket[]): OverflowingListener[] {
    const drops = new Map<string, number>();
    const sample = new Map<string, OverflowingListener>();
    const byPort = Map.groupBy(sockets, ({ task, socket }) => `${task} ${socket.port}`);
    // Several sockets can share a port through SO_REUSEPORT or different addresses.
    for (const [key, group] of byPort) {
      const queues = group.flatMap(({ socket }) => socket.overflow ?? []);
      const [first] = group;
      if (first === undefined || queues[0] === undefined) continue;
      const total = queues.reduce((sum, queue) => sum + queue.drops, 0);
      drops.set(key, total);
      if (!queues.some(({ isFull }) => isFull) && total - (this.#drops.get(key) ?? 0) < MIN_DROPS) continue;
      sample.set(key, {
        task: first.task,
        address: first.address,
        port: first.socket.port,
        backlog: queues[0].backlog,
      });
    }
    this.#drops = drops;
    const tasks = new Set(sockets.map(({ task }) => task));
    return this.#overflows.update(sample).filter(({ task }) => tasks.has(task));
  }
}
