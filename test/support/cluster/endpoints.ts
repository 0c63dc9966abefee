import type { EndpointFact, LocalEndpointFact } from "../../../facts/fact.ts";
import type { LocalOverlays } from "../../../inventory/adapters/overlays.ts";
import type { ClusterNetwork, ContainerNetwork } from "../../../inventory/container.ts";

type NetworkFields = Partial<ClusterNetwork> & Pick<ClusterNetwork, "overlay" | "addresses">;

/** Returns the fact of a container whose ID equals its name. */
export function endpointFact(owner: string, name: string, ...networks: readonly NetworkFields[]): EndpointFact {
  const body = { id: name, name, networks: networks.map((each) => ({ network: each.overlay, aliases: [], ...each })) };
  return { kind: "endpoint", owner, key: `${owner}~${name}`, version: 1, observedAt: 1000, body };
}

/** Returns the fact of a container on a single-host network. Its ID equals its name. */
export function localEndpointFact(owner: string, name: string, network: ContainerNetwork): LocalEndpointFact {
  return { ...endpointFact(owner, name), kind: "local-endpoint", body: { id: name, name, networks: [network] } };
}

/** Assigns addresses to overlays by text prefix. An overlay is closed if its name starts with `closed`. */
export class FakeOverlays implements LocalOverlays {
  readonly #listeners = new Set<() => void>();
  #namesByPrefix: Readonly<Record<string, string>>;

  constructor(namesByPrefix: Readonly<Record<string, string>> = {}) {
    this.#namesByPrefix = namesByPrefix;
  }

  set(namesByPrefix: Readonly<Record<string, string>>): void {
    this.#namesByPrefix = namesByPrefix;
    for (const listener of this.#listeners) listener();
  }

  find(address: string): ReturnType<LocalOverlays["find"]> {
    const [, name] = Object.entries(this.#namesByPrefix).find(([prefix]) => address.startsWith(prefix)) ?? [];
    return name === undefined ? undefined : { name, closed: name.startsWith("closed") };
  }

  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
