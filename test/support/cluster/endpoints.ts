import type { NamedContainer } from "../../../dns/short-names.ts";
import type { WorkloadFact } from "../../../facts/fact.ts";
import type { LocalOverlays } from "../../../inventory/adapters/overlays.ts";
import type { ClusterNetwork, ContainerNetwork, ContainerReport } from "../../../inventory/container.ts";
import { workloadFact } from "./facts.ts";

type NetworkFields = Partial<ClusterNetwork> & Pick<ClusterNetwork, "overlay" | "addresses">;

/** Returns the report of a container whose ID equals its name. */
export function sampleContainer(name: string, ...networks: readonly NetworkFields[]): NamedContainer["body"] {
  return { id: name, name, networks: networks.map((each) => ({ network: each.overlay, aliases: [], ...each })) };
}

/** Returns the record of a container whose ID equals its name. */
export function endpointFact(owner: string, name: string, ...networks: readonly NetworkFields[]): WorkloadFact {
  return workloadFact(owner, { container: sampleContainer(name, ...networks) });
}

/** Returns the record of a container on a single-host network. Its ID equals its name. */
export function localEndpointFact(owner: string, name: string, network: ContainerNetwork): WorkloadFact {
  return workloadFact(owner, { container: { id: name, name, networks: [network] } });
}

/** Returns the record that results if the runtime reports other fields for the container. */
export function withContainer(fact: WorkloadFact, fields: Partial<ContainerReport>): WorkloadFact {
  const { owner, version, observedAt, body } = fact;
  const container = body.container && { ...body.container, ...fields };
  return workloadFact(owner, { tasks: body.tasks, container }, version, observedAt);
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
