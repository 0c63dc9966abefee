import type { Problems } from "../inventory/adapters/problems.ts";
import type { ContainerDelta } from "../inventory/adapters/source.ts";
import { type ContainerReport, isOnOverlay } from "../inventory/container.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { CONTAINER_KINDS, KIND_BY_NAME } from "./fact.ts";
import type { Publisher } from "./publisher.ts";

/**
 * Publishes one source's containers: their overlays as an endpoint, and their other networks as a local endpoint. A
 * rejected container is a problem until it is fixed or removed.
 */
export class EndpointReports {
  readonly #publisher: Publisher;
  readonly #problems: Problems;
  readonly #ids = new Set<string>();

  constructor(publisher: Publisher, problems: Problems) {
    this.#publisher = publisher;
    this.#problems = problems;
  }

  get size(): number {
    return this.#ids.size;
  }

  has(id: string): boolean {
    return this.#ids.has(id);
  }

  change({ put, removed }: ContainerDelta): void {
    for (const id of removed) {
      this.#ids.delete(id);
      for (const kind of CONTAINER_KINDS) this.#publisher.remove({ kind, key: this.#keyOf(id) });
      this.#problems.clear(`endpoint ${id}`);
    }
    for (const container of put) {
      this.#ids.add(container.id);
      this.#problems.set(`endpoint ${container.id}`, this.#put(container));
    }
    this.#publisher.flush();
  }

  #put(container: ContainerReport): NetError | undefined {
    const key = this.#keyOf(container.id);
    const overlays = container.networks.filter(isOnOverlay);
    const others = container.networks.filter((network) => !isOnOverlay(network));
    try {
      if (overlays.length === 0) this.#publisher.remove({ kind: "endpoint", key });
      else this.#publisher.put({ kind: "endpoint", key, body: { ...container, networks: overlays } });
      if (others.length === 0 && overlays.length > 0) this.#publisher.remove({ kind: "local-endpoint", key });
      else this.#publisher.put({ kind: "local-endpoint", key, body: { ...container, networks: others } });
      return undefined;
    } catch (cause) {
      return new NetError("invalid", {
        tried: `publish the names of container ${container.name.slice(0, 100)}`,
        said: (cause instanceof NetError ? cause.said : undefined) ?? messageOf(cause),
        remedy: "recreate the container with fewer or shorter aliases and links",
        cause,
      });
    }
  }

  #keyOf(id: string): string {
    return KIND_BY_NAME.endpoint.keyOf({ id, name: "", networks: [] }, this.#publisher.owner);
  }
}
