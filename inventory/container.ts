import type { Identity } from "./identity.ts";
import type { Health, Protocol } from "./task.ts";

/** What an adapter reports about a running container that is attached to one of this product's networks. */
export interface ContainerReport {
  /** Identifies the container on its node. For Docker, this is the short container ID. */
  readonly id: string;
  /** The container name. It resolves on all of the container's networks. */
  readonly name: string;
  /** Empty if the report only adds the container name to a task on other networks. */
  readonly networks: readonly ContainerNetwork[];
  /**
   * `podman` or `nerdctl` for a CNI container, and `mesos` for a Docker container whose identity is that of a Mesos
   * task. Absent for other Docker containers, and in some saved snapshots.
   */
  readonly runtime?: string;
  /** Absent if the container has no selectable label, and in some saved snapshots. */
  readonly identity?: Identity;
  /** The runtime's own project or namespace, and its service. Absent if only labels provide them. */
  readonly group?: string;
  readonly service?: string;
  /** The ports that the container declares. Absent if there are none. */
  readonly ports?: readonly { readonly protocol: Protocol; readonly container: number }[];
  /** The container's Docker networks outside the overlays, whatever their driver. Absent if there are none. */
  readonly otherNetworks?: readonly OtherNetwork[];
  /** Absent if the container has no health check. */
  readonly health?: Health;
}

export interface OtherNetwork {
  readonly network: string;
  readonly hasGateway: boolean;
}

/** The `runtime` of a container that is known only by its address leases. No task source reports it. */
export const UNKNOWN_RUNTIME = "cni";

/** Begins the ID of a container that a CNI plugin has attached. */
export const CNI_PREFIX = "cni.";

export interface ContainerNetwork {
  /** Absent if the network exists only on the container's node. */
  readonly overlay?: string;
  /** The container runtime's name for the network, which can differ from the overlay name. */
  readonly network: string;
  /** Canonical addresses. */
  readonly addresses: readonly string[];
  /** The container's other names on this network. */
  readonly aliases: readonly string[];
  /** Names that resolve only for this container. Absent if there are none. */
  readonly links?: readonly ContainerLink[];
  /** Set if the runtime has disabled DNS on this network, so that no name resolves to these addresses. */
  readonly isUnnamed?: boolean;
}

export interface ClusterNetwork extends ContainerNetwork {
  readonly overlay: string;
}

/** Makes `alias` resolve to the addresses of the name `target`. */
export interface ContainerLink {
  readonly alias: string;
  readonly target: string;
}

export function isOnOverlay(network: ContainerNetwork): network is ClusterNetwork {
  return network.overlay !== undefined;
}
