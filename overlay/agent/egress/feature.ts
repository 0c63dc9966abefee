import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Feature } from "../../../agent/feature.ts";
import { EGRESS_TABLE } from "../../egress.ts";

/** Lets containers reach the external addresses that lie in an overlay's range. */
export const egressFeature: Feature = {
  name: "egress",
  needs: ["nftables"],
  start: async (context) => new (await import("./reconciler.ts")).EgressReconciler(context),
  tables: [EGRESS_TABLE],
  resources: async (host) => listTable(host, EGRESS_TABLE),
};
