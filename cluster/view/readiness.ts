import type { FactView } from "../../facts/view.ts";
import type { Clock } from "../../lib/clock.ts";

/** The maximum wait for missing tasks that are not arriving. After this time, some backends are better than none. */
export const MAX_WAIT_MS = 30_000;
/** How long the first migrated master waits for another node, which could have claims or tasks outside Mesos. */
export const FIRST_MASTER_WAIT_MS = 3000;
/** How long a node that has saved only its own facts waits for its seeds. It may be the only node that exists. */
export const LONE_NODE_WAIT_MS = 3000;
/** The wait after a load that has not ended with a match. The next comparison with a peer can reveal further nodes. */
export const LOAD_PAUSE_MS = 3000;

/** The facts that the agent's previous run has saved. `own` means that the facts of the expected peers are missing. */
export type SavedView = "none" | "own" | "cluster";

export interface ViewReadinessOptions {
  /** This node's ID. */
  readonly node: string;
  readonly view: Pick<FactView, "snapshot" | "hasLiveMaster">;
  /** Returns true after the initial sync. */
  readonly isSettled: () => boolean;
  /** Returns true while the node receives the cluster's facts for the first time. This state always ends. */
  readonly isLoading: () => boolean;
  readonly savedView: SavedView;
  /** True on a host that was migrated from DC/OS. Only a Mesos master reports the tasks of unmigrated hosts. */
  readonly needsMesosMaster: boolean;
  readonly clock: Pick<Clock, "monotonic">;
}

/**
 * Decides which kernel changes are safe after a start. Without a saved view, the local tasks arrive before the remote
 * ones. A service created in between would send all connections to the local backends, and would override a previous
 * data plane that still has all backends.
 */
export class ViewReadiness {
  readonly #options: ViewReadinessOptions;
  readonly #startedAt: number;
  #isComplete = false;
  #wasLoadingAt = Number.NEGATIVE_INFINITY;

  constructor(options: ViewReadinessOptions) {
    this.#options = options;
    this.#startedAt = options.clock.monotonic();
  }

  /** Returns true once a backend that is missing from the view can be removed. Never reverts to false. */
  isComplete(): boolean {
    const { view, isSettled, isLoading, savedView, needsMesosMaster } = this.#options;
    if (this.#isComplete || isLoading()) return this.#isComplete;
    const needsMaster = needsMesosMaster && savedView === "none" && !this.#hasWaited(MAX_WAIT_MS);
    this.#isComplete = (isSettled() && (!needsMaster || view.hasLiveMaster())) || this.#isFirstMaster;
    if (this.#isComplete) this.#wasLoadingAt = Number.NEGATIVE_INFINITY;
    return this.#isComplete;
  }

  /**
   * Returns true if a new service would have all of its known backends. Can revert to false, because a node that has
   * given up on its peers can still reach them later.
   */
  allowsCreation(): boolean {
    const { savedView, isLoading, clock } = this.#options;
    if (savedView === "cluster") return true;
    const isComplete = this.isComplete();
    if (isLoading()) this.#wasLoadingAt = clock.monotonic();
    if (clock.monotonic() - this.#wasLoadingAt < LOAD_PAUSE_MS) return false;
    const maxWaitMs = savedView === "own" ? LONE_NODE_WAIT_MS : MAX_WAIT_MS;
    return isComplete || this.#hasWaited(maxWaitMs) || this.#hasOwnMasterSnapshot;
  }

  #hasWaited(ms: number): boolean {
    return this.#options.clock.monotonic() - this.#startedAt >= ms;
  }

  /** Its initial sync waits for masters that are not migrated, which would keep the backends of ended tasks in use. */
  get #isFirstMaster(): boolean {
    const { view, savedView, needsMesosMaster } = this.#options;
    if (savedView !== "none" || !needsMesosMaster || !this.#hasWaited(FIRST_MASTER_WAIT_MS)) return false;
    return view.snapshot().nodes.size === 1 && this.#hasOwnMasterSnapshot;
  }

  /** The first migrated master has all tasks long before it stops waiting for peers. */
  get #hasOwnMasterSnapshot(): boolean {
    const { view, node } = this.#options;
    return view.snapshot().nodes.get(node)?.fact.body.authority.masterSince !== undefined;
  }
}
