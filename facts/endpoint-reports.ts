import { messageOf, NetError } from "../lib/error.ts";
import { type Endpoint, KIND_BY_NAME } from "./fact.ts";
import type { Publisher } from "./publisher.ts";
import type { Problems } from "./sources/problems.ts";
import type { EndpointDelta } from "./sources/source.ts";

/** Publishes one source's endpoints. A rejected endpoint is a problem until it is fixed or removed. */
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

  change({ put, removed }: EndpointDelta): void {
    for (const id of removed) {
      this.#ids.delete(id);
      this.#publisher.remove({ kind: "endpoint", key: this.#keyOf({ id, name: "", networks: [] }) });
      this.#problems.clear(`endpoint ${id}`);
    }
    for (const endpoint of put) {
      this.#ids.add(endpoint.id);
      this.#problems.set(`endpoint ${endpoint.id}`, this.#put(endpoint));
    }
    this.#publisher.flush();
  }

  #put(endpoint: Endpoint): NetError | undefined {
    try {
      this.#publisher.put({ kind: "endpoint", key: this.#keyOf(endpoint), body: endpoint });
      return undefined;
    } catch (cause) {
      return new NetError("invalid", {
        tried: `publish the names of container ${endpoint.name.slice(0, 100)}`,
        said: (cause instanceof NetError ? cause.said : undefined) ?? messageOf(cause),
        remedy: "recreate the container with fewer or shorter aliases and links",
        cause,
      });
    }
  }

  #keyOf(endpoint: Endpoint): string {
    return KIND_BY_NAME.endpoint.keyOf(endpoint, this.#publisher.owner);
  }
}
