import type { Kernel, LinkLookup } from "../kernel/kernel.ts";
import { openRuntimeNetns } from "../kernel/netns/runtime.ts";
import type { Prefix } from "../lib/address.ts";
import { messageOf, NetError, tryOr } from "../lib/error.ts";
import { pollUntil } from "../lib/scheduling/poll.ts";
import { withTimeLimit } from "../lib/scheduling/time-limit.ts";
import type { Services } from "../lib/services.ts";
import { type AttachmentObserver, type JoinedEndpoint, toAttachment } from "./attachment.ts";
import { BINDING_OPTIONS } from "./binding.ts";
import { hasPair } from "./endpoint-link.ts";
import { addSandboxRoutes, type EndpointRoute, listEndpointRoutes, listGateways } from "./endpoint-routes.ts";
import { addFallbackRoute, needsFallbackGateway } from "./ipv6-only.ts";
import type { DockerOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";
import type { DockerStore } from "./store.ts";

/** Docker holds the container's lock during Join, so the observer must not delay the call for long. */
const OBSERVER_WAIT_MS = 3000;
/** The time that Docker may need to configure a container after Join. */
const START_TIMEOUT_MS = 60_000;

export interface SandboxDependencies extends Pick<Services, "log" | "clock"> {
  readonly kernel: Kernel;
  readonly store: DockerStore;
  /** Returns the node's current overlays. */
  readonly overlays: () => readonly DockerOverlay[];
  /** Returns the DNS addresses and virtual IP pools. */
  readonly serviceRanges: () => readonly Prefix[];
  /** Returns Docker's root directory, such as `/proc/812/root`, if the engine has its own mount namespace. */
  readonly findEngineRoot: () => string | undefined;
}

/** Coordinates the endpoints that share a container's network namespace, which Docker calls a sandbox. */
export class Sandboxes {
  readonly #dependencies: SandboxDependencies;
  #observer: AttachmentObserver | undefined;

  constructor(dependencies: SandboxDependencies) {
    this.#dependencies = dependencies;
  }

  observe(observer: AttachmentObserver | undefined): void {
    this.#observer = observer;
  }

  /** Lists the joined endpoints, except for those that ended with a reboot. */
  attachments(links: LinkLookup = this.#dependencies.kernel): JoinedEndpoint[] {
    const { store } = this.#dependencies;
    return store.endpoints().flatMap((endpoint) => {
      const network = store.network(endpoint.network);
      const attachment = network && toAttachment(network, endpoint);
      return attachment !== undefined && hasPair(links, endpoint.id) ? attachment : [];
    });
  }

  /**
   * Returns true if the endpoint's container is gone. The link is created together with the record and disappears with
   * the namespace, but the observer's sockets can keep a namespace alive after the engine has crashed.
   */
  isDead({ id }: EndpointRecord): boolean {
    return !hasPair(this.#dependencies.kernel, id) || this.#observer?.isAbandoned?.(id) === true;
  }

  /** Returns false during the start of a container before Docker 28, which creates the namespace after Join. */
  exists(sandbox: string): boolean {
    const { kernel, findEngineRoot } = this.#dependencies;
    using netns = openRuntimeNetns(kernel, sandbox, findEngineRoot);
    return netns !== undefined;
  }

  /** Returns the other endpoints in an endpoint's sandbox. */
  listSiblings({ id, sandbox }: EndpointRecord): EndpointRecord[] {
    if (sandbox === undefined) return [];
    return this.#dependencies.store.endpoints().filter((other) => other.sandbox === sandbox && other.id !== id);
  }

  /**
   * Returns the routes for a joining endpoint. Omits routes that the container already has, because Docker fails on a
   * duplicate. Throws `conflict` if the container is already on the same overlay.
   */
  planRoutes(network: NetworkRecord, endpoint: EndpointRecord): EndpointRoute[] {
    const { store, overlays, serviceRanges } = this.#dependencies;
    const siblings = this.listSiblings(endpoint);
    if (siblings.some((sibling) => store.network(sibling.network)?.overlay === network.overlay)) {
      throw new NetError("conflict", {
        tried: `connect the container to network ${network.id.slice(0, 12)}`,
        reason: `the container is already on another Docker network with the same subnet of overlay ${network.overlay}`,
        remedy: `give each network its own subnet by creating it with ${BINDING_OPTIONS}`,
      });
    }
    const present = new Set(siblings.flatMap(({ routes = [] }) => routes));
    return listEndpointRoutes(network, endpoint, overlays(), serviceRanges).filter(
      ({ destination }) => !present.has(destination),
    );
  }

  /** Completes a Join call after the endpoint's record has been saved. Never rejects. */
  async joined(network: NetworkRecord, endpoint: EndpointRecord): Promise<void> {
    // The container may have started before the first closed overlay existed, and then lacks routes.
    this.#addMissingRoutes(endpoint, endpoint.routes ?? []);
    if (needsFallbackGateway(network) && endpoint.gateway === undefined) void this.#addFallbackRoute(network, endpoint);
    const attachment = toAttachment(network, endpoint);
    if (attachment === undefined || this.#observer === undefined) return;
    try {
      await withTimeLimit(OBSERVER_WAIT_MS, this.#observer.attach(attachment), this.#dependencies.clock, () =>
        Promise.reject(new Error(`timed out after ${OBSERVER_WAIT_MS} ms`)),
      );
    } catch (error) {
      this.#warn("Docker endpoint setup incomplete", endpoint, error);
    }
  }

  /** Handles an endpoint that has left. `endpoint` is the record from before the change. */
  left(endpoint: EndpointRecord): void {
    // Routes that several networks need disappear with the interface that had them.
    this.#addMissingRoutes(endpoint, []);
    try {
      this.#observer?.detach(endpoint.id);
    } catch (error) {
      this.#warn("Docker endpoint teardown incomplete", endpoint, error);
    }
  }

  async #addFallbackRoute(network: NetworkRecord, endpoint: EndpointRecord): Promise<void> {
    const { store, kernel, clock, findEngineRoot } = this.#dependencies;
    const [gateway] = listGateways(network, endpoint);
    if (gateway === undefined || endpoint.sandbox === undefined) return;
    const isDone = (): boolean =>
      store.endpoint(endpoint.id)?.joined !== true ||
      tryOr(() => addFallbackRoute(kernel, endpoint, gateway, findEngineRoot), false);
    if (!(await pollUntil(clock, START_TIMEOUT_MS, isDone)))
      this.#warn("Docker endpoint routes not added", endpoint, "the container's interface was not configured in time");
  }

  /** Adds the routes that an endpoint's siblings need, except for the destinations in `provided`. */
  #addMissingRoutes(endpoint: EndpointRecord, provided: readonly string[]): void {
    const { store, kernel, overlays, serviceRanges, findEngineRoot } = this.#dependencies;
    const siblings = this.listSiblings(endpoint);
    const present = new Set([...provided, ...siblings.flatMap(({ routes = [] }) => routes)]);
    for (const sibling of siblings) {
      const network = store.network(sibling.network);
      if (network === undefined || sibling.sandbox === undefined) continue;
      try {
        const needed = listEndpointRoutes(network, sibling, overlays(), serviceRanges);
        const missing = needed.filter(({ destination }) => !present.has(destination));
        if (missing.length === 0) continue;
        const added = addSandboxRoutes(kernel, sibling.sandbox, missing, findEngineRoot);
        for (const destination of added) present.add(destination);
        store.putEndpoint({ ...sibling, routes: [...(sibling.routes ?? []), ...added] });
      } catch (error) {
        this.#warn("Docker endpoint routes not added", sibling, error);
      }
    }
  }

  #warn(event: string, { id }: EndpointRecord, error: unknown): void {
    this.#dependencies.log.warn(event, { endpoint: id.slice(0, 12), problem: messageOf(error) });
  }
}
