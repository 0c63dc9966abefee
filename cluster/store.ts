import type { Snapshot } from "../facts/view.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { every } from "../lib/every.ts";
import type { Files } from "../lib/files.ts";
import type { Log } from "../lib/log.ts";
import { restoreAllocations } from "../overlay/leader/backup.ts";
import { fileStore, storedEpoch } from "../overlay/leader/file-store.ts";
import type { LeaderStore, Term } from "../overlay/leader/store.ts";
import { zooKeeperStore } from "../overlay/leader/zookeeper-store.ts";
import { parseZooKeeperUrl } from "../overlay/leader/zookeeper-url.ts";
import { claimedEpoch } from "./facts-cluster.ts";
import { rememberedAllocations } from "./remembered.ts";

/** Silence after which ZooKeeper lets another master lead. */
const SESSION_MS = 6000;

export interface PlainStoreOptions {
  /** `file`, or a ZooKeeper URL. */
  readonly store: string;
  /** The file. */
  readonly path: string;
  readonly self: string;
  readonly files: Files;
  readonly clock: Clock;
}

export interface StoreOptions extends PlainStoreOptions {
  readonly view: () => Snapshot;
  readonly log: Log;
}

/** Time between two looks at whether a first term really is the first, milliseconds. */
const FIRST_POLL_MS = 1000;

/** The store that the setting `overlay_store` names, for a master that knows its cluster. A store in which nothing is
 *  stored isn't used where assignments are in force: it would give away again what nodes use. Throws a NetError
 *  `invalid` for a setting that names none. */
export function openStore(options: StoreOptions): LeaderStore {
  const { view, self, files, path, clock, log } = options;
  const store = plainStore(options);
  const isFile = options.store === "file";
  const inForce = () => claimedEpoch(view());
  const isFirst = () =>
    view()
      .assignments.values()
      .every(({ owner }) => owner === self);

  /** A master that got no answer took itself for the first of its cluster. When others turn up that have assignments,
   *  what it has stored is worth nothing, and it begins again with theirs. */
  function watchFirst(term: Term): void {
    const cancel = every(clock, FIRST_POLL_MS, async () => {
      if (isFirst()) return;
      cancel();
      await term.resign();
      files.rename(path, `${path}.unused`);
      log.warn("this master isn't the first of its cluster: it begins again with what the others remember");
    });
    void term.lost.then(cancel);
  }

  return {
    async lead(signal, onWaiting) {
      if (isFile) refuseSecondFile(options);
      const term = await store.lead(signal, onWaiting, inForce);
      if (term.stored.network !== undefined) return term;
      if (view().assignments.size === 0) {
        if (isFile) watchFirst(term);
        return term;
      }
      await term.resign();
      const remembered = rememberedAllocations(view());
      if (!isFile || remembered === undefined) throw emptyStore(view());
      // This host has lost its disk: its own former self was the only one that could write anything down.
      await restoreAllocations(store, remembered, signal);
      log.warn("allocations learned from the other nodes", { nodes: remembered.records.length });
      return store.lead(signal, onWaiting, inForce);
    },
  };
}

/** The store without a look at the cluster. */
export function plainStore({ store, path, self, files, clock }: PlainStoreOptions): LeaderStore {
  if (store === "file") return fileStore(files, path);
  if (!store.startsWith("zk://")) {
    const remedy = "give file, or for example zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net";
    throw new NetError("invalid", { tried: "use overlay_store", said: "it is neither file nor a zk:// URL", remedy });
  }
  return zooKeeperStore({ url: parseZooKeeperUrl(store), clock, sessionMs: SESSION_MS, name: self });
}

/** Where the file is. */
export function storePath(stateDir: string): string {
  return `${stateDir}/overlay.store`;
}

function emptyStore({ assignments }: Snapshot): NetError {
  return new NetError("conflict", {
    tried: "lead the overlay",
    said: `the store is empty, but ${assignments.size} nodes have assignments from an earlier one`,
    remedy:
      "set overlay_store to the one that was used; if that is lost, stop the agent, and run " +
      "`dcos-net overlay backup FILE` and `dcos-net overlay restore FILE`",
  });
}

/** Two masters with a file each would hand out the same addresses. Others don't count that are gone and whose word this
 *  file supersedes, nor the former self of a host that was installed again: it had this node's address. */
function refuseSecondFile({ self, files, path, view }: StoreOptions): void {
  const { nodes } = view();
  const own = nodes.get(self)?.fact.body.addresses[0];
  const epoch = storedEpoch(files, path);
  const others = [...nodes].filter(([id, { fact, liveness }]) => {
    const { role, addresses, speaks } = fact.body;
    if (id === self || role !== "master") return false;
    return liveness === "alive" || ((speaks.overlayEpoch ?? 0) >= Math.max(1, epoch) && addresses[0] !== own);
  });
  if (others.length === 0) return;
  const alive = others.filter(([, { liveness }]) => liveness === "alive");
  throw new NetError("conflict", {
    tried: "lead the overlay with allocations in a file",
    said: `there are other masters: ${others
      .map(([id]) => id)
      .slice(0, 10)
      .join(", ")}`,
    remedy:
      alive.length > 0
        ? "set overlay_store on all masters to one ZooKeeper (zk://...), or make one node the only master"
        : "start them again; if they are gone for good, stop this agent, and run `dcos-net overlay backup FILE` and " +
          "`dcos-net overlay restore FILE` here",
  });
}
