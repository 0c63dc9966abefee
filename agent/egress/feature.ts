import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import { removeTable } from "../../kernel/nft/protected-table.ts";
import { hasTable } from "../../kernel/nft/table-reader.ts";
import { EGRESS_TABLE } from "../../overlay/egress.ts";
import type { Feature } from "../feature.ts";

/** Lets containers reach the external addresses that lie in an overlay's range. */
export const egressFeature: Feature = {
  name: "egress",
  since: "0.4.0",
  isEnabled: (config) => !isDcosMode(config),
  start: async (context) => new (await import("./reconciler.ts")).EgressReconciler(context),
  async resources({ config, kernel }) {
    // In the DC/OS mode, even a query must not make the kernel load nf_tables.
    if (isDcosMode(config) || !hasTable(kernel, EGRESS_TABLE)) return [];
    return [
      { since: "0.4.0", what: `table inet ${EGRESS_TABLE}`, remove: () => removeTable(kernel.nftables, EGRESS_TABLE) },
    ];
  },
  async rollback({ config, kernel, release }) {
    if (isDcosMode(config) || !hasTable(kernel, EGRESS_TABLE)) return [];
    const clients = release === "0.3.0" ? "this host and its containers" : "containers";
    return [{ loss: `external addresses inside an overlay's range: ${clients} can no longer reach them` }];
  },
};
