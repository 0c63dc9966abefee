/** Size limits of workloads. An adapter rejects and reports a workload that exceeds them. */
export const LIMIT = {
  /** Characters in an ID, name or label value. */
  text: 1024,
  /** Characters in a keyword or numeric label value. */
  word: 64,
  /** Addresses of a node or a container. */
  addresses: 64,
  /** Aliases, or links, of a container on one network. */
  aliases: 512,
  /** Networks of a container. */
  networks: 256,
  /** Tasks of a container: one for each alias or service. */
  tasks: 1024,
  ports: 512,
  /** Ranges of host ports that lead to one address. This many fit in a record. */
  hostPortRanges: 400,
  /** Ports in the report of a container. Further ones are omitted, so that an exposed range fits in the fact. */
  declaredPorts: 64,
  /** Host ports allocated to one task. */
  agentPorts: 1024,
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
  /** Names of an image's ignored labels that an identity lists without their values. */
  ignoredNames: 32,
} as const;
