export interface UnreachableNode {
  readonly node: string;
  readonly name: string;
  readonly address: string;
  /** Time at which the node became unreachable, in Unix milliseconds. */
  readonly since: number;
  /** Name of the live node that now has this address. Probes of the address reach that node. */
  readonly successor?: string;
  /** Whether the host answers probes through the tunnel or the underlay. Omitted until the probes have a result. */
  readonly answersPings?: boolean;
  /** True if the host answers only at its own address. */
  readonly lacksTunnel?: boolean;
  /** Result of connecting to the gossip port: `connected`, `no answer` or an errno name. */
  readonly port?: string;
  readonly gossipPort: number;
  /** The numbers of the node's unreachable and reachable tasks. */
  readonly tasks: number;
  readonly servedTasks?: number;
}

/** The input about unreachable nodes that every rule receives. */
export interface ReachObservations {
  readonly cluster?: { readonly others: number };
  readonly missing?: readonly UnreachableNode[];
}

/** Returns true if the cluster has other nodes, and none of their hosts responds. */
export function isCutOff({ cluster, missing = [] }: ReachObservations): boolean {
  return missing.length > 0 && missing.length >= (cluster?.others ?? 0) && !missing.some(isHostUp);
}

/** Returns undefined until the host has been probed. A host that filters pings can still answer on the gossip port. */
export function isHostUp({ answersPings, port, successor }: UnreachableNode): boolean | undefined {
  if (successor !== undefined) return false;
  return port === "connected" || port === "ECONNREFUSED" || answersPings;
}
