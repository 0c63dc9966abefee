import { clusterFeature } from "../cluster/feature.ts";
import type { Feature } from "../feature.ts";
import { StatusWriter } from "./writer.ts";

/** The status file, which lets `dcos-net status` work without the API. */
export const statusFeature: Feature = {
  name: "status",
  needs: [clusterFeature],
  start: async (context) => new StatusWriter({ ...context, source: context.get(clusterFeature).source }),
};
