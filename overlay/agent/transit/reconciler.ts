import { DirectoryChanges } from "../../../agent/directory-changes.ts";
import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { TransitFilter, UNRECORDED } from "../../../firewall/forwarding/transit-filter.ts";
import type { HostService } from "../../../firewall/host/opening.ts";
import { mayHaveEnabledForwarding } from "../../../history/previous-release/forwarding.ts";
import { currentLinks } from "../../../kernel/listings.ts";
import { FAMILIES, type Family } from "../../../lib/address.ts";
import { sameItems } from "../../../lib/collections/memo.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { tryOr } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { Deferred } from "../../../lib/scheduling/deferred.ts";
import { WATCHFUL_REST_MS } from "../../../lib/scheduling/rest.ts";
import { followBridgeBackends } from "../host-firewall/services.ts";
import { DROPPED_TRANSIT, type DroppedTransit } from "./rules.ts";

const DRIFT_CHECK_INTERVAL_MS = 2000;
/** Waiting for the lock blocks the event loop. A plugin holds it for some milliseconds, and only for a new network. */
const LOCK_WAIT_MS = 1000;
/** Combines the updates of containers that start together. */
const BACKEND_CHECK_MS = 100;
const OPERATION = "keep this host from routing for other machines";

interface Dependencies
  extends Pick<FeatureContext, "config" | "kernel" | "files" | "log" | "clock" | "retries" | "own"> {
  readonly source: ClusterSource;
}

/** Keeps the transit filters of both address families in sync with the host's links, sysctl files and backends. */
export class TransitReconciler implements RunningFeature {
  readonly state: SlotValues = DROPPED_TRANSIT.provide(() => this.#dropped);
  readonly #dependencies: Dependencies;
  readonly #filters: Readonly<Record<Family, TransitFilter>>;
  readonly #sysctlFiles: DirectoryChanges;
  /** The inputs of the last successful pass. */
  #synced: readonly unknown[] = [];
  #backends: readonly HostService[];
  #filtered: readonly Family[] = [];
  #dropped: readonly DroppedTransit[] = [];

  constructor(dependencies: Dependencies) {
    const { config, kernel, files, log, clock, source, own } = dependencies;
    this.#dependencies = dependencies;
    const listBackends = followBridgeBackends(source);
    this.#backends = listBackends();
    const backendCheck = new Deferred(() => this.#admit(listBackends()));
    own(
      source.facts.view.subscribe(() => backendCheck.request(clock, BACKEND_CHECK_MS)),
      () => backendCheck.cancel(),
    );
    const note = (change: string): void => log.info("forwarding changed", { change });
    const { isRouter } = profileOf(config);
    const open = (family: Family) =>
      new TransitFilter({
        kernel,
        files,
        family,
        lockWaitMs: LOCK_WAIT_MS,
        note,
        isRouter,
        listBackends: () => this.#backends,
        listLinks: () => currentLinks(kernel),
      });
    this.#filters = { 4: open(4), 6: open(6) };
    this.#sysctlFiles = new DirectoryChanges(dependencies, "/etc/sysctl.d");
    // This pass must precede the overlay's first, because it infers from the routing rules who enabled forwarding.
    this.#reconcile();
    startTimer(clock, "table", [DRIFT_CHECK_INTERVAL_MS, WATCHFUL_REST_MS], () => this.#reconcile());
  }

  /** Throws, and leaves forwarding disabled, if the filter cannot be installed. */
  enableForwarding(family: Family): void {
    this.#filters[family].enable();
  }

  /** Opens these backends on Docker's default bridge to the containers of dcos-net. */
  #admit(backends: readonly HostService[]): void {
    if (Bun.deepEquals(backends, this.#backends)) return;
    this.#backends = backends;
    this.#reconcile();
  }

  overlayApplied(): void {
    this.#reconcile();
  }

  stop(): void {
    this.#sysctlFiles.close();
  }

  #reconcile(): void {
    const { kernel, retries } = this.#dependencies;
    retries.track(OPERATION, () => {
      const inputs = [kernel.revision(), this.#readGeneration(), this.#sysctlFiles.revision(), this.#backends];
      if (!sameItems(inputs, this.#synced)) {
        this.#filtered = FAMILIES.filter((family) =>
          this.#filters[family].reconcile(() => (mayHaveEnabledForwarding(kernel, family) ? UNRECORDED : "foreign")),
        );
        this.#synced = inputs;
      }
      this.#dropped = this.#filtered.flatMap((family) => {
        const paths = this.#filters[family].listDropped().map(([from, to]) => `from ${from} to ${to}`);
        return paths.length === 0 ? [] : { family, paths: paths.sort() };
      });
    });
  }

  /** A router needs no nftables. */
  #readGeneration(): number | undefined {
    return tryOr(() => this.#dependencies.kernel.nftables.generation(), undefined);
  }
}
