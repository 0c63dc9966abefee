/** Results of probing the tunnel to one peer. */
export interface PathObservation {
  readonly node: string;
  readonly name: string;
  /** `sent` is the number of recent small probes, and `lost` is the number of those probes that got no reply. */
  readonly sent: number;
  readonly lost: number;
  /** Set if the losses are few enough to be chance on an ordinary internet path. */
  readonly isLossSporadic?: true;
  /** Round-trip time. */
  readonly delayMs?: number;
  /** Duration of the current outage. Omitted while the peer responds. */
  readonly silentMs?: number;
  /** Set if pings are dropped but TCP probes succeed. */
  readonly dropsPings?: true;
  /** Set if the peer answers pings but no TCP probes, so that ping losses may come from a filter for pings only. */
  readonly isUnconfirmed?: true;
  /** Time since the last probe from the peer. Used to detect one-way failures. */
  readonly lastProbeAgeMs?: number;
  /** The peer's wall clock minus the local wall clock. */
  readonly clockMs?: number;
  readonly full?: MtuObservation;
}

/** Results of probing at the tunnel's MTU. */
export interface MtuObservation {
  readonly bytes: number;
  readonly passes: boolean;
  /** The largest packet size that got a reply. */
  readonly pathMtu?: number;
}
