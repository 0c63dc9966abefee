import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { validateBody } from "../../../agent/http/body.ts";
import { getJson, post } from "../../../agent/http/route-builders.ts";
import { ENCRYPTION_STATE, keyRotationRequest, modeRequest } from "../api/encryption.ts";
import { listPeerStates, summarizeEncryption } from "../status.ts";
import { ENCRYPTION_EXTENSIONS } from "./extensions.ts";
import { ENCRYPTION_METRICS } from "./metrics.ts";
import { ENCRYPTION_RULES, type EncryptionObservations } from "./rules.ts";
import { RunningEncryption } from "./start.ts";

const findings: FeatureFindings<EncryptionObservations> = {
  rules: ENCRYPTION_RULES,
  observe: (state) => ({ encryption: ENCRYPTION_STATE.read(state)?.observe() }),
};

declare module "../../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** Absent while tunnel encryption is off. */
    readonly encryption?: { readonly summary: string; readonly mode: string; readonly encryptedPeers: number };
  }
}

/** The control plane of tunnel encryption: the cluster-wide mode, the keys and the state of each peer. */
export const encryptionFeature: Feature<RunningEncryption> = {
  name: "encryption",
  needs: [clusterFeature],
  start: (context) => RunningEncryption.start({ ...context, source: context.get(clusterFeature).source }),
  routes(state) {
    const encryption = () => ENCRYPTION_STATE.get(state);
    return [
      getJson("/v1/encryption", () => encryption().describe()),
      post("/v1/encryption", async (body) =>
        encryption().setMode(validateBody(modeRequest, body, "set the encryption mode", '{"mode": "preferred"}')),
      ),
      post("/v1/encryption/rotate", async (body) =>
        encryption().rotate(validateBody(keyRotationRequest, body, "rotate a tunnel key", '{"node": "ID"}')),
      ),
    ];
  },
  status: {
    read({ state }) {
      const status = ENCRYPTION_STATE.read(state)?.status();
      if (status === undefined) return {};
      const encryptedPeers = listPeerStates(status).filter((each) => each === "encrypted").length;
      return { encryption: { summary: summarizeEncryption(status), mode: status.appliedMode, encryptedPeers } };
    },
    format: ({ encryption }) => (encryption === undefined ? [] : [`encryption      ${encryption.summary}`]),
  },
  metrics: ENCRYPTION_METRICS,
  findings,
  extensions: ENCRYPTION_EXTENSIONS,
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};
