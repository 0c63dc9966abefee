import type { ClusterSource } from "../../cluster/source.ts";
import type { ViewReadiness } from "../../l4lb/view-readiness.ts";
import type { Cancel } from "../../lib/clock.ts";
import { every } from "../../lib/every.ts";
import { type OverlayPrefix, WorkloadIndex } from "../../policy/workloads.ts";
import type { FeatureContext } from "../feature.ts";
import { createViewReadiness } from "../view-readiness.ts";

export interface WorkloadLease {
  readonly index: WorkloadIndex;
  /** Idempotent. */
  release(): void;
}

/** Interval between checks whether the view is complete. The checks end once it is. */
const READINESS_POLL_MS = 100;

/** Shares one workload index, which exists only while a policy or a command needs it. */
export class SharedWorkloads {
  readonly #context: Pick<FeatureContext, "config" | "files" | "clock">;
  readonly #source: ClusterSource;
  readonly #readiness: ViewReadiness;
  readonly #leases = new Set<WorkloadLease>();
  #index: WorkloadIndex | undefined;
  #cancelPoll: Cancel | undefined;

  constructor(context: Pick<FeatureContext, "config" | "files" | "clock">, source: ClusterSource) {
    this.#context = context;
    this.#source = source;
    this.#readiness = createViewReadiness({ config: context.config, files: context.files, source });
    source.watch(() => this.#index?.setOverlays(this.#listOverlays()));
  }

  acquire(): WorkloadLease {
    const lease: WorkloadLease = {
      index: this.#index ?? this.#build(),
      release: () => {
        if (!this.#leases.delete(lease) || this.#leases.size > 0) return;
        this.#cancelPoll?.();
        this.#index?.stop();
        this.#index = undefined;
      },
    };
    this.#leases.add(lease);
    return lease;
  }

  /** Runs `read` once the index has loaded the current view. */
  async use<T>(read: (index: WorkloadIndex) => T | Promise<T>): Promise<T> {
    const { index, release } = this.acquire();
    try {
      await index.loaded;
      return await read(index);
    } finally {
      release();
    }
  }

  #build(): WorkloadIndex {
    const { clock } = this.#context;
    const source = this.#source;
    const overlays = this.#listOverlays();
    const index = new WorkloadIndex({ self: source.self.id, view: source.facts.view, clock, overlays });
    this.#index = index;
    const checkReadiness = (): void => {
      if (!source.hasReadTasks || !this.#readiness.isComplete()) return;
      this.#cancelPoll?.();
      index.setOverlays(this.#listOverlays());
      index.markViewComplete();
    };
    this.#cancelPoll = every(clock, READINESS_POLL_MS, checkReadiness);
    checkReadiness();
    return index;
  }

  #listOverlays(): OverlayPrefix[] {
    return (this.#source.current()?.cluster.overlays ?? []).flatMap(({ name, v4, v6 }) =>
      [v4, v6].flatMap((range) => (range === undefined ? [] : { name, prefix: range.subnet })),
    );
  }
}
