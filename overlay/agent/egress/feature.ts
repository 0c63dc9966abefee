import { hasTable, listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Feature } from "../../../agent/feature.ts";
import { EGRESS_TABLE } from "../../egress.ts";

/** Lets containers reach the external addresses that lie in an overlay's range. */
export const egressFeature: Feature = {
  name: "egress",
  since: "0.4.0",
  needs: ["nftables"],
  start: async (context) => new (await import("./reconciler.ts")).EgressReconciler(context),
  tables: [EGRESS_TABLE],
  resources: async (host) => listTable(host, EGRESS_TABLE, { since: "0.4.0" }),
  async rollback({ config, kernel, release }) {
    if (!hasTable({ config, kernel }, EGRESS_TABLE)) return [];
    const clients = release === "0.3.0" ? "this host and its containers" : "containers";
    return [{ loss: `external addresses inside an overlay's range: ${clients} can no longer reach them` }];
  },
};
