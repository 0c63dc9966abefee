import type { Feature } from "../../agent/feature.ts";

/** Releases the CNI attachments that ended without DEL and the previous boot's leases, and restores lost leases. */
export const reclaimFeature: Feature = {
  name: "reclaim",
  isOptional: true,
  async start(context) {
    (await import("./start.ts")).startReclaiming({ ...context, dataDir: context.config.data_dir });
    return {};
  },
};
