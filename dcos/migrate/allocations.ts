import { readExhibitorMasters } from "../../agent/cluster/exhibitor.ts";
import type { Config } from "../../agent/config/config.ts";
import { adopt } from "../../cluster/allocation/adopt.ts";
import type { DcosAllocations } from "../../cluster/allocation/dcos-state.ts";
import { createFileStore } from "../../cluster/allocation/file-store.ts";
import { buildRegistry, createDraft, type NodeRecord } from "../../cluster/allocation/registry.ts";
import type { LeaderStore, Term } from "../../cluster/allocation/store.ts";
import { createZooKeeperStore } from "../../cluster/allocation/zookeeper-store.ts";
import { parseZooKeeperUrl, withDcosMasters } from "../../cluster/allocation/zookeeper-url.ts";
import type { EnsembleUrl } from "../../lib/clients/ensemble-url.ts";
import { ZooKeeperSession } from "../../lib/clients/zookeeper-session.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { splitWords } from "../../lib/text/words.ts";

/** ZooKeeper removes an election candidate after this session timeout. */
const SESSION_MS = 6000;
/**
 * How long to wait for another leader to disappear. The ZooKeeper session of a killed migration expires within this
 * time, so any leader that remains is a running master.
 */
const LEADER_WAIT_MS = 2 * SESSION_MS;
const LIMIT_MS = 30_000;
/** How long to wait for the leader to import a new host. The leader polls DC/OS every five seconds. */
const IMPORT_WAIT_MS = 15_000;
const POLL_MS = 250;

type StoreConfig = Pick<Config, "overlay_store" | "state_dir" | "dcos_masters" | "dcos_exhibitor" | "dcos_overlay">;

/**
 * Imports DC/OS allocations into the overlay store before the first leader is elected, and returns the number of nodes
 * added. Stored records take precedence, because a leader follows DC/OS and corrects them. If a leader is running, it
 * imports the allocations itself.
 */
export async function importAllocations(
  config: StoreConfig,
  files: Files,
  allocations: DcosAllocations,
): Promise<number> {
  const { network, records } = allocations;
  // Without an overlay, DC/OS has no allocations, and the first leader stores its own configuration.
  if (config.dcos_overlay === "off") return 0;
  const url = await locateStore(config);
  if (url !== undefined && (await isStored(url, records))) return 0;
  const term = await acquireLeadership(openLeaderStore(url, files, config.state_dir));
  if (term === undefined) return 0;
  try {
    const draft = createDraft(buildRegistry(term.stored.network ?? network, term.stored.records));
    if (term.stored.network === undefined) draft.changes.push({ do: "network", network });
    for (const record of records) if (!draft.records.has(record.id)) adopt(draft, record);
    if (draft.changes.length > 0) await term.commit(draft.changes);
    return draft.records.size - term.stored.records.length;
  } finally {
    await term.resign();
  }
}

/**
 * Checks that a migrated master is running and has this node's allocation. Returns the obstacle, if there is one.
 * Throws if ZooKeeper is unavailable.
 */
export async function checkMasters(
  config: StoreConfig,
  id: string,
): Promise<{ readonly what: string; readonly remedy: string } | undefined> {
  const url = await locateStore(config);
  if (url === undefined) return undefined;
  return await withSession(url, async (session) => {
    const election = `${url.path}/election`;
    if (!(await session.exists(election)) || (await session.children(election)).length === 0) {
      const remedy = "migrate a master first, or start the dcos-net agent on a migrated master";
      return { what: "no migrated master is running", remedy };
    }
    if (config.dcos_overlay === "off") return undefined;
    const deadline = systemClock.monotonic() + IMPORT_WAIT_MS;
    while (!(await session.exists(`${url.path}/nodes/${id}`))) {
      if (systemClock.monotonic() >= deadline) {
        return {
          what: "the migrated masters have not imported this host's DC/OS allocation",
          remedy: "run `dcos-net migrate status` on a migrated master",
        };
      }
      await Bun.sleep(POLL_MS);
    }
    return undefined;
  });
}

/** Checks that a master can reach the overlay store. Returns the obstacle, if there is one. */
export async function checkStore(
  config: StoreConfig,
): Promise<{ readonly what: string; readonly remedy: string } | undefined> {
  try {
    const url = await locateStore(config);
    if (url !== undefined) await withSession(url, (session) => session.exists(url.path));
    return undefined;
  } catch (error) {
    const remedy = "make sure that ZooKeeper is running on the masters, and check the setting overlay_store";
    return { what: `the overlay store is unavailable (${messageOf(error)})`, remedy };
  }
}

/** Returns the ZooKeeper URL with the addresses of the current masters, or undefined for a file store. */
async function locateStore(config: StoreConfig): Promise<EnsembleUrl | undefined> {
  const { overlay_store: store, dcos_masters: listed, dcos_exhibitor: exhibitor } = config;
  if (store === "file") return undefined;
  const masters = listed === "" && exhibitor !== "" ? await readExhibitorMasters(exhibitor) : splitWords(listed);
  return withDcosMasters(parseZooKeeperUrl(store), masters);
}

/** Returns true if another master has already imported all records. This check does not join the leader election. */
function isStored(url: EnsembleUrl, records: readonly NodeRecord[]): Promise<boolean> {
  return withSession(url, async (session) => {
    if (!(await session.exists(`${url.path}/nodes`))) return false;
    const stored = new Set(await session.children(`${url.path}/nodes`));
    return records.every(({ id }) => stored.has(id));
  });
}

async function withSession<T>(url: EnsembleUrl, query: (session: ZooKeeperSession) => Promise<T>): Promise<T> {
  const options = { url, clock: systemClock, sessionMs: SESSION_MS };
  const session = await ZooKeeperSession.open(options, AbortSignal.timeout(LIMIT_MS));
  try {
    return await query(session);
  } finally {
    await session.close();
  }
}

/** Returns undefined if a running master is the leader. */
async function acquireLeadership(store: LeaderStore): Promise<Term | undefined> {
  const otherLeader = new AbortController();
  const limit = AbortSignal.timeout(LIMIT_MS);
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    return await store.lead(AbortSignal.any([otherLeader.signal, limit]), () => {
      timer ??= setTimeout(() => otherLeader.abort(), LEADER_WAIT_MS);
    });
  } catch (error) {
    if (otherLeader.signal.aborted) return undefined;
    if (!limit.aborted) throw error;
    throw new NetError("timeout", {
      tried: "open the allocation store",
      reason: `no response within ${LIMIT_MS / 1000} s`,
      remedy: "check that ZooKeeper is running and that overlay_store points to it",
      cause: error,
    });
  } finally {
    clearTimeout(timer);
  }
}

function openLeaderStore(url: EnsembleUrl | undefined, files: Files, stateDir: string): LeaderStore {
  if (url === undefined) return createFileStore(files, `${stateDir}/overlay.store`);
  return createZooKeeperStore({ url, clock: systemClock, sessionMs: SESSION_MS, name: "dcos-net migrate" });
}
