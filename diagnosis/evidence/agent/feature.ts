import { removeUnused } from "../../../agent/cleanup/resource.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { post } from "../../../agent/http/route-builders.ts";
import { messageOf } from "../../../lib/error.ts";
import { CAPTURE_STATE } from "../../agent/state.ts";
import { RunningEvidence } from "./start.ts";
import { listTraceTables } from "./tables.ts";

/** Captures the kernel's verdicts on single flows, for `trace` and the canary. Does nothing between captures. */
export const evidenceFeature: Feature<RunningEvidence> = {
  name: "evidence",
  needs: [clusterFeature],
  async start(context) {
    const { log } = context;
    await removeUnused(listTraceTables(context), log).catch((error: unknown) =>
      log.warn("a capture's table could not be removed", { error: messageOf(error) }),
    );
    return new RunningEvidence(context, context.get(clusterFeature).source);
  },
  resources: async (host) => listTraceTables(host),
  routes: (state) => [
    post("/v1/captures", async (body) => (await CAPTURE_STATE.get(state)()).start(body)),
    post("/v1/captures/result", async (body) => (await CAPTURE_STATE.get(state)()).finish(body)),
  ],
};
