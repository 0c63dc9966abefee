import type { EnsembleUrl } from "../../../lib/clients/ensemble-url.ts";
import type { ZooKeeperSession } from "../../../lib/clients/zookeeper-session.ts";
import type { Clock } from "../../../lib/clock.ts";
import { asNetError, NetError } from "../../../lib/error.ts";
import type { LeaderFinder } from "./leader.ts";
import { candidatesAmong, leadingCandidate, masterBase, onlyOldCandidates } from "./zookeeper-url.ts";

export interface ZooKeeperLeaderOptions {
  readonly url: EnsembleUrl;
  /** URL scheme of the masters' API. */
  readonly scheme: "http" | "https";
  readonly clock: Clock;
  /** Called with all masters' base URLs, leader first, whenever the list changes. */
  readonly onMasters?: (bases: readonly string[]) => void;
}

/** Session and request timeout. Matches the masters' `--zk_session_timeout`. */
const SESSION_MS = 10_000;
/** Polling intervals with and without a known leader. */
const POLL_INTERVAL_MS = { known: 20_000, unknown: 1_000 };
/** How long {@link LeaderFinder.find} waits for the first leader to be found. */
const FIND_MS = 5_000;

/**
 * Finds the leading master in ZooKeeper. Keeps the last known leader during a ZooKeeper outage, because that master may
 * still be running.
 */
export function createZooKeeperLeaderFinder(options: ZooKeeperLeaderOptions): LeaderFinder {
  return new ZooKeeperLeader(options);
}

class ZooKeeperLeader implements LeaderFinder {
  readonly #options: ZooKeeperLeaderOptions;
  /** Base URL of the leader. */
  #leader: string | undefined;
  /** The last reported list of master URLs. */
  #masters = "";
  /** Why there is no leader. */
  #problem: Pick<NetError, "reason" | "remedy"> = { reason: "no connection yet", remedy: undefined };
  #onLeaderChange: () => void = () => {};
  readonly #stopping = new AbortController();
  /** Called when a leader is found. */
  readonly #waiting = new Set<() => void>();
  #isRunning = false;

  constructor(options: ZooKeeperLeaderOptions) {
    this.#options = options;
  }

  watch(changed: () => void): void {
    this.#onLeaderChange = changed;
    void this.#run();
  }

  async find(signal: AbortSignal): Promise<string> {
    void this.#run();
    if (this.#leader === undefined) await this.#pause(FIND_MS, signal, this.#waiting);
    if (this.#leader !== undefined) return this.#leader;
    const { servers, path } = this.#options.url;
    const { reason, remedy } = this.#problem;
    throw new NetError("unavailable", {
      tried: `find the leading Mesos master at ${path} of ZooKeeper ${servers.join(",")}`,
      ...(reason !== undefined && { reason }),
      ...(remedy !== undefined && { remedy }),
    });
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
  }

  /** Opens a new session whenever the current session ends, because sessions cannot be reused. */
  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    const { url, clock } = this.#options;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        const { ZooKeeperSession } = await import("../../../lib/clients/zookeeper-session.ts");
        const session = await ZooKeeperSession.open({ url, clock, sessionMs: SESSION_MS }, signal);
        // Closing is not awaited, because it is slow if the server hangs.
        await this.#follow(session, signal).finally(() => void session.close());
      } catch (error) {
        this.#problem = asNetError(error);
      }
      await this.#pause(POLL_INTERVAL_MS.unknown, signal);
    }
  }

  /** Rereads the masters on each change or poll. Throws when the session ends. */
  async #follow(session: ZooKeeperSession, signal: AbortSignal): Promise<void> {
    const changes = new Set<() => void>();
    let hasChanged = false;
    const onChange = (): void => {
      hasChanged = true;
      for (const wake of changes) wake();
    };
    session.whenEnded(onChange);
    while (!signal.aborted) {
      hasChanged = false;
      const isKnown = await this.#readMasters(session, onChange);
      if (!hasChanged) await this.#pause(isKnown ? POLL_INTERVAL_MS.known : POLL_INTERVAL_MS.unknown, signal, changes);
    }
  }

  /** Returns true if a leader is registered. Otherwise the previous leader stays in use as a fallback. */
  async #readMasters(session: ZooKeeperSession, onChange: () => void): Promise<boolean> {
    const { path } = this.#options.url;
    try {
      const names = await session.watchChildren(path, onChange);
      const znodes = candidatesAmong(names).map((name) => `${path}/${name}`);
      const [leader, ...others] = await Promise.all(znodes.map((znode) => this.#readMasterUrl(session, znode)));
      this.#reportMasters([leader, ...others].filter((base) => base !== undefined));
      if (leader !== undefined) this.#setLeader(leader);
      else this.#problem = { reason: explainMissingLeader(names), remedy: undefined };
      return leader !== undefined;
    } catch (error) {
      const failure = asNetError(error);
      if (failure.code !== "not-found" && failure.code !== "permission") throw error;
      this.#problem = failure;
      return false;
    }
  }

  #reportMasters(bases: readonly string[]): void {
    if (bases.length === 0 || bases.join(" ") === this.#masters) return;
    this.#masters = bases.join(" ");
    this.#options.onMasters?.(bases);
  }

  /** Returns undefined if the znode has disappeared or contains no address. */
  async #readMasterUrl(session: ZooKeeperSession, znode: string): Promise<string | undefined> {
    const content = await session.read(znode);
    try {
      return content && masterBase(JSON.parse(new TextDecoder().decode(content.data)), this.#options.scheme);
    } catch {
      return undefined;
    }
  }

  #setLeader(leader: string): void {
    if (leader === this.#leader) return;
    const isFirst = this.#leader === undefined;
    this.#leader = leader;
    for (const wake of this.#waiting) wake();
    if (!isFirst) this.#onLeaderChange();
  }

  /** Sleeps until the timeout, an abort, `stop`, or a call to the function added to `wakes`. */
  async #pause(ms: number, signal: AbortSignal, wakes = new Set<() => void>()): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const wake = (): void => resolve();
    const cancel = this.#options.clock.schedule(ms, wake);
    const signals = [signal, this.#stopping.signal];
    for (const each of signals) each.addEventListener("abort", wake);
    wakes.add(wake);
    if (signals.some(({ aborted }) => aborted)) wake();
    await promise;
    cancel();
    for (const each of signals) each.removeEventListener("abort", wake);
    wakes.delete(wake);
  }
}

function explainMissingLeader(names: readonly string[]): string {
  const first = leadingCandidate(names);
  if (first !== undefined) return `znode ${first} contains no master address`;
  return onlyOldCandidates(names)
    ? "all masters are older than Mesos 0.24 and do not write JSON znodes"
    : "no master has registered at this path";
}
