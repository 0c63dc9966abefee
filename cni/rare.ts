/**
 * Code that a basic bridge ADD or DEL does not need, bundled as one lazily loaded chunk. Loading costs about 1 µs per
 * function and 50 µs per chunk.
 */
export { ensureBridgeOptions } from "../firewall/guard.ts";
export { removeLegacyMasquerade } from "../firewall/legacy-rules.ts";
export { readBandwidth } from "./bandwidth.ts";
export { checkBridge } from "./bridge-check.ts";
export { addAttachmentFirewall } from "./bridge-firewall.ts";
export { gcBridge } from "./bridge-gc.ts";
export { ensureVlanGateway } from "./bridge-vlan.ts";
export { alreadyAttachedError, findDockerInterface } from "./docker-attachment.ts";
export { awaitGuard } from "./guard.ts";
export { createL4lbPlugin } from "./l4lb.ts";
export { loopback } from "./loopback.ts";
export { removeIptablesMappings, removeNftMappings } from "./mesos-host-ports.ts";
export { withMesosTaskDns } from "./mesos-task-dns.ts";
export { findNamedContainer } from "./named-container.ts";
export { createPortMapperPlugin } from "./port-mapper.ts";
export { createPortmapPlugin } from "./portmap.ts";
export { reclaimPredecessor } from "./reclaim.ts";
export { releaseAttachment } from "./release.ts";
export { avoidStaleIdentity } from "./stale-identity.ts";
