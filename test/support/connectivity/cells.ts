// The dimensions of the connectivity matrix, and the cells that cannot exist.

/** `ucr` and `mesos-docker` are the two containerizers of Mesos. `docker` is `docker run` with labels. */
export const RUNTIMES = ["ucr", "mesos-docker", "docker", "nomad", "podman"] as const;
export type Runtime = (typeof RUNTIMES)[number];
/** `user bridge` is a network from `docker network create`, or a Compose project's default network. */
export type Network = "host" | "bridge" | "overlay" | "user bridge";
export type DataPlane = "nftables" | "socket" | "ipvs";

export const NODES = [1, 2] as const;
export type NodeNumber = (typeof NODES)[number];
/** The engine of this node has `--userland-proxy=false`. */
export const PROXYLESS_NODE: NodeNumber = 2;
/** On this node, Podman calls the CNI plugin. On the other, it calls the netavark plugin, as Podman 5 does. */
export const PODMAN_4_NODE: NodeNumber = 2;

export interface Workload {
  readonly runtime: Runtime;
  readonly network: Network;
  readonly node: NodeNumber;
}

export interface Server extends Workload {
  readonly hasHostPort: boolean;
}

export const CLIENTS = {
  "host process": { runtime: "ucr", network: "host" },
  "UCR on the overlay": { runtime: "ucr", network: "overlay" },
  "UCR on a bridge": { runtime: "ucr", network: "bridge" },
  "Docker on the overlay": { runtime: "docker", network: "overlay" },
  "Docker on its default bridge": { runtime: "docker", network: "bridge" },
  "Docker on a user bridge": { runtime: "docker", network: "user bridge" },
  "Nomad on the overlay": { runtime: "nomad", network: "overlay" },
  "Podman on the overlay": { runtime: "podman", network: "overlay" },
  "the task itself": undefined,
} as const;

export interface Cell extends Server {
  readonly client: keyof typeof CLIENTS;
  readonly placement: "same node" | "other node";
  /** The task's name is its `autoip` name, with the port from its SRV record. */
  readonly target: "virtual IP name" | "virtual IP address" | "task name" | "task address" | "host port";
  readonly protocol: "tcp" | "udp";
  readonly dataPlane: DataPlane;
}

export function listCells(dataPlanes: readonly DataPlane[]): Cell[] {
  const dimensions: { readonly [K in keyof Cell]: readonly Cell[K][] } = {
    runtime: RUNTIMES,
    network: ["host", "bridge", "overlay"],
    hasHostPort: [false, true],
    node: NODES,
    client: Object.keys(CLIENTS) as Cell["client"][],
    placement: ["same node", "other node"],
    target: ["virtual IP name", "virtual IP address", "task name", "task address", "host port"],
    protocol: ["tcp", "udp"],
    dataPlane: dataPlanes,
  };
  return Object.entries(dimensions).reduce<object[]>(
    (cells, [name, values]) => cells.flatMap((cell) => values.map((value) => ({ ...cell, [name]: value }))),
    [{}],
  ) as Cell[];
}

/** Returns the reason why a cell cannot exist with a major version of Docker. */
export function explainExclusion(cell: Cell, dockerRelease: number): string | undefined {
  const { runtime, network, hasHostPort, node, client, placement, target } = cell;
  if (network === "host" && hasHostPort) return "host mode has no port mappings";
  if (network === "host" && runtime === "podman") return "only Podman containers that a plugin attaches are registered";
  if (target === "host port" && !hasHostPort) return "the task has no host port";
  if (client === "the task itself" && placement === "other node") return "a task runs on one node";
  if (network !== "bridge") return undefined;
  if (runtime === "podman" && node === PODMAN_4_NODE && target !== "task address" && target !== "host port")
    return "on a single-host network, Podman 4 containers are not registered";
  const usesHostPort = hasHostPort && target !== "task address";
  if (placement === "other node")
    return usesHostPort ? undefined : "other nodes reach a single-host network only through a host port";
  return runtime.endsWith("docker") ? explainDockerLimit(cell, usesHostPort, dockerRelease) : undefined;
}

/** The limits of Docker's own bridges for clients on the same node. Each also exists without dcos-net. */
function explainDockerLimit(cell: Cell, usesHostPort: boolean, dockerRelease: number): string | undefined {
  const { node, client, target, protocol, dataPlane } = cell;
  const hasProxy = node !== PROXYLESS_NODE;
  const isTranslated = target.startsWith("virtual IP") && dataPlane !== "socket";
  const isOnBridge = client === "Docker on its default bridge" || client === "the task itself";
  if (client === "host process") return undefined;
  if (client === "Docker on a user bridge" && !(usesHostPort && hasProxy))
    return "only Docker's userland proxy connects two of Docker's bridges";
  if (!usesHostPort && !isOnBridge && dockerRelease >= 28)
    return "since Docker 28, its bridge is open to other networks only through host ports";
  if (!usesHostPort && !isOnBridge && !target.startsWith("virtual IP"))
    return "Docker's firewall closes its bridge to other networks";
  if (!usesHostPort && client === "the task itself" && isTranslated && hasProxy)
    return "with the userland proxy, Docker's bridge returns no packet to its sender";
  const usesProxy = usesHostPort && hasProxy && (isOnBridge || client === "Docker on a user bridge");
  if (usesProxy && protocol === "udp" && !isTranslated && dockerRelease < 28)
    return "before Docker 28, the userland proxy answers a container's datagram from the wrong address";
  return undefined;
}

export function nameServer({ runtime, network, hasHostPort, node }: Server): string {
  return `${runtime}-${network}${hasHostPort ? "-mapped" : ""}-n${node}`;
}

export function locateClient({ node, placement }: Cell): NodeNumber {
  return placement === "same node" ? node : node === 1 ? 2 : 1;
}

/**
 * Selects cells so that each pair of values that occurs in `cells` occurs in the selection. Starting a server costs
 * more than all its connections, so the selection uses as few servers as it can.
 */
export function selectPairwise(cells: readonly Cell[]): Cell[] {
  const listPairs = (cell: Cell) =>
    Object.entries(cell).flatMap((first, index, all) => all.slice(index + 1).map((second) => `${first} ${second}`));
  const pairs = new Map(cells.map((cell) => [cell, listPairs(cell)]));
  const missing = new Set([...pairs.values()].flat());
  const selected: Cell[] = [];
  const servers = new Set<string>();
  const findBest = (candidates: readonly Cell[]) =>
    candidates.reduce<{ cell?: Cell; gain: number }>(
      (best, cell) => {
        const gain = pairs.get(cell)?.filter((pair) => missing.has(pair)).length ?? 0;
        return gain > best.gain ? { cell, gain } : best;
      },
      { gain: 0 },
    ).cell;
  for (;;) {
    const cell = findBest(cells.filter((each) => servers.has(nameServer(each)))) ?? findBest(cells);
    if (cell === undefined) return selected;
    selected.push(cell);
    servers.add(nameServer(cell));
    for (const pair of pairs.get(cell) ?? []) missing.delete(pair);
  }
}
