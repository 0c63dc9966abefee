/** Size limits for both published and received facts. A source rejects and reports any task that exceeds them. */
export const LIMIT = {
  /** The static addresses of one network. */
  staticAddresses: 128,
  /** Bytes of an encoded fact. */
  factBytes: 32_768,
  /** Characters in a key. Task keys are the longest and are ASCII, so kind and key fit in 1024 bytes. */
  key: 1000,
  /** Characters of an overlay's name. */
  overlayName: 63,
  /** Characters in an ID, name or label value. */
  text: 1024,
  /** Characters in an error message. */
  sentence: 4096,
  /** Characters in a keyword or numeric label value. */
  word: 64,
  /** Characters in a virtual IP name, which becomes part of a DNS name. */
  vipName: 253,
  /** Addresses of a node or a container. */
  addresses: 64,
  /** Interface addresses listed in a node fact. */
  interfaceAddresses: 128,
  /** Addresses of VIP labels that a node checks on its networks. */
  probedAddresses: 256,
  /** Frameworks in one binding. */
  boundFrameworks: 64,
  /** Aliases, or links, of a container on one network. */
  aliases: 512,
  ports: 512,
  /** Host ports allocated to one task. */
  agentPorts: 1024,
  /** Ranges of host ports that lead to one address. This many fit in one fact. */
  hostPortRanges: 400,
  /** VIP labels of one port. */
  vips: 64,
  /**
   * Limits on a task's layer 7 labels: the number of labels, the characters per name, the characters per value, and the
   * total characters. The total leaves room for the rest of the fact.
   */
  l7Labels: 64,
  l7Name: 128,
  l7Value: 1024,
  l7Characters: 8192,
  /**
   * Limits on the identity that policies select by: the number of labels, their total characters, the number of groups,
   * and the characters in one name or value.
   */
  identityLabels: 64,
  identityCharacters: 2048,
  identityGroups: 16,
  identityWord: 128,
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
