import { uptime } from "node:os";
import { adoptConnections, type OpenConnection, tuplesOf } from "../../../kernel/conntrack-adopt.ts";
import { type ConntrackEntries, openConntrackEntries } from "../../../kernel/conntrack-entry.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { parseIp } from "../../../lib/address.ts";
import type { Files } from "../../../lib/files.ts";
import { writeIfPossible } from "../../../lib/storage.ts";

/** No socket can have port 0, so the entry matches no traffic. */
const MARKER: OpenConnection = {
  protocol: "udp",
  client: { ip: parseIp("127.0.0.1"), port: 0 },
  server: { ip: parseIp("127.0.0.2"), port: 0 },
};
const TUPLE = tuplesOf(MARKER).original;
/** The entry outlasts a restart of the agent, and expires after the agent's removal. */
const LIFETIME = { timeoutSeconds: 3600 };
const RECORD_GAP_SECONDS = 600;

/**
 * Detects a conntrack flush with an entry of its own, because a UDP packet does not show that its flow was lost. A file
 * has the host's uptime at a recent renewal, to distinguish a flushed entry from one that expired or never existed.
 */
export class FlushMarker {
  readonly #kernel: Kernel;
  readonly #files: Files;
  readonly #path: string;
  readonly #entries: ConntrackEntries;
  #recordedAt: number | undefined;

  constructor(kernel: Kernel, files: Files, runDir: string) {
    this.#kernel = kernel;
    this.#files = files;
    this.#path = `${runDir}/conntrack-marker`;
    this.#entries = openConntrackEntries((action) => kernel.enter(action));
  }

  /** Renews the entry, and returns true once for each flush. */
  takeFlush(): boolean {
    const [exists, now] = [this.#entries.update(TUPLE, LIFETIME), Math.floor(uptime())];
    const age = now - (this.#recordedAt ?? Number.parseFloat(new TextDecoder().decode(this.#files.read(this.#path))));
    if (exists && this.#recordedAt !== undefined && age < RECORD_GAP_SECONDS) return false;
    this.#kernel.enter(() => adoptConnections([MARKER]));
    this.#entries.update(TUPLE, LIFETIME);
    this.#recordedAt = now;
    writeIfPossible(() => this.#files.replace(this.#path, `${now}\n`));
    return !exists && age >= 0 && age < LIFETIME.timeoutSeconds;
  }

  close(): void {
    this.#entries.close();
  }
}
