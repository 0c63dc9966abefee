import type { EncryptionObservations } from "../../../../overlay/encryption/agent/rules.ts";
import { findVersionNotice } from "../../../../overlay/encryption/agent/wireguard/version.ts";
import type { PeerEncryption } from "../../../../overlay/encryption/status.ts";

const CHECK = "run `dcos-net status` on n2";
const NO_PROGRAM = {
  cause: "the kernel has no WireGuard module, and wireguard-go is not installed",
  remedy: "install the wireguard-go package, or use a kernel with WireGuard (Linux 5.6 or later)",
};
const OLD_PROGRAM = findVersionNotice("0.0.20220316", {});
const BLOCKED = {
  reason: "no-response",
  cause: "n2 does not respond through WireGuard",
  remedy: "allow UDP port 64001 between the nodes, and allow pings on the device dcos-wg",
} as const;
const DCOS = {
  reason: "dcos-mode",
  cause: "n2 uses the tunnel of DC/OS",
  remedy: "convert the host to a full node, or remove it from the cluster",
} as const;

function withPeer(tunnel: PeerEncryption): EncryptionObservations {
  const mode = tunnel.state === "cut-off" ? "required" : "preferred";
  return { encryption: { mode, nodes: [{ id: "n2-84c6", name: "n2", alive: true, tunnel }] } };
}

/** Observations that trigger each finding about tunnel encryption. */
export const ENCRYPTION_EXAMPLES: Readonly<Record<string, readonly EncryptionObservations[]>> = {
  "encryption-unavailable": (["preferred", "required"] as const).map((mode) => ({
    encryption: { mode, nodes: [], problem: NO_PROGRAM },
  })),
  "encryption-blocked": [withPeer({ state: "plaintext", ...BLOCKED }), withPeer({ state: "cut-off", ...BLOCKED })],
  "encryption-slow": [{ encryption: { mode: "required", nodes: [], ...(OLD_PROGRAM && { notice: OLD_PROGRAM }) } }],
  "nat-separated": [
    withPeer({
      state: "cut-off",
      reason: "separated",
      cause: "n2 and this node are behind different NATs, and neither accepts connections",
      remedy:
        "if their containers must reach each other, forward the gossip port (TCP and UDP) and UDP port 64001 to one of the two nodes, set its public_address, and restart its agent",
    }),
  ],
  "encryption-unsupported": [withPeer({ state: "plaintext", ...DCOS })],
  "encryption-key-refused": [
    withPeer({
      state: "plaintext",
      reason: "key-refused",
      cause: "n2 has a tunnel key that its pinned identity did not sign, so the key is refused",
      remedy: CHECK,
    }),
  ],
  "peer-plaintext": [
    withPeer({
      state: "plaintext",
      reason: "peer-problem",
      cause: `n2 cannot encrypt: ${NO_PROGRAM.cause}`,
      remedy: CHECK,
    }),
  ],
  "peer-cut-off": [withPeer({ state: "cut-off", ...DCOS })],
};
