import { RESTORE_CHECKS } from "../../../agent/definition/state.ts";
import { NODE_FIELDS } from "../../../agent/http/nodes.ts";
import { ENCRYPTION_STATE } from "../api/encryption.ts";
import { indexTunnels, type PeerEncryption, requireReadyForRequired } from "../status.ts";

declare module "../../../agent/http/nodes.ts" {
  interface NodeEntry {
    /** The state of this node's tunnel to the node. Omitted for the local node and while encryption is off. */
    readonly encryption?: PeerEncryption;
  }
}

export const ENCRYPTION_EXTENSIONS = [
  NODE_FIELDS.add((state) => {
    const tunnels = indexTunnels(ENCRYPTION_STATE.read(state)?.status());
    return (id) => {
      const encryption = tunnels.get(id);
      return encryption && { encryption };
    };
  }),
  RESTORE_CHECKS.add(async (state, records) => {
    const { setsRequiredEncryption } = await import("../../../cluster/backup/encryption.ts");
    const encryption = setsRequiredEncryption(records) ? await ENCRYPTION_STATE.read(state)?.describe() : undefined;
    if (encryption !== undefined && encryption.mode !== "required")
      requireReadyForRequired(encryption, "restore a backup that requires encryption");
  }),
];
