import type { Feature } from "../../../agent/feature.ts";

/** Keeps the kernel from forgetting the translation and the direction of open connections. */
export const trackingFeature: Feature = {
  name: "connection_tracking",
  needs: ["nftables"],
  start: async (context) => new (await import("./start.ts")).TrackingKeeper(context),
};
