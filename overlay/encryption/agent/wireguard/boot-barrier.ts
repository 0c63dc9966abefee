import { clusterFeature } from "../../../../agent/cluster/feature.ts";
import type { Feature, RunningFeature } from "../../../../agent/feature.ts";
import { encryptionFeature } from "../feature.ts";

interface RunningBootBarrier extends RunningFeature {
  /** True from the moment that plaintext is blocked until the overlay's first pass takes over. */
  isRaised(): boolean;
}

/**
 * Blocks plaintext at the start of an agent that requires encryption. The overlay's first pass has to wait for most
 * other features, which takes seconds on a busy host. The overlay and the tunnel own the resources afterward.
 */
export const bootBarrierFeature: Feature<RunningBootBarrier> = {
  name: "boot-barrier",
  needs: [clusterFeature, encryptionFeature],
  async start(context) {
    const { source } = context.get(clusterFeature);
    const control = context.get(encryptionFeature);
    let phase: "waiting" | "raised" | "over" = "waiting";
    const raise = (): void => {
      const cluster = source.current()?.cluster;
      if (phase !== "waiting" || cluster === undefined || control.input()?.mode !== "required") return;
      const { blockPlaintext } = require("./block-plaintext.ts") as typeof import("./block-plaintext.ts");
      phase = blockPlaintext(context, cluster, source.self.id) ? "raised" : "over";
    };
    raise();
    return {
      isRaised: () => phase === "raised",
      stateChanged: raise,
      overlayApplied() {
        phase = "over";
      },
    };
  },
};
