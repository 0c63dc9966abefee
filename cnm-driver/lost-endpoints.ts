import type { Kernel } from "../kernel/kernel.ts";
import { contains, formatPrefix, parsePrefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { pollUntil } from "../lib/scheduling/poll.ts";
import { type BridgeDefaults, findHostBinding } from "./bridge-defaults.ts";
import { deriveMac, findEndpointId, hasPair, hostVethName, removePair } from "./endpoint-link.ts";
import type { EndpointDetails } from "./engine.ts";
import { mergeReportedPorts } from "./host-port-choice.ts";
import type { DockerOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";
import type { Sandboxes } from "./sandbox.ts";
import type { DockerStore } from "./store.ts";

/** Docker holds locks during a call, so an allocation waits only briefly for the reconciler. */
const RECOVERY_WAIT_MS = 5000;

export interface LostEndpointDependencies {
  readonly kernel: Kernel;
  readonly clock: Clock;
  readonly store: DockerStore;
  readonly sandboxes: Sandboxes;
  readonly overlays: () => readonly DockerOverlay[];
  readonly bridgeDefaults: () => BridgeDefaults;
}

/**
 * The endpoints that have a link, but whose own record or network record is lost. The driver writes a record before the
 * link and keeps it in memory, so one search after the start finds them all.
 */
export class LostEndpoints {
  readonly #dependencies: LostEndpointDependencies;
  #ids: readonly string[] | undefined;

  constructor(dependencies: LostEndpointDependencies) {
    this.#dependencies = dependencies;
  }

  list(): readonly string[] {
    const { kernel, store } = this.#dependencies;
    this.#ids = (this.#ids ?? kernel.links().flatMap((link) => findEndpointId(link) ?? [])).filter(
      (id) => store.network(store.endpoint(id)?.network ?? "") === undefined && hasPair(kernel, id),
    );
    return this.#ids;
  }

  /** Resolves once the addresses of the overlay's containers are known. Rejects with `unavailable` after a while. */
  async awaitRecovery(overlay: string): Promise<void> {
    if (await pollUntil(this.#dependencies.clock, RECOVERY_WAIT_MS, () => !this.#affects(overlay))) return;
    throw new NetError("unavailable", {
      tried: `allocate an address in network ${overlay}`,
      reason: "the records of running containers are lost, and have not been restored from Docker yet",
      remedy: "start the container again; if that fails, run `dcos-net status`",
    });
  }

  /** Gives the reconciler time to restore a network's record, because Docker uses only networks that exist. */
  async awaitNetwork(id: string): Promise<void> {
    const { clock, store } = this.#dependencies;
    await pollUntil(clock, RECOVERY_WAIT_MS, () => store.network(id) !== undefined);
  }

  /** Rebuilds an endpoint's record from Docker's description. `now` is Unix time in ms. */
  async adopt(network: NetworkRecord, details: EndpointDetails, now: number): Promise<void> {
    const { store, sandboxes, bridgeDefaults } = this.#dependencies;
    const { id, container } = details;
    // The container may have stopped since Docker described it.
    if (!this.list().includes(id)) return;
    const pools = network.pools.map(({ pool }) => parsePrefix(pool));
    // Docker can know an address with the prefix length of the overlay's whole range.
    const addresses = details.addresses.map(({ ip, length }) => ({
      ip,
      length: pools.find((pool) => contains(pool, ip))?.length ?? length,
    }));
    const hasLeftGateway = network.reportsPorts === true && container?.hasGateway === false;
    const binding = hasLeftGateway ? findHostBinding(network, bridgeDefaults) : undefined;
    const endpoint: EndpointRecord = {
      id,
      network: network.id,
      addresses: addresses.map(formatPrefix),
      mac: details.mac ?? deriveMac(addresses),
      joined: container !== undefined,
      ...(container && { sandbox: container.sandbox }),
      // Docker does not know the ports that the driver has published. Their firewall entries stay until Leave.
      ports: [],
      ...(hasLeftGateway && {
        gateway: { ports: mergeReportedPorts({ ports: [], ...(binding && { binding }) }, container.ports) },
      }),
      createdAt: now,
    };
    if (container === undefined) return store.putEndpoint(endpoint);
    const routes = sandboxes.planRoutes(network, endpoint).map(({ destination }) => destination);
    const joined = { ...endpoint, routes };
    store.putEndpoint(joined);
    await sandboxes.joined(network, joined);
  }

  /** Removes the link of an endpoint that Docker no longer has. */
  discard(id: string): void {
    removePair(this.#dependencies.kernel, id);
  }

  #affects(overlay: string): boolean {
    const ids = this.list();
    if (ids.length === 0) return false;
    const { kernel, store, overlays } = this.#dependencies;
    const masters = [
      ...store.networks().filter((network) => network.overlay === overlay),
      ...overlays().filter(({ name }) => name === overlay),
    ].map(({ bridge }) => kernel.link(bridge)?.index);
    return ids.some((id) => {
      const master = kernel.link(hostVethName(id))?.master;
      // A link without a bridge can belong to any network, and is attached again once it is recovered.
      return master === undefined || masters.includes(master);
    });
  }
}
