import type { NodeEncryptionStatus, PeerReason, SettledPeers } from "../status.ts";

/** A join, a restart or a change of the mode leaves a peer unencrypted for a few seconds, which is not a finding. */
const SETTLE_MS = 10_000;

interface Period {
  /** Monotonic time. */
  readonly since: number;
  readonly reason: PeerReason;
  readonly followsOutage: boolean;
}

/** Tracks how long each peer has not been encrypted. */
export class Settling {
  #periods = new Map<string, Period>();

  observe(all: readonly NodeEncryptionStatus[], now: number): SettledPeers {
    const periods = new Map<string, Period>();
    const nodes: NodeEncryptionStatus[] = [];
    const undecided: string[] = [];
    for (const node of all) {
      const reason = node.tunnel?.reason;
      if (reason === undefined) continue;
      const period = extend(this.#periods.get(node.id), reason, now);
      periods.set(node.id, period);
      if (now - period.since >= SETTLE_MS) nodes.push(node);
      else if (period.followsOutage || reason === "separated") undecided.push(node.id);
    }
    this.#periods = periods;
    return { nodes, undecided };
  }
}

/** After an outage, gossip recovers before WireGuard has repeated its handshake, so the period starts again. */
function extend(previous: Period | undefined, reason: PeerReason, now: number): Period {
  if (previous === undefined) return { since: now, reason, followsOutage: false };
  const hasReturned = previous.reason === "down" && reason !== "down";
  return hasReturned ? { since: now, reason, followsOutage: true } : { ...previous, reason };
}
