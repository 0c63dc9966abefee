import { apiFeature } from "../agent/api/feature.ts";
import { clusterFeature } from "../agent/cluster/feature.ts";
import { buildSchema, listKeys } from "../agent/config/schema.ts";
import { debugFeature } from "../agent/debug/feature.ts";
import { definitionFeature } from "../agent/definition/feature.ts";
import { errorsFeature } from "../agent/errors/feature.ts";
import type { Feature } from "../agent/feature.ts";
import { listenersFeature } from "../agent/listeners/feature.ts";
import { memoryFeature } from "../agent/memory/feature.ts";
import { restFeature } from "../agent/rest/feature.ts";
import { settingsFeature } from "../agent/settings/feature.ts";
import { statusFeature } from "../agent/status/feature.ts";
import { attachmentsFeature } from "../containers/attachments/feature.ts";
import { cniServerFeature } from "../containers/cni-server/feature.ts";
import { composeFeature } from "../containers/compose/agent/feature.ts";
import { dockerFeature } from "../containers/docker/feature.ts";
import { containerFirewallFeature } from "../containers/firewall/feature.ts";
import { mesosSetupFeature } from "../containers/mesos-setup/feature.ts";
import { mesosTaskDnsFeature } from "../containers/mesos-task-dns/feature.ts";
import { podmanFeature } from "../containers/netavark/feature.ts";
import { reclaimFeature } from "../containers/reclaim/feature.ts";
import { shortNamesFeature } from "../containers/short-names/feature.ts";
import { dcosClusterFeature } from "../dcos/agent/cluster/feature.ts";
import { cniPluginsFeature } from "../dcos/agent/cni-plugins/feature.ts";
import { hostMetadataFeature } from "../dcos/agent/host-metadata/feature.ts";
import { dcosRulesFeature } from "../dcos/agent/rules/feature.ts";
import { dcosUnitsFeature } from "../dcos/agent/units/feature.ts";
import { diagnosisFeature } from "../diagnosis/agent/feature.ts";
import { systemdFeature } from "../diagnosis/agent/systemd/feature.ts";
import { canaryFeature } from "../diagnosis/canary/agent/feature.ts";
import { evidenceFeature } from "../diagnosis/evidence/agent/feature.ts";
import { peerProbeFeature } from "../diagnosis/trace/agent/feature.ts";
import { trafficCountersFeature } from "../diagnosis/traffic/agent/counters-feature.ts";
import { trafficFeature } from "../diagnosis/traffic/agent/feature.ts";
import { serviceMapFeature } from "../diagnosis/traffic/agent/map-feature.ts";
import { inspectFeature } from "../diagnosis/workloads/feature.ts";
import { dnsFeature } from "../dns/agent/feature.ts";
import { mesosDnsFilterFeature } from "../dns/agent/mesos-filter/feature.ts";
import { historyFeature } from "../history/feature.ts";
import { l4lbFeature } from "../l4lb/agent/feature.ts";
import { vipPoolsFeature } from "../l4lb/agent/pools/feature.ts";
import { l7lbFeature, l7SharingFeature } from "../l7lb/agent/feature.ts";
import { egressFeature } from "../overlay/agent/egress/feature.ts";
import { overlayFeature } from "../overlay/agent/feature.ts";
import { hostFirewallFeature } from "../overlay/agent/host-firewall/feature.ts";
import { networkFeature } from "../overlay/agent/networks/feature.ts";
import { trackingFeature } from "../overlay/agent/tracking/feature.ts";
import { transitFeature } from "../overlay/agent/transit/feature.ts";
import { directFeature, staleDirectRoutesFeature } from "../overlay/direct/agent/feature.ts";
import { encryptionFeature } from "../overlay/encryption/agent/feature.ts";
import { natFeature } from "../overlay/encryption/agent/nat/feature.ts";
import { bootBarrierFeature } from "../overlay/encryption/agent/wireguard/boot-barrier.ts";
import { wireguardFeature } from "../overlay/encryption/agent/wireguard/feature.ts";
import { flowCacheFeature } from "../overlay/flow-cache/agent/feature.ts";
import { guardFeature } from "../overlay/guard/agent/feature.ts";
import { multicastFeature } from "../overlay/multicast/agent/feature.ts";
import { policyEngineFeature, policyFeature } from "../policy/agent/feature.ts";
import { claimsFeature } from "../services/claims/agent/claims-feature.ts";
import { bindingsFeature } from "../services/claims/agent/feature.ts";
import { drainFeature } from "../services/drains/agent/feature.ts";
import { isolationFeature } from "../services/isolation/agent/feature.ts";
import { reachabilityFeature } from "../services/reachability/agent/feature.ts";
import { webFeature } from "../web/agent/feature.ts";

/** All features in start order. Shutdown and `cleanup` use the reverse order. */
export const FEATURES: readonly Feature[] = [
  errorsFeature,
  // The Docker driver starts early, because a starting Docker engine blocks until its network plugins respond.
  dockerFeature,
  clusterFeature,
  // Host processes can send plaintext until these two features have started.
  encryptionFeature,
  bootBarrierFeature,
  natFeature,
  reachabilityFeature,
  staleDirectRoutesFeature,
  historyFeature,
  settingsFeature,
  vipPoolsFeature,
  networkFeature,
  definitionFeature,
  dcosClusterFeature,
  containerFirewallFeature,
  hostFirewallFeature,
  claimsFeature,
  mesosDnsFilterFeature,
  dnsFeature,
  shortNamesFeature,
  mesosTaskDnsFeature,
  mesosSetupFeature,
  dcosRulesFeature,
  hostMetadataFeature,
  isolationFeature,
  bindingsFeature,
  l4lbFeature,
  l7lbFeature,
  l7SharingFeature,
  drainFeature,
  guardFeature,
  wireguardFeature,
  attachmentsFeature,
  policyFeature,
  policyEngineFeature,
  egressFeature,
  multicastFeature,
  trackingFeature,
  transitFeature,
  overlayFeature,
  cniPluginsFeature,
  cniServerFeature,
  reclaimFeature,
  dcosUnitsFeature,
  evidenceFeature,
  trafficFeature,
  trafficCountersFeature,
  directFeature,
  flowCacheFeature,
  peerProbeFeature,
  serviceMapFeature,
  composeFeature,
  podmanFeature,
  memoryFeature,
  restFeature,
  // These features report on the features above.
  debugFeature,
  listenersFeature,
  inspectFeature,
  canaryFeature,
  diagnosisFeature,
  webFeature,
  apiFeature,
  statusFeature,
  systemdFeature,
];

export const SCHEMA = buildSchema(FEATURES);
export const KEYS = listKeys(SCHEMA);
