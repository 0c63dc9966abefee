import { type AddressHistory, buildHistoryKey } from "./address-history.ts";
import { listEndpointIps } from "./endpoint-firewall.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";
import { NO_IDENTITY } from "./request.ts";
import type { Sandboxes } from "./sandbox.ts";
import type { DockerStore } from "./store.ts";

const ANONYMOUS = buildHistoryKey(NO_IDENTITY);

/**
 * Chooses a container's key in the address history. Once Docker reports a container's ports, it omits them from the
 * requests for the container's further networks, whose order is random. Those networks use the key of the first one.
 */
export class ContainerKeys {
  readonly #history: AddressHistory;
  readonly #store: DockerStore;
  readonly #sandboxes: Sandboxes;

  constructor(history: AddressHistory, store: DockerStore, sandboxes: Sandboxes) {
    this.#history = history;
    this.#store = store;
    this.#sandboxes = sandboxes;
  }

  /** Attributes a request without an identity to a container that has had an address on the network and lacks it. */
  choose(network: NetworkRecord, identity: string): string {
    if (identity !== NO_IDENTITY || network.internal) return buildHistoryKey(identity);
    const attached = new Set(this.#store.endpoints(network.id).map(({ sandbox }) => sandbox));
    const known = this.#history.listKeys(network.overlay);
    for (const endpoint of this.#store.endpoints()) {
      const key = attached.has(endpoint.sandbox) ? undefined : this.#findReportingKey(endpoint);
      if (key !== undefined && known.has(key) && !this.#sandboxes.isDead(endpoint)) return key;
    }
    return ANONYMOUS;
  }

  /** Join names the container, so an anonymous address now gets the container's key. */
  joined(network: NetworkRecord, endpoint: EndpointRecord): void {
    if (network.internal || this.#findKey(endpoint) !== ANONYMOUS) return;
    const [key] = this.#sandboxes.listSiblings(endpoint).flatMap((sibling) => this.#findReportingKey(sibling) ?? []);
    if (key === undefined) return;
    for (const ip of listEndpointIps(endpoint)) this.#history.recordAllocation(network.overlay, ip, key);
  }

  /** Returns the key of an endpoint whose ports Docker reports. */
  #findReportingKey(endpoint: EndpointRecord): string | undefined {
    const key = endpoint.gateway && this.#findKey(endpoint);
    return key === ANONYMOUS ? undefined : key;
  }

  #findKey(endpoint: EndpointRecord): string | undefined {
    const [network, [ip]] = [this.#store.network(endpoint.network), listEndpointIps(endpoint)];
    return network && ip && this.#history.keyOf(network.overlay, ip);
  }
}
