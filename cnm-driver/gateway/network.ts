import type { Kernel } from "../../kernel/kernel.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { Services } from "../../lib/services.ts";
import { type BridgeDefaults, NO_DEFAULTS, readDefaultBinding } from "../bridge-defaults.ts";
import { type Engine, type EngineNetwork, MANAGED } from "../engine.ts";
import { BRIDGE as BRIDGE_NAME, HOST_BINDING, ICC, IFACE_PREFIX } from "../network-options.ts";
import type { DockerOverlay } from "../overlay.ts";
import type { NetworkRecord } from "../record.ts";
import type { DockerStore } from "../store.ts";

/** The name of the network, and of its bridge, that Docker attaches to a container without a gateway. */
export const GATEWAY_NETWORK = "docker_gwbridge";
/**
 * A link-local range takes none of Docker's address pools, and programs skip it when they look for their own address.
 * It avoids the addresses that cloud providers and DNS caches use.
 */
const SUBNET = "169.254.212.0/22";
/** Names the link `gw0` in the container, which leaves `eth1` to the container's second network. */
const LINK_PREFIX = "gw";
/** Docker's API is unavailable while the engine starts its containers, so a Join call cannot wait indefinitely. */
const WAIT_MS = 10_000;

/** The networks on which Docker reports ports: those of projects, also other closed ones, or also open ones. */
export type ReportedPorts = "projects" | "closed" | "all";

/** The host address of the ports that name none. Undefined stands for all addresses. */
export interface PortBinding {
  readonly address: string | undefined;
}

/**
 * Decides whether a new network's containers get a gateway link if they have ports. The link has side effects on a
 * container's other networks, so an existing network never changes, and open overlays need the operator's consent.
 */
export function canReportPorts(network: NetworkRecord, overlay: DockerOverlay, scope: ReportedPorts): boolean {
  const { internal, hostBinding, isolated, masquerade, pools } = network;
  // Docker applies the options of its gateway network, which has the default address, masquerades and lacks IPv6.
  if (internal || hostBinding !== undefined) return false;
  if (overlay.project !== undefined) return true;
  const isSelected = scope === "all" || (scope === "closed" && overlay.closed === true);
  return isSelected && !isolated && masquerade && pools.some(({ pool }) => !pool.includes(":"));
}

/** Returns the gateway network if the agent created it. */
export function findOwnGatewayNetwork(networks: readonly EngineNetwork[]): EngineNetwork | undefined {
  return networks.find(({ name, labels }) => name === GATEWAY_NETWORK && labels[MANAGED] !== undefined);
}

/** Returns true if a container or a Swarm network is attached to the gateway network. */
export function isGatewayNetworkInUse(kernel: Kernel): boolean {
  const bridge = kernel.link(GATEWAY_NETWORK);
  return bridge !== undefined && kernel.links().some(({ master }) => master === bridge.index);
}

export interface GatewayNetworkDependencies extends Pick<Services, "clock" | "log"> {
  readonly engine: Engine;
  readonly kernel: Kernel;
  readonly bridgeDefaults?: () => BridgeDefaults;
}

/**
 * Creates and removes the gateway network. Docker would create it too, but would enable bridge netfilter for the whole
 * host, which makes Docker's FORWARD policy drop the traffic of virtual machines on other bridges.
 */
export class GatewayNetwork {
  readonly #dependencies: GatewayNetworkDependencies;
  /** True if waiting is pointless: the creation has failed or timed out, or an existing network has another bridge. */
  #isUnavailable = false;
  /** The bridge appears before Docker can use the network, and disappears after Docker has stopped using it. */
  #isChanging = false;
  /** The overlays on which a container has needed the link. Only a project gets the network in advance. */
  readonly #requested = new Set<string>();
  /** The address at which Docker binds and reports the ports. Undefined until Docker has listed the network. */
  #binding: PortBinding | undefined;

