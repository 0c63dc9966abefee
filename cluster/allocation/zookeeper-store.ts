import type { SessionOptions, Write, ZooKeeperSession } from "../../lib/clients/zookeeper-session.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { asNetError, type NetError } from "../../lib/error.ts";
import { createEngineStore, type EngineSession, encodeJson, leadershipLostError } from "./engine-store.ts";
import type { EntryWrite, LeaderStore } from "./store.ts";

export interface ZooKeeperStoreOptions extends SessionOptions {
  /** Identifies this candidate to operators who inspect ZooKeeper. */
  readonly name: string;
}

const PARALLEL_READS = 64;

/** Candidates are ephemeral sequential znodes, and the epoch is the version of the znode `epoch`. */
export function createZooKeeperStore(options: ZooKeeperStoreOptions): LeaderStore {
  return createEngineStore(async (signal, onWaiting) => {
    const { ZooKeeperSession } = await import("../../lib/clients/zookeeper-session.ts");
    const session = await ZooKeeperSession.open(options, signal);
    try {
      return new ElectedSession(session, options, await waitForElection(session, options, signal, onWaiting));
    } catch (error) {
      await session.close();
      throw error;
    }
  }, options.name);
}

/**
 * Joins the election and resolves to the candidate's path once elected. Watches only the preceding candidate, to avoid
 * a thundering herd. Also polls, because a hung server can lose notifications.
 */
async function waitForElection(
  session: ZooKeeperSession,
  { url, name, clock, sessionMs }: ZooKeeperStoreOptions,
  signal: AbortSignal,
  onWaiting: () => void,
): Promise<string> {
  const election = `${url.path}/election`;
  await session.makePath(election);
  const candidate = await session.createEphemeral(`${election}/candidate-`, encodeJson({ name }));
  const own = candidate.slice(election.length + 1);
  let wake: () => void = () => undefined;
  for (let watched = ""; ;) {
    const names = (await session.children(election)).sort(bySequence);
    const position = names.indexOf(own);
    if (position < 0) throw leadershipLostError("join the leader election", `${candidate} was removed`);
    const before = names[position - 1];
    if (before === undefined) return candidate;
    const changed = new Promise<void>((resolve) => {
      wake = resolve;
    });
    // The library retains each watch until it fires, so set only one watch per candidate.
    const exists = watched === before || (await session.watch(`${election}/${before}`, () => wake()));
    watched = before;
    onWaiting();
    if (exists) await waitForChange(changed, session, clock, sessionMs / 2, signal);
  }
}

/** Waits for `changed` or the timeout. Rejects if the session ends or the candidacy is canceled. */
async function waitForChange(
  changed: Promise<void>,
  session: ZooKeeperSession,
  clock: Clock,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const abort = () => reject(leadershipLostError("join the leader election", "the candidacy was canceled"));
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort);
  const unsubscribe = session.whenEnded(reject);
  const cancel = clock.schedule(timeoutMs, resolve);
  void changed.then(resolve);
  try {
    await promise;
  } finally {
    cancel();
    unsubscribe();
    signal.removeEventListener("abort", abort);
  }
}

class ElectedSession implements EngineSession {
  readonly maxWrites = Number.POSITIVE_INFINITY;
  readonly path: string;
  readonly #ending = Promise.withResolvers<NetError>();
  readonly lost = this.#ending.promise;
  readonly #session: ZooKeeperSession;
  readonly #options: ZooKeeperStoreOptions;
  readonly #candidate: string;
  /** The names of existing znodes, tracked because ZooKeeper has separate create and set operations. */
  readonly #existing = new Set<string>();
  #epoch = 0;
  #cancelHeartbeat: Cancel = () => undefined;
  #hasEnded = false;

  constructor(session: ZooKeeperSession, options: ZooKeeperStoreOptions, candidate: string) {
    this.#session = session;
    this.#options = options;
    this.#candidate = candidate;
    this.path = options.url.path;
    this.#scheduleHeartbeat();
    session.whenEnded((reason) => this.#end(reason));
  }

  async read(name: string): Promise<Uint8Array | undefined> {
    const content = await this.#session.read(`${this.path}/${name}`);
    if (content !== undefined) this.#existing.add(name);
    return content?.data;
  }

  async list(directory: string): Promise<Map<string, Uint8Array>> {
    const entries = new Map<string, Uint8Array>();
    if ((await this.read(directory)) === undefined) return entries;
    const names = (await this.#session.children(`${this.path}/${directory}`)).sort();
    const readEntry = async (name: string) => {
      const data = await this.read(`${directory}/${name}`);
      if (data !== undefined) return [name, data] as const;
      throw leadershipLostError(`read ${this.path}/${directory}/${name}`, "another client removed the znode");
    };
    for (let start = 0; start < names.length; start += PARALLEL_READS) {
      const part = await Promise.all(names.slice(start, start + PARALLEL_READS).map(readEntry));
      for (const [name, data] of part) entries.set(name, data);
    }
    return entries;
  }

  async raiseEpoch(marker: object, above: number): Promise<number> {
    await this.#session.makePath(`${this.path}/epoch`);
    do this.#epoch = await this.#session.set(`${this.path}/epoch`, encodeJson(marker));
    while (this.#epoch <= above);
    return this.#epoch;
  }

  async transact(writes: readonly EntryWrite[]): Promise<void> {
    for (const directory of new Set(writes.flatMap(({ name }) => name.split("/").slice(0, -1)))) {
      if (!this.#existing.has(directory)) await this.#session.makePath(`${this.path}/${directory}`);
      this.#existing.add(directory);
    }
    const operations = writes.flatMap(({ name, data }): Write | [] => {
      const [path, exists] = [`${this.path}/${name}`, this.#existing.delete(name)];
      if (data === undefined) return exists ? { do: "remove", path } : [];
      this.#existing.add(name);
      return { do: exists ? "set" : "create", path, data };
    });
    await this.#session.commit(`${this.path}/epoch`, this.#epoch, operations);
  }

  close(): Promise<void> {
    return this.#session.close();
  }

  /** Periodically checks the candidate znode. Otherwise a dead connection would look like an idle connection. */
  #scheduleHeartbeat(): void {
    const { clock, sessionMs } = this.#options;
    this.#cancelHeartbeat = clock.schedule(sessionMs / 2, async () => {
      try {
        if (!(await this.#session.exists(this.#candidate)))
          throw leadershipLostError("remain the leader", "the candidate znode was removed");
        if (!this.#hasEnded) this.#scheduleHeartbeat();
      } catch (error) {
        this.#end(asNetError(error));
      }
    });
  }

  #end(reason: NetError): void {
    this.#hasEnded = true;
    this.#cancelHeartbeat();
    this.#ending.resolve(reason);
  }
}

/** Sorts by ZooKeeper's ten-digit sequence suffix. */
function bySequence(a: string, b: string): number {
  return Number(a.slice(-10)) - Number(b.slice(-10));
}
