/** The number of objects of each kind in a cluster. */
export interface Size {
  /** Tasks in files, with one virtual IP for every two. */
  readonly tasks: number;
  /** Replicas of one further service, which has a virtual IP and a hostname. */
  readonly replicas: number;
  /** Further tasks that share the address of one container. */
  readonly sharers: number;
  /** Further tasks with one hostname each. */
  readonly hostnames: number;
  readonly policies: number;
  readonly networks: number;
  /** Simulated nodes that gossip with the agent, with ten tasks each. */
  readonly nodes: number;
  /** Other nodes of a static cluster. */
  readonly staticNodes: number;
}

export interface Axis {
  readonly key: keyof Size;
  /** Follows the number in the name of a row. */
  readonly noun: string;
  readonly usual: Size;
}

export const FACTOR = 10;

const ONE_NODE: Size = {
  tasks: 500,
  replicas: 100,
  sharers: 100,
  hostnames: 100,
  policies: 20,
  networks: 10,
  nodes: 0,
  staticNodes: 0,
};
/** Simulated and static nodes cannot confirm a change of the cluster's policies or networks. */
const MANY_NODES: Size = { ...ONE_NODE, tasks: 20, replicas: 10, sharers: 2, hostnames: 2, policies: 0, networks: 0 };

export const AXES: readonly Axis[] = [
  { key: "tasks", noun: "tasks", usual: ONE_NODE },
  { key: "replicas", noun: "replicas", usual: ONE_NODE },
  { key: "sharers", noun: "tasks at one address", usual: ONE_NODE },
  { key: "hostnames", noun: "hostnames", usual: ONE_NODE },
  { key: "policies", noun: "policies", usual: ONE_NODE },
  { key: "networks", noun: "networks", usual: ONE_NODE },
  { key: "nodes", noun: "nodes", usual: { ...MANY_NODES, nodes: 50 } },
  { key: "staticNodes", noun: "static nodes", usual: { ...MANY_NODES, staticNodes: 50 } },
];

export function enlarge({ key, usual }: Axis): Size {
  return { ...usual, [key]: usual[key] * FACTOR };
}
