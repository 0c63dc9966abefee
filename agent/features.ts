import { apiFeature } from "./api/feature.ts";
import { bindingsFeature } from "./bindings/feature.ts";
import { canaryFeature } from "./canary/feature.ts";
import { clusterFeature } from "./cluster/feature.ts";
import { cniDnsOptOutFeature } from "./cni-dns/feature.ts";
import { cniPluginsFeature } from "./cni-plugins/feature.ts";
import { cniServerFeature } from "./cni-server/feature.ts";
import { containerFirewallFeature } from "./container-firewall/feature.ts";
import { dcosClusterFeature } from "./dcos-cluster/feature.ts";
import { dcosRulesFeature } from "./dcos-rules/feature.ts";
import { dcosUnitsFeature } from "./dcos-units/feature.ts";
import { definitionFeature } from "./definition/feature.ts";
import { diagnosisFeature } from "./diagnosis/feature.ts";
import { directFeature, staleDirectRoutesFeature } from "./direct/feature.ts";
import { dnsFeature } from "./dns/feature.ts";
import { dockerFeature } from "./docker/feature.ts";
import { egressFeature } from "./egress/feature.ts";
import { encryptionFeature } from "./encryption/feature.ts";
import { evidenceFeature } from "./evidence/feature.ts";
import type { Feature } from "./feature.ts";
import { flowCacheFeature } from "./flow-cache/feature.ts";
import { guardFeature } from "./guard/feature.ts";
import { hostFirewallFeature } from "./host-firewall/feature.ts";
import { hostMetadataFeature } from "./host-metadata/feature.ts";
import { isolationFeature } from "./isolation/feature.ts";
import { l4lbFeature } from "./l4lb/feature.ts";
import { l7lbFeature } from "./l7lb/feature.ts";
import { listenersFeature } from "./listeners/feature.ts";
import { memoryFeature } from "./memory/feature.ts";
import { mesosTaskDnsFeature } from "./mesos-task-dns/feature.ts";
import { networkFeature } from "./network/feature.ts";
import { overlayFeature } from "./overlay/feature.ts";
import { peerProbeFeature } from "./peer-probe/feature.ts";
import { policyFeature } from "./policy/feature.ts";
import { settingsFeature } from "./settings/feature.ts";
import { shortNamesFeature } from "./short-names/feature.ts";
import { statusFeature } from "./status/feature.ts";
import { systemdFeature } from "./systemd/feature.ts";
import { trafficCountersFeature } from "./traffic/counters-feature.ts";
import { trafficFeature } from "./traffic/feature.ts";
import { serviceMapFeature } from "./traffic/map-feature.ts";
import { bootBarrierFeature } from "./wireguard/boot-barrier.ts";
import { wireguardFeature } from "./wireguard/feature.ts";

/** All features in start order. Shutdown and `cleanup` use the reverse order. */
export const FEATURES: readonly Feature[] = [
  // The Docker driver starts first, because a starting Docker engine blocks until its network plugins respond.
  dockerFeature,
  clusterFeature,
  // Host processes can send plaintext until these two features have started.
  encryptionFeature,
  bootBarrierFeature,
  cniDnsOptOutFeature,
  staleDirectRoutesFeature,
  settingsFeature,
  networkFeature,
  definitionFeature,
  dcosClusterFeature,
  containerFirewallFeature,
  hostFirewallFeature,
  dnsFeature,
  shortNamesFeature,
  mesosTaskDnsFeature,
  dcosRulesFeature,
  hostMetadataFeature,
  isolationFeature,
  bindingsFeature,
  l4lbFeature,
  l7lbFeature,
  guardFeature,
  wireguardFeature,
  policyFeature,
  egressFeature,
  overlayFeature,
  cniPluginsFeature,
  cniServerFeature,
  dcosUnitsFeature,
  evidenceFeature,
  trafficFeature,
  trafficCountersFeature,
  directFeature,
  flowCacheFeature,
  peerProbeFeature,
  serviceMapFeature,
  memoryFeature,
  // These features report on the features above.
  listenersFeature,
  canaryFeature,
  diagnosisFeature,
  apiFeature,
  statusFeature,
  systemdFeature,
];
