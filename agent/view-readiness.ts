import type { ClusterSource } from "../cluster/source.ts";
import { ViewReadiness } from "../cluster/view/readiness.ts";
import { systemClock } from "../lib/clock.ts";

/** Tracks whether the agent's view of the cluster is complete. The wait for missing tasks starts with this call. */
export function createViewReadiness(source: ClusterSource): ViewReadiness {
  return new ViewReadiness({
    node: source.self.id,
    view: source.facts.view,
    isSettled: () => source.isSettled,
    isLoading: () => source.isLoading === true,
    savedView: source.savedView ?? "none",
    needsMesosMaster: source.dcos !== undefined,
    clock: systemClock,
  });
}
