/** Overlay statistics since process start, for metrics and `dcos-net status`. */
export interface OverlayMetrics {
  /** Reconciliation passes started. */
  passes: number;
  /** Passes with at least one failure. */
  failedPasses: number;
  /** Passes that found nothing to do. */
  quietPasses: number;
  /** Changes made to the kernel: operations, kernel settings and nftables transactions. */
  changes: number;
  /** Changes that corrected drift: the desired state was the same as in the last successful pass. */
  repairs: number;
  /** Changes that the kernel refused. */
  refusals: number;
  /** CNI configuration files written or removed. */
  files: number;
  /** Number of other nodes in the cluster. */
  peers: number;
  /** Overlays that this node takes part in. */
  overlays: number;
  /** Current MTU in bytes. */
  mtu: number;
  /** Conflicting resources left unchanged in the last pass. */
  conflicts: number;
}

export function newOverlayMetrics(): OverlayMetrics {
  return {
    passes: 0,
    failedPasses: 0,
    quietPasses: 0,
    changes: 0,
    repairs: 0,
    refusals: 0,
    files: 0,
    peers: 0,
    overlays: 0,
    mtu: 0,
    conflicts: 0,
  };
}
