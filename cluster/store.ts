import type { Snapshot } from "../facts/view.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { every } from "../lib/every.ts";
import type { Files } from "../lib/files.ts";
import type { Log } from "../lib/log.ts";
import { restoreAllocations } from "../overlay/leader/backup.ts";
import { createFileStore, readStoredEpoch } from "../overlay/leader/file-store.ts";
import type { LeaderStore, Term } from "../overlay/leader/store.ts";
import { createZooKeeperStore } from "../overlay/leader/zookeeper-store.ts";
import { parseZooKeeperUrl } from "../overlay/leader/zookeeper-url.ts";
import { claimedEpoch } from "./facts-cluster.ts";
import { allocationsFromView } from "./remembered.ts";

/** ZooKeeper session timeout, after which another master can become the leader. */
const SESSION_MS = 6000;

export interface UncheckedStoreOptions {
  /** `file`, or a ZooKeeper URL. */
  readonly store: string;
  /** Path of the file store. */
  readonly path: string;
  readonly self: string;
  readonly files: Files;
  readonly clock: Clock;
}

export interface StoreOptions extends UncheckedStoreOptions {
  readonly view: () => Snapshot;
  readonly log: Log;
}

/** Interval at which a master that started a new cluster checks for an existing cluster. */
const EXISTING_CLUSTER_POLL_MS = 1000;

/**
 * Opens the store selected by `overlay_store`, with safety checks against the view. A master never leads from an empty
 * store while assignments exist, because it would reallocate subnets that are in use. Throws a NetError `invalid` for
 * an invalid setting.
 */
export function openStore(options: StoreOptions): LeaderStore {
  const { view, self, files, path, clock, log } = options;
  const store = openUncheckedStore(options);
  const isFile = options.store === "file";
  const currentEpoch = () => claimedEpoch(view());
  const ownsAllAssignments = () =>
    view()
      .assignments.values()
      .every(({ owner }) => owner === self);

  /**
   * A master that finds no peers assumes that the cluster is new. If another leader's assignments appear later, it sets
   * its store aside and starts over from those assignments.
   */
  function watchForExistingCluster(term: Term): void {
    const cancel = every(clock, EXISTING_CLUSTER_POLL_MS, async () => {
      if (ownsAllAssignments()) return;
      cancel();
      await term.resign();
      files.rename(path, `${path}.unused`);
      log.warn("this master isn't the first of its cluster: it begins again with what the others remember");
    });
    void term.lost.then(cancel);
  }

  return {
    async lead(signal, onWaiting) {
      if (isFile) assertOnlyMaster(options);
      const term = await store.lead(signal, onWaiting, currentEpoch);
      if (term.stored.network !== undefined) return term;
      if (view().assignments.size === 0) {
        if (isFile) watchForExistingCluster(term);
        return term;
      }
      await term.resign();
      const recovered = allocationsFromView(view());
      if (!isFile || recovered === undefined) throw emptyStoreError(view());
      // This host lost its disk. It was the store's only writer, so restoring from the view is safe.
      await restoreAllocations(store, recovered, signal);
      log.warn("allocations learned from the other nodes", { nodes: recovered.records.length });
      return store.lead(signal, onWaiting, currentEpoch);
    },
  };
}

/** Opens the store without checking it against the view. */
export function openUncheckedStore({ store, path, self, files, clock }: UncheckedStoreOptions): LeaderStore {
  if (store === "file") return createFileStore(files, path);
  if (!store.startsWith("zk://")) {
    const remedy = "use file, or a URL such as zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net";
    throw new NetError("invalid", { tried: "use overlay_store", said: "expected file or a zk:// URL", remedy });
  }
  return createZooKeeperStore({ url: parseZooKeeperUrl(store), clock, sessionMs: SESSION_MS, name: self });
}

export function storePath(stateDir: string): string {
  return `${stateDir}/overlay.store`;
}

function emptyStoreError({ assignments }: Snapshot): NetError {
  return new NetError("conflict", {
    tried: "become the overlay leader",
    said: `the store is empty, but ${assignments.size} nodes have assignments from an earlier store`,
    remedy:
      "set overlay_store to the previous store; if that store is lost, stop the agent and run " +
      "`dcos-net overlay backup FILE` and `dcos-net overlay restore FILE`",
  });
}

/**
 * Throws if another master exists, because two file stores would allocate the same addresses. An unreachable master is
 * ignored in two cases: this store has a later epoch, or that master had this node's address (a reinstalled host).
 */
function assertOnlyMaster({ self, files, path, view }: StoreOptions): void {
  const { nodes } = view();
  const ownAddress = nodes.get(self)?.fact.body.addresses[0];
  const epoch = readStoredEpoch(files, path);
  const others = [...nodes].filter(([id, { fact, liveness }]) => {
    const { role, addresses, speaks } = fact.body;
    if (id === self || role !== "master") return false;
    return liveness === "alive" || ((speaks.overlayEpoch ?? 0) >= Math.max(1, epoch) && addresses[0] !== ownAddress);
  });
  if (others.length === 0) return;
  const alive = others.filter(([, { liveness }]) => liveness === "alive");
  throw new NetError("conflict", {
    tried: "become the overlay leader using a file store",
    said: `the cluster has other masters: ${others
      .map(([id]) => id)
      .slice(0, 10)
      .join(", ")}`,
    remedy:
      alive.length > 0
        ? "set overlay_store on all masters to the same ZooKeeper URL (zk://...), or make one node the only master"
        : "restart those masters; if they are lost, stop this agent and run `dcos-net overlay backup FILE` and " +
          "`dcos-net overlay restore FILE` on this node",
  });
}
