import type { Clock } from "../../lib/clock.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { ZooKeeperSession } from "../../lib/zookeeper-session.ts";
import type { ZooKeeperUrl } from "../../lib/zookeeper-url.ts";
import type { LeaderFinder } from "./mesos-leader.ts";
import { candidatesAmong, leadingCandidate, masterBase, onlyOldCandidates } from "./mesos-zookeeper-url.ts";

export interface ZooKeeperLeaderOptions {
  readonly place: ZooKeeperUrl;
  /** Of the masters' HTTP servers. */
  readonly scheme: "http" | "https";
  readonly clock: Clock;
  /** Told the base URLs of all masters, the leader's first, whenever they are others than before. */
  readonly onMasters?: (bases: readonly string[]) => void;
}

/** As long as the masters' own sessions (`--zk_session_timeout`), and the longest wait for an answer. */
const SESSION_MS = 10_000;
/** Time between looks without being told of a change, milliseconds, with and without a known leader. */
const POLL_INTERVAL_MS = { known: 20_000, unknown: 1_000 };
/** How long {@link LeaderFinder.find} waits for a first leader, milliseconds. */
const FIND_MS = 5_000;

/** The leading master by the znodes that Mesos masters write. A leader stays known while ZooKeeper is away: the
 *  masters may well go on without it for us. */
export function zooKeeperLeader(options: ZooKeeperLeaderOptions): LeaderFinder {
  return new ZooKeeperLeader(options);
}

class ZooKeeperLeader implements LeaderFinder {
  readonly #options: ZooKeeperLeaderOptions;
  /** Base URL of the leader. */
  #leader: string | undefined;
  /** Base URLs of all masters, as they were last told. */
  #masters = "";
  /** Why there is no leader. */
  #problem: Pick<NetError, "said" | "remedy"> = { said: "no connection yet", remedy: undefined };
  #changed: () => void = () => {};
  readonly #stopping = new AbortController();
  /** Called when a leader is found, and at the end. */
  readonly #waiting = new Set<() => void>();
  #isRunning = false;

  constructor(options: ZooKeeperLeaderOptions) {
    this.#options = options;
  }

  watch(changed: () => void): void {
    this.#changed = changed;
    void this.#run();
  }

  async find(signal: AbortSignal): Promise<string> {
    void this.#run();
    if (this.#leader === undefined) await this.#pause(FIND_MS, signal, this.#waiting);
    if (this.#leader !== undefined) return this.#leader;
    const { servers, path } = this.#options.place;
    const { said, remedy } = this.#problem;
    throw new NetError("unavailable", {
      tried: `find the leading Mesos master at ${path} of ZooKeeper ${servers.join(",")}`,
      ...(said !== undefined && { said }),
      ...(remedy !== undefined && { remedy }),
    });
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
  }

  /** One session after the other: one that has ended can't be used again. */
  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    const { place: url, clock } = this.#options;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        const session = await ZooKeeperSession.open({ url, clock, sessionMs: SESSION_MS }, signal);
        // Nobody waits for the end of it, which takes long when the server hangs.
        await this.#follow(session, signal).finally(() => void session.close());
      } catch (error) {
        this.#problem = asNetError(error);
      }
      await this.#pause(POLL_INTERVAL_MS.unknown, signal);
    }
  }

  /** Looks whenever the masters may be others. Throws when the session has ended. */
  async #follow(session: ZooKeeperSession, signal: AbortSignal): Promise<void> {
    const changes = new Set<() => void>();
    let isNew = false;
    const onChange = (): void => {
      isNew = true;
      for (const wake of changes) wake();
    };
    session.whenEnded(onChange);
    while (!signal.aborted) {
      isNew = false;
      const isKnown = await this.#look(session, onChange);
      if (!isNew) await this.#pause(isKnown ? POLL_INTERVAL_MS.known : POLL_INTERVAL_MS.unknown, signal, changes);
    }
  }

  /** True when there is a leader now. Without one the last one stays in use: a subscription to it is better than
   *  none. */
  async #look(session: ZooKeeperSession, onChange: () => void): Promise<boolean> {
    const { path } = this.#options.place;
    try {
      const names = await session.watchChildren(path, onChange);
      const znodes = candidatesAmong(names).map((name) => `${path}/${name}`);
      const [leader, ...others] = await Promise.all(znodes.map((znode) => this.#baseOf(session, znode)));
      this.#tellMasters([leader, ...others].filter((base) => base !== undefined));
      if (leader !== undefined) this.#found(leader);
      else this.#problem = { said: whyNone(names), remedy: undefined };
      return leader !== undefined;
    } catch (error) {
      const failure = asNetError(error);
      if (failure.code !== "not-found" && failure.code !== "permission") throw error;
      this.#problem = failure;
      return false;
    }
  }

  #tellMasters(bases: readonly string[]): void {
    if (bases.length === 0 || bases.join(" ") === this.#masters) return;
    this.#masters = bases.join(" ");
    this.#options.onMasters?.(bases);
  }

  /** Undefined for a master that went away meanwhile, or whose znode names no address. */
  async #baseOf(session: ZooKeeperSession, znode: string): Promise<string | undefined> {
    const content = await session.read(znode);
    try {
      return content && masterBase(JSON.parse(new TextDecoder().decode(content.data)), this.#options.scheme);
    } catch {
      return undefined;
    }
  }

  #found(leader: string): void {
    if (leader === this.#leader) return;
    const isFirst = this.#leader === undefined;
    this.#leader = leader;
    for (const wake of this.#waiting) wake();
    if (!isFirst) this.#changed();
  }

  /** Until the time is over, `signal` or `stop` ends it, or somebody calls what is put into `wakes`. */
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

function whyNone(names: readonly string[]): string {
  const first = leadingCandidate(names);
  if (first !== undefined) return `${first} names no address of a master`;
  return onlyOldCandidates(names)
    ? "only masters older than Mesos 0.24, whose znodes aren't JSON"
    : "no master has registered there";
}