  constructor(dependencies: GatewayNetworkDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Returns true once the bridge exists for a container on `network`, unless Docker would report its ports at another
   * address than `binding`. `requestPass` must lead to {@link reconcile}.
   */
  async wait(network: NetworkRecord, requestPass: () => void, binding?: PortBinding): Promise<boolean> {
    if (!(await this.#awaitBridge(network, requestPass))) return false;
    return binding === undefined || binding.address === (this.#binding ?? binding).address;
  }

  async #awaitBridge(network: NetworkRecord, requestPass: () => void): Promise<boolean> {
    const { kernel, clock } = this.#dependencies;
    const exists = (): boolean => !this.#isChanging && kernel.link(GATEWAY_NETWORK) !== undefined;
    this.#requested.add(network.overlay);
    if (exists()) return true;
    requestPass();
    if (!(await pollUntil(clock, WAIT_MS, () => this.#isUnavailable || exists()))) this.#isUnavailable = true;
    return exists();
  }

  /** An idle network stays after a request, and while the cluster has a project, which saves time at each start. */
  async reconcile(
    listed: readonly EngineNetwork[],
    store: Pick<DockerStore, "networks" | "endpoints">,
    overlays: readonly DockerOverlay[],
  ): Promise<void> {
    const existing = listed.find(({ name }) => name === GATEWAY_NETWORK);
    const own = findOwnGatewayNetwork(listed);
    this.#isUnavailable = existing !== undefined && existing.options[BRIDGE_NAME] !== GATEWAY_NETWORK;
    this.#binding = existing && { address: readDefaultBinding({ ip: undefined, options: existing.options }) };
    const isUsed = (network: NetworkRecord): boolean =>
      this.#requested.has(network.overlay) ||
      overlays.some(({ name, project }) => name === network.overlay && project !== undefined) ||
      // Such a container needs the network at its next start, when Docker's API may be unavailable.
      store.endpoints(network.id).some(({ ports }) => ports.length > 0);
    const isNeeded = store.networks().some((network) => network.reportsPorts === true && isUsed(network));
    const isUnwanted = !isNeeded && overlays.every(({ project }) => project === undefined);
    const mustRemove =
      own !== undefined &&
      (isUnwanted || own.options[IFACE_PREFIX] !== LINK_PREFIX || this.#binding?.address !== this.#readDefault()) &&
      // Docker may be about to attach the link for a joined endpoint.
      store.endpoints().every(({ gateway }) => gateway === undefined) &&
      !isGatewayNetworkInUse(this.#dependencies.kernel);
    this.#isChanging = true;
    try {
      if (mustRemove) await this.#remove(own);
      if (isNeeded && (mustRemove || existing === undefined)) await this.#create();
    } finally {
      this.#isChanging = false;
    }
  }

  #readDefault(): string | undefined {
    return readDefaultBinding(this.#dependencies.bridgeDefaults?.() ?? NO_DEFAULTS);
  }

  async #remove({ id }: EngineNetwork): Promise<void> {
    await this.#dependencies.engine.remove(id);
    this.#dependencies.log.info("Docker network removed", { network: id.slice(0, 12) });
  }

  async #create(): Promise<void> {
    const { engine, kernel, log } = this.#dependencies;
    // A later Swarm uses the same network, and expects it to keep its containers apart.
    const canSeparate = kernel.sysctl("net/bridge/bridge-nf-call-iptables") === "1";
    try {
      const address = this.#readDefault();
      await engine.createBridge(GATEWAY_NETWORK, SUBNET, {
        [BRIDGE_NAME]: GATEWAY_NETWORK,
        [ICC]: String(!canSeparate),
        [IFACE_PREFIX]: LINK_PREFIX,
        ...(address !== undefined && { [HOST_BINDING]: address }),
      });
      this.#binding = { address };
    } catch (error) {
      this.#isUnavailable = true;
      throw error;
    }
    log.info("Docker network created", { network: GATEWAY_NETWORK, subnets: [SUBNET] });
  }
}
