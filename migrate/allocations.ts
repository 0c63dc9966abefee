import type { Config } from "../host/config.ts";
import { systemClock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { ZooKeeperSession } from "../lib/zookeeper-session.ts";
import type { DcosAllocations } from "../overlay/leader/dcos-state.ts";
import { createFileStore } from "../overlay/leader/file-store.ts";
import { buildRegistry, type Change, type NodeRecord } from "../overlay/leader/registry.ts";
import type { LeaderStore, Term } from "../overlay/leader/store.ts";
import { createZooKeeperStore } from "../overlay/leader/zookeeper-store.ts";
import { parseZooKeeperUrl } from "../overlay/leader/zookeeper-url.ts";

/** ZooKeeper removes an election candidate after this session timeout. */
const SESSION_MS = 6000;
/**
 * How long to wait for another leader to disappear. The ZooKeeper session of a killed migration expires within this
 * time, so any leader that remains is a running master.
 */
const LEADER_WAIT_MS = 2 * SESSION_MS;
const LIMIT_MS = 30_000;

type StoreConfig = Pick<Config, "overlay_store" | "state_dir">;

/**
 * Imports DC/OS allocations into the overlay store before a leader is elected. Nodes that are already in the store keep
 * their records. Returns the number of nodes added. Throws `conflict` if the stored data is incompatible, or `busy` if
 * nodes are missing but a leader already controls the store.
 */
export async function importAllocations(
  config: StoreConfig,
  files: Files,
  allocations: DcosAllocations,
): Promise<number> {
  const { network, records } = allocations;
  if (await isStored(config, records)) return 0;
  const term = await acquireLeadership(openLeaderStore(config, files));
  try {
    const known = new Set(term.stored.records.map(({ id }) => id));
    const missing = records.filter(({ id }) => !known.has(id));
    buildRegistry(term.stored.network ?? network, [...term.stored.records, ...missing]);
    const changes: Change[] = missing.map((record) => ({ do: "put", record }));
    if (term.stored.network === undefined) changes.unshift({ do: "network", network });
    if (changes.length > 0) await term.commit(changes);
    return missing.length;
  } finally {
    await term.resign();
  }
}

/** Returns true if a migrated master is running and has this node's allocation. Throws if ZooKeeper is unavailable. */
export async function isMasterReadyFor({ overlay_store: store }: StoreConfig, id: string): Promise<boolean> {
  if (store === "file") return true;
  return await withSession(store, async (session, path) => {
    if (!(await session.exists(`${path}/nodes/${id}`))) return false;
    return (await session.children(`${path}/election`)).length > 0;
  });
}

/** Returns true if another master has already imported all records. This check does not join the leader election. */
async function isStored({ overlay_store: store }: StoreConfig, records: readonly NodeRecord[]): Promise<boolean> {
  if (store === "file") return false;
  return await withSession(store, async (session, path) => {
    if (!(await session.exists(`${path}/nodes`))) return false;
    const stored = new Set(await session.children(`${path}/nodes`));
    return records.every(({ id }) => stored.has(id));
  });
}

async function withSession<T>(
  store: string,
  query: (session: ZooKeeperSession, path: string) => Promise<T>,
): Promise<T> {
  const url = parseZooKeeperUrl(store);
  const options = { url, clock: systemClock, sessionMs: SESSION_MS };
  const session = await ZooKeeperSession.open(options, AbortSignal.timeout(LIMIT_MS));
  try {
    return await query(session, url.path);
  } finally {
    await session.close();
  }
}

async function acquireLeadership(store: LeaderStore): Promise<Term> {
  const otherLeader = new AbortController();
  const limit = AbortSignal.timeout(LIMIT_MS);
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    return await store.lead(AbortSignal.any([otherLeader.signal, limit]), () => {
      timer ??= setTimeout(() => otherLeader.abort(), LEADER_WAIT_MS);
    });
  } catch (error) {
    if (otherLeader.signal.aborted) throw leaderExistsError(error);
    if (!limit.aborted) throw error;
    throw new NetError("timeout", {
      tried: "open the allocation store",
      said: `no response within ${LIMIT_MS / 1000} s`,
      remedy: "check that ZooKeeper is running and that overlay_store points to it",
      cause: error,
    });
  } finally {
    clearTimeout(timer);
  }
}

function leaderExistsError(cause: unknown): NetError {
  return new NetError("busy", {
    tried: "import nodes that joined DC/OS after the first master was migrated",
    said: "a migrated master is the leader, and only the leader can write allocations",
    remedy:
      "stop dcos-net-agent on the migrated masters (containers are not affected), rerun this command, and " +
      "start the agents again",
    cause,
  });
}

function openLeaderStore({ overlay_store: store, state_dir: dir }: StoreConfig, files: Files): LeaderStore {
  if (store === "file") return createFileStore(files, `${dir}/overlay.store`);
  return createZooKeeperStore({
    url: parseZooKeeperUrl(store),
    clock: systemClock,
    sessionMs: SESSION_MS,
    name: "dcos-net migrate",
  });
}
