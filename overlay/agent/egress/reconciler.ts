import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import type { Route } from "../../../kernel/kernel.ts";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import { lowersTranslatedPorts } from "../../../kernel/packet-path/rules/translated-ports.ts";
import type { Prefix } from "../../../lib/address.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { buildEgressCommands, EGRESS_TABLE } from "../../egress.ts";
import { usesNat } from "../tracking/nat-use.ts";

const DRIFT_CHECK_INTERVAL_MS = 2000;
const OPERATION = "masquerade traffic to external addresses in the overlay ranges";

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "clock" | "retries" | "state">;

/** Keeps the table of overlay/egress.ts in sync. */
export class EgressReconciler implements RunningFeature {
  readonly #dependencies: Dependencies;
  readonly #table: ManagedTable;
  /** Undefined until the overlay's first pass, so that the table of the previous run stays in effect. */
  #overlay: AppliedOverlay | undefined;
  readonly #buildCommands = memoLast(
    (cluster: Cluster, node: string, claimed: readonly Prefix[], routes: readonly Route[], hasFlowCache: boolean) =>
      buildEgressCommands({ cluster, node, claimed, routes }, { hasFlowCache }),
  );

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
    this.#table = new ManagedTable(dependencies.kernel.nftables, EGRESS_TABLE);
    startTimer(dependencies.clock, "table", [DRIFT_CHECK_INTERVAL_MS, REST_MS], () => this.#reconcile());
  }

  overlayApplied(overlay: AppliedOverlay): void {
    this.#overlay = overlay;
    this.#reconcile();
  }

  /** The flow cache starts during a reload, so its port rules cannot wait for the overlay's next pass. */
  reload(): void {
    this.#reconcile();
  }

  #reconcile(): void {
    if (this.#overlay === undefined) return;
    const { config, retries } = this.#dependencies;
    const { cluster, node, claimed, routes } = this.#overlay;
    const commands = this.#buildCommands(cluster, node, claimed, routes, lowersTranslatedPorts(config));
    // NAT rules enable connection tracking, which this table must not be the first to do.
    retries.track(OPERATION, () => this.#table.put(commands.length > 0 && usesNat(this.#dependencies) ? commands : []));
  }
}
