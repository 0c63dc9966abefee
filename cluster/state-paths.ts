// Every command looks for these files when it loads the settings, so this module must not import the cluster code.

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
