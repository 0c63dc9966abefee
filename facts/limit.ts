import { LIMIT as WORKLOAD_LIMIT } from "../inventory/limit.ts";

/** Size limits for both published and received facts. */
export const LIMIT = {
  ...WORKLOAD_LIMIT,
  /** The static addresses of one network. */
  staticAddresses: 128,
  /** Bytes of an encoded fact. */
  factBytes: 32_768,
  /** Bytes of a workload's fact, which has several parts. Gossip takes little more. */
  workloadBytes: 59_000,
  /** Characters in a key. Task keys are the longest and are ASCII, so kind and key fit in 1024 bytes. */
  key: 1000,
  /** Characters of an overlay's name. */
  overlayName: 63,
  /** Characters in an error message. */
  sentence: 4096,
  /** Characters in a virtual IP name, which becomes part of a DNS name. */
  vipName: 253,
  /** Interface addresses listed in a node fact. */
  interfaceAddresses: 128,
  /** Addresses of VIP labels that a node checks on its networks. */
  probedAddresses: 256,
  /** Frameworks in one binding. */
  boundFrameworks: 64,
  overlays: 256,
  /** Characters in a layer 7 pool definition. */
  document: 30_000,
  /** Nodes that are selected for one pool, and the pool roles or attributes of one node. */
  poolNodes: 256,
  /** ACME challenges per certificate. */
  answers: 16,
  /** Agents for which one node is authoritative. */
  agents: 64,
  versions: 32,
  features: 64,
  /** Cluster secret fingerprints per node. */
  secrets: 16,
  /** Peers that a node fact lists as not encrypted. */
  unencryptedPeers: 64,
  /** Failed DC/OS hosts listed in a node fact. */
  silentHosts: 512,
  /** Peers that a node fact lists as silent. */
  silentPeers: 8,
  /** Problems listed in a node fact. */
  troubles: 4,
} as const;
