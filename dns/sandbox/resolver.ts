import type { Netns } from "../../kernel/kernel.ts";
import { openRuntimeNetns } from "../../kernel/netns/runtime.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { backoffMs } from "../../lib/scheduling/backoff.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import type { Services } from "../../lib/services.ts";
import type { DnsClient } from "../short-names.ts";
import type { SandboxAccess } from "./access.ts";
import type { Sandbox, SandboxEnvironment } from "./sandbox.ts";

/**
 * Docker 20.10 creates the namespace after Join, and makes no further call before the container runs. It needs tens of
 * milliseconds to configure the namespace, so fast polling precedes the first query.
 */
const APPEAR_POLL_MS = 2;
export const APPEAR_TIMEOUT_MS = 30_000;
/** Interval between checks for namespaces that are gone, and the maximum interval between retries. */
export const CHECK_INTERVAL_MS = 5000;
const BACKOFF_MS = { first: 50, max: CHECK_INTERVAL_MS } as const;

/** A container's connection to one network. */
export interface SandboxEndpoint {
  readonly endpointId: string;
  readonly namespacePath: string;
  /** The host end of the container's veth pair. */
  readonly hostLink: string;
  /** The overlay's name. */
  readonly network: string;
  /** Canonical addresses without a prefix length. */
  readonly addresses: readonly string[];
}

export interface ServedNamespace {
  readonly path: string;
  readonly id: Netns["id"];
}

export interface SandboxResolverOptions extends SandboxEnvironment, Pick<Services, "log" | "clock"> {
  /** Returns the runtime's root directory, such as `/proc/812/root`, if the runtime has its own mount namespace. */
  readonly findRuntimeRoot: () => string | undefined;
  /** Receives the current problem, or undefined once every container is served. */
  readonly onProblem: (problem: string | undefined) => void;
}

interface Container {
  /** Identifies the namespace that was last opened at `path`. */
  netnsId?: Netns["id"];
  readonly path: string;
  readonly endpoints: Map<string, SandboxEndpoint>;
  /** Monotonic time until which a missing namespace is expected to appear. */
  appearDeadline: number;
  client: DnsClient;
  sandbox?: Sandbox | undefined;
  /** The latest attempt to open the sandbox. Never rejects. */
  opening?: Promise<void>;
  cancelRetry?: Cancel;
  failures: number;
  problem?: string | undefined;
}

/** Runs a resolver in the network namespace of each attached container. */
export class SandboxResolver {
  readonly #options: SandboxResolverOptions;
  /** Containers by namespace path. */
  readonly #containers = new Map<string, Container>();
  /** The sandboxes that have not been closed, by ID. */
  readonly #sandboxes = new Map<number, Sandbox>();
  readonly #closing = new Set<Promise<void>>();
  /** Set from the first container on. */
  #cancelChecks: Cancel | undefined;
  #isStopped = false;

  constructor(options: SandboxResolverOptions) {
    this.#options = options;
  }

