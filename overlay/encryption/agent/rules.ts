import type { DiagnosisRule, RuleMatch } from "../../../agent/health/rule.ts";
import type { EncryptionStatus, NodeEncryptionStatus, PeerEncryption, PeerReason, SettledPeers } from "../status.ts";

export interface EncryptionObservations {
  /** Absent while encryption is off. Omits the peers whose state may only be the result of a change in progress. */
  readonly encryption?: (Pick<EncryptionStatus, "mode" | "problem" | "notice"> & SettledPeers) | undefined;
}

/** A missing route or probe response is a consequence of the peer's encryption state. */
const CONSEQUENCES = ["tunnel-silent", "tunnel-lossy", "tunnel-narrow", "detour"];
/** Other rules report a peer that is down or removed, and a problem of this node. */
const OTHER_REASONS: readonly PeerReason[] = ["no-key", "peer-problem", "one-way", "switching"];

export const ENCRYPTION_RULES: readonly DiagnosisRule<EncryptionObservations>[] = [
  {
    kind: "encryption-unavailable",
    severity: "degraded",
    suppresses: CONSEQUENCES,
    *find({ encryption }) {
      if (encryption?.problem === undefined) return;
      const { cause, remedy } = encryption.problem;
      const found = { object: "tunnel encryption", cause: `this node cannot encrypt: ${cause}`, remedy };
      // VXLAN still carries the traffic under `preferred`, so the scope keeps the findings about peers visible.
      if (encryption.mode !== "required") yield { ...found, scope: found.object };
      else yield { ...found, severity: "failing", impact: "local containers cannot reach other nodes" };
    },
  },
  {
    kind: "encryption-blocked",
    severity: "degraded",
    suppresses: CONSEQUENCES,
    *find(observations) {
      for (const [node, tunnel] of listPeers(observations, ["no-response"])) {
        const impact = `local containers cannot reach containers on ${node.name}`;
        yield { ...describePeer(node, tunnel), ...(tunnel.state === "cut-off" && { severity: "failing", impact }) };
      }
    },
  },
  {
    kind: "encryption-slow",
    severity: "notice",
    *find({ encryption }) {
      if (encryption?.notice !== undefined) yield { object: "tunnel encryption", ...encryption.notice };
    },
  },
  peerRule("nat-separated", ["separated"], ["cut-off"]),
  peerRule("encryption-unsupported", ["dcos-mode"], ["plaintext"]),
  peerRule("encryption-key-refused", ["key-refused"], ["plaintext", "cut-off"]),
  peerRule("peer-plaintext", OTHER_REASONS, ["plaintext"]),
  peerRule("peer-cut-off", ["dcos-mode", ...OTHER_REASONS], ["cut-off"]),
];

/** The fault is on the peer, so this node stays healthy, as it does if the peer is down. */
function peerRule(
  kind: string,
  reasons: readonly PeerReason[],
  states: readonly PeerEncryption["state"][],
): DiagnosisRule<EncryptionObservations> {
  return {
    kind,
    severity: "degraded",
    ...(states.includes("cut-off") && { suppresses: CONSEQUENCES }),
    *find(observations) {
      for (const [node, tunnel] of listPeers(observations, reasons)) {
        if (states.includes(tunnel.state)) yield { ...describePeer(node, tunnel), owner: node.id };
      }
    },
  };
}

function* listPeers({ encryption }: EncryptionObservations, reasons: readonly PeerReason[]) {
  for (const node of encryption?.nodes ?? []) {
    const { tunnel } = node;
    if (tunnel?.reason !== undefined && reasons.includes(tunnel.reason)) yield [node, tunnel] as const;
  }
}

function describePeer({ id, name }: NodeEncryptionStatus, { state, cause, remedy = "" }: PeerEncryption): RuleMatch {
  const effect = state === "cut-off" ? "the node is cut off" : "traffic is not encrypted";
  return { object: `tunnel to ${name}`, cause: `${effect}: ${cause}`, remedy, scope: id };
}
