import { adoptConnections, type OpenConnection, tuplesOf } from "../kernel/conntrack-adopt.ts";
import { type ConntrackEntries, openConntrackEntries } from "../kernel/conntrack-entry.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { parseIp } from "../lib/address.ts";

/** No socket can have port 0, so the entry matches no traffic. */
const MARKER: OpenConnection = {
  protocol: "udp",
  client: { ip: parseIp("127.0.0.1"), port: 0 },
  server: { ip: parseIp("127.0.0.2"), port: 0 },
};
/** The entry outlasts a restart of the agent, and expires after the last policy is removed. */
const LIFETIME = { timeoutSeconds: 3600 };

/** Detects a conntrack flush with an entry of its own, because a UDP packet does not show that its flow was lost. */
export class FlushMarker {
  readonly #kernel: Kernel;
  readonly #entries: ConntrackEntries;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
    this.#entries = openConntrackEntries((action) => kernel.enter(action));
  }

  /** Extends the entry's lifetime. Returns false if the entry is missing. */
  renew(): boolean {
    return this.#entries.update(tuplesOf(MARKER).original, LIFETIME);
  }

  place(): void {
    this.#kernel.enter(() => adoptConnections([MARKER]));
    this.renew();
  }

  close(): void {
    this.#entries.close();
  }
}