  /**
   * Resolves after the first attempt to serve each container. A missing namespace is watched, and a failure is reported
   * and retried. Never rejects.
   */
  async attachAll(endpoints: readonly SandboxEndpoint[]): Promise<void> {
    if (this.#isStopped) return;
    // Register first, so that a container is never served with only some of its networks.
    const containers = [...new Set(endpoints.map((endpoint) => this.#register(endpoint)))];
    for (const [index, container] of containers.entries()) {
      if (index > 0) await new Promise(setImmediate);
      if (!this.#isAttached(container)) continue;
      const synced = container.sandbox?.syncClient();
      container.opening ??= this.#open(container);
      await Promise.all([synced, container.opening]);
    }
  }

  /** Passes each container's sockets to a restarted server. A failure is reported and retried. Never rejects. */
  async resume(): Promise<void> {
    for (const container of [...this.#containers.values()]) {
      await container.opening;
      if (container.sandbox === undefined) continue;
      container.opening = container.sandbox.resume().catch((error: unknown) => this.#fail(container, error));
      await container.opening;
    }
  }

  /** Removes an endpoint. The namespace is released with its last endpoint. */
  detach(endpointId: string): void {
    for (const container of this.#containers.values()) {
      if (!container.endpoints.delete(endpointId)) continue;
      updateClient(container);
      if (container.endpoints.size > 0) return void container.sandbox?.syncClient();
      this.#containers.delete(container.path);
      container.cancelRetry?.();
      this.#setProblem(container, undefined);
      this.#release(container);
    }
  }

  /** Removes the table of a process that has ended from every served container. Logs failures. */
  removeLeftovers(table: string): void {
    for (const { sandbox, path } of this.#containers.values()) {
      try {
        sandbox?.removeLeftover(table);
      } catch (error) {
        this.#options.log.warn("cannot remove the DNS redirect", { namespace: path, problem: messageOf(error) });
      }
    }
  }

  /** Throws unless the sandbox is open. */
  accessSandbox(id: number): SandboxAccess {
    const sandbox = this.#sandboxes.get(id);
    if (sandbox === undefined) throw new Error("the container is not attached");
    return sandbox;
  }

  /** Returns the namespace in which each endpoint was last served, by endpoint ID. */
  listNamespaces(): Record<string, ServedNamespace> {
    return Object.fromEntries(
      this.#containers
        .values()
        .flatMap(({ endpoints, path, netnsId: id }) =>
          id === undefined ? [] : endpoints.keys().map((endpointId) => [endpointId, { path, id }]),
        ),
    );
  }

  /** Answers the pending queries and leaves every container. */
  async stop(): Promise<void> {
    const containers = [...this.#containers.values()];
    this.#isStopped = true;
    this.#containers.clear();
    this.#cancelChecks?.();
    for (const { cancelRetry } of containers) cancelRetry?.();
    await Promise.all(containers.map(({ opening }) => opening));
    await Promise.allSettled(containers.map(({ sandbox }) => sandbox?.drain()));
    for (const container of containers) this.#release(container);
    await Promise.all(this.#closing);
  }

  #register(endpoint: SandboxEndpoint): Container {
    const { namespacePath: path, endpointId } = endpoint;
    if (!this.#containers.get(path)?.endpoints.has(endpointId)) this.detach(endpointId);
    const container = this.#containers.getOrInsertComputed(path, () => ({
      path,
      endpoints: new Map(),
      appearDeadline: this.#options.clock.monotonic() + APPEAR_TIMEOUT_MS,
      client: { networks: [], addresses: [] },
      failures: 0,
    }));
    this.#cancelChecks ??= startTimer(this.#options.clock, "namespaces", CHECK_INTERVAL_MS, () =>
      this.#releaseDeadNamespaces(),
    );
    container.endpoints.set(endpointId, endpoint);
    updateClient(container);
    return container;
  }

  #isAttached(container: Container): boolean {
    return this.#containers.get(container.path) === container;
  }

  async #open(container: Container): Promise<void> {
    const { clock, kernel, findRuntimeRoot } = this.#options;
    try {
      const netns = openRuntimeNetns(kernel, container.path, findRuntimeRoot);
      if (netns === undefined) {
        if (clock.monotonic() < container.appearDeadline) return this.#retry(container, APPEAR_POLL_MS);
        if (container.endpoints.values().some((endpoint) => this.#isRunning(endpoint)))
          throw new Error(`network namespace ${container.path} is not visible to the agent`);
        this.#retry(container, CHECK_INTERVAL_MS);
      } else {
        // The broker of a node without Docker containers never needs the rule builder.
        const { Sandbox } = require("./sandbox.ts") as typeof import("./sandbox.ts");
        container.netnsId = netns.id;
        container.sandbox = new Sandbox(this.#options, netns, () => container.client);
        this.#sandboxes.set(container.sandbox.id, container.sandbox);
        await container.sandbox.open();
      }
      this.#setProblem(container, undefined);
    } catch (error) {
      this.#fail(container, error);
    }
  }

  #fail(container: Container, error: unknown): void {
    this.#release(container);
    this.#setProblem(container, messageOf(error));
    this.#retry(container, backoffMs(BACKOFF_MS, ++container.failures));
  }

  /** The host end of a veth pair has a carrier once Docker has activated the other end in the container. */
  #isRunning({ hostLink }: SandboxEndpoint): boolean {
    return this.#options.kernel.link(hostLink)?.running === true;
  }

  #retry(container: Container, delayMs: number): void {
    if (!this.#isAttached(container)) return;
    container.cancelRetry = this.#options.clock.schedule(delayMs, () => {
      container.opening = this.#open(container);
    });
  }

  #release(container: Container): void {
    const { sandbox, opening, path } = container;
    if (sandbox === undefined) return;
    container.sandbox = undefined;
    const closing: Promise<void> = Promise.resolve(opening)
      .then(() => {
        this.#sandboxes.delete(sandbox.id);
        return sandbox.close();
      })
      .catch((error: unknown) => {
        this.#options.log.warn("cannot remove the DNS redirect", { namespace: path, problem: messageOf(error) });
      })
      .finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
  }

  /** A crashed runtime reports no detachment, and the sockets would keep the container's interfaces alive. */
  #releaseDeadNamespaces(): void {
    for (const container of this.#containers.values()) {
      const { sandbox, path } = container;
      if (sandbox === undefined || isMounted(this.#options, { path, id: sandbox.netns.id })) continue;
      container.appearDeadline = 0;
      this.#release(container);
      this.#retry(container, CHECK_INTERVAL_MS);
    }
  }

  #setProblem(container: Container, problem: string | undefined): void {
    if (container.problem === problem) return;
    container.problem = problem;
    const [first, ...others] = [...this.#containers.values()].filter((each) => each.problem !== undefined);
    const more = others.length === 0 ? "" : ` (and ${others.length} more)`;
    this.#options.onProblem(first && `container ${first.client.addresses[0] ?? first.path}${more}: ${first.problem}`);
  }
}

/** Returns false if the runtime has discarded the namespace, which the resolver's sockets may still keep alive. */
export function isMounted(
  { kernel, findRuntimeRoot }: Pick<SandboxResolverOptions, "kernel" | "findRuntimeRoot">,
  { path, id }: ServedNamespace,
): boolean {
  try {
    const current = openRuntimeNetns(kernel, path, findRuntimeRoot);
    current?.close();
    return current?.id === id;
  } catch {
    // An error, such as a lack of descriptors, does not show that the container is gone.
    return true;
  }
}

/** Sorts the networks by name, so that their precedence does not depend on the order of attachment. */
function updateClient(container: Container): void {
  const endpoints = [...container.endpoints.values()];
  container.client = {
    networks: [...new Set(endpoints.map(({ network }) => network))].sort(),
    addresses: endpoints.flatMap(({ addresses }) => addresses),
  };
}
