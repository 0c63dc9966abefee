import { connect } from "node:net";
import { endpointOf } from "./pool.ts";

const CONNECT_TIMEOUT_MS = 2000;
/** Maximum number of servers that are probed at the same time. */
const MAX_SUSPECTS = 100;
/** Consecutive failed probes at which a server is reported. */
const MIN_FAILURES = 2;

interface ServerAddress {
  readonly ip: string;
  readonly port: number;
  /** The local address from which HAProxy connects. */
  readonly source?: string | undefined;
}

interface Suspect extends ServerAddress {
  failures: number;
  error?: string;
  isProbing?: boolean;
}

/**
 * Finds unreachable servers that have no health check. HAProxy's error counters select the suspects. A connection from
 * this process confirms each failure, and detects the recovery even if no more requests arrive.
 */
export class ConnectErrors {
  #counts: ReadonlyMap<string, number> = new Map();
  readonly #suspects = new Map<string, Suspect>();
  readonly #onChange: () => void;

  /** `onChange` runs whenever a result of `errorOf` may have changed. */
  constructor(onChange: () => void = () => {}) {
    this.#onChange = onChange;
  }

  /** Takes the error count and the active servers of each HAProxy backend. Resolves when the probes have ended. */
  async update(
    counts: ReadonlyMap<string, number>,
    servers: ReadonlyMap<string, readonly ServerAddress[]>,
  ): Promise<void> {
    const current = new Set([...servers.values()].flat().map(endpointOf));
    for (const key of this.#suspects.keys()) if (!current.has(key)) this.#suspects.delete(key);
    for (const [backend, endpoints] of servers) {
      if ((counts.get(backend) ?? 0) <= (this.#counts.get(backend) ?? 0)) continue;
      for (const { ip, port, source } of endpoints) {
        const key = endpointOf({ ip, port });
        if (!this.#suspects.has(key) && this.#suspects.size < MAX_SUSPECTS)
          this.#suspects.set(key, { ip, port, source, failures: 0 });
      }
    }
    this.#counts = counts;
    this.#onChange();
    await Promise.all([...this.#suspects].map(([key, suspect]) => this.#probe(key, suspect)));
  }

  /** Returns an errno name or `no answer` if the endpoint is unreachable. */
  errorOf(endpoint: string): string | undefined {
    const suspect = this.#suspects.get(endpoint);
    return suspect !== undefined && suspect.failures >= MIN_FAILURES ? suspect.error : undefined;
  }

  async #probe(key: string, suspect: Suspect): Promise<void> {
    if (suspect.isProbing === true) return;
    suspect.isProbing = true;
    const error = await tryConnect(suspect);
    if (error === undefined) this.#suspects.delete(key);
    else Object.assign(suspect, { error, failures: suspect.failures + 1, isProbing: false });
    this.#onChange();
  }
}

/** Returns an errno name or `no answer`, or undefined if the server accepts the connection. */
export async function tryConnect({ ip, port, source }: ServerAddress): Promise<string | undefined> {
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  const socket = connect({ host: ip, port, ...(source && { localAddress: source }) }, () => resolve(undefined)).unref();
  socket.on("error", ({ code = "error" }: NodeJS.ErrnoException) => resolve(code));
  const timer = setTimeout(resolve, CONNECT_TIMEOUT_MS, "no answer").unref();
  const error = await promise;
  clearTimeout(timer);
  socket.destroy();
  return error;
}
