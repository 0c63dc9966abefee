// Release 0.5.0 has no protocol number. It lists capabilities instead, and looks for them in its peers' lists.

/** No earlier release has this capability. */
const NEWEST_CAPABILITY = "etcd";

/** Returns the protocol of a node or joining host that announces no number. */
export function inferProtocol(capabilities: readonly string[] = []): number {
  return capabilities.includes(NEWEST_CAPABILITY) ? 1 : 0;
}
