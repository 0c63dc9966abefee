export function snapshotPath(stateDir: string): string {
  return `${stateDir}/facts.snapshot`;
}

/** A static cluster uses a separate file, which preserves the gossip snapshot in case the node switches back. */
export function staticSnapshotPath(stateDir: string): string {
  return `${stateDir}/own-facts.snapshot`;
}

export function nodeIdPath(stateDir: string): string {
  return `${stateDir}/node-id`;
}

/** Exists on a host whose static cluster was built on the DC/OS ranges, although its nodes file may not name them. */
export function dcosRangesPath(stateDir: string): string {
  return `${stateDir}/dcos-ranges`;
}

export function taskLinksPath(stateDir: string): string {
  return `${stateDir}/task-links.json`;
}
