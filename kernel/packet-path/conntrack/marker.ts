import { parseIp } from "../../../lib/address.ts";
import type { Kernel } from "../../kernel.ts";
import { adoptConnections, type OpenConnection, tuplesOf } from "./adopt.ts";
import { type ConntrackEntries, expireAfter, openConntrackEntries } from "./entries.ts";

/** No socket can have port 0, so the entry matches no traffic. */
const MARKER: OpenConnection = {
  protocol: "udp",
  client: { ip: parseIp("127.0.0.1"), port: 0 },
  server: { ip: parseIp("127.0.0.2"), port: 0 },
};
const TUPLE = tuplesOf(MARKER).original;
/** The entry outlasts a restart of the agent, and expires after the agent's removal. */
const LIFETIME_SECONDS = 3600;

/** Detects a conntrack flush with a dedicated entry, because a UDP packet does not show that its flow was lost. */
export class FlushMarker {
  readonly #kernel: Kernel;
  readonly #entries: ConntrackEntries;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
    this.#entries = openConntrackEntries((action) => kernel.enter(action));
  }

  /** Returns false if the entry was flushed, has expired or never existed. */
  renew(): boolean {
    return expireAfter(this.#entries, TUPLE, LIFETIME_SECONDS);
  }

  create(): void {
    this.#kernel.enter(() => adoptConnections([MARKER]));
    this.renew();
  }

  close(): void {
    this.#entries.close();
  }
}
