import { duplicateSocket } from "../../../kernel/sockets/options.ts";
import { openTcpListener } from "../../../kernel/sockets/tcp-listener.ts";
import { trySystemCall } from "../../../kernel/system/ffi.ts";
import { formatEndpoint } from "../../../lib/net/endpoint.ts";
import type { Endpoint } from "../../endpoint.ts";
import { MAX_SOCKETS } from "../../fast/layout.ts";
import { openWorkerSocket } from "../../fast/workers.ts";
import type { BrokerReport, Channel, ServerMethods } from "../../process/channel.ts";
import { Replica } from "../../process/replica.ts";
import type { SavedTables } from "../../process/saved-tables.ts";
import { createTable, type Entries, SETTINGS_KEY, type ServerSettings, type Update } from "../../process/tables.ts";
import type { Transport } from "../../respond.ts";
import { SandboxResolver, type SandboxResolverOptions } from "../../sandbox/resolver.ts";
import { type Grants, selectNameUpdates } from "./untrusted.ts";

/** The DNS process, as its broker sees it. */
export interface Child {
  readonly pid: number;
  readonly channel: Channel<ServerMethods>;
  /** Resolves with the exit status and the start of the error output. */
  readonly ended: Promise<string>;
  /** Starts executing the process's requests. */
  grant(grants: Grants): void;
  kill(): void;
}

export interface BrokerOptions extends Pick<SandboxResolverOptions, "table" | "kernel" | "clock" | "log"> {
  readonly child: Child;
  /** Returns the root directory of the Docker engine behind a socket, if the engine has its own mount namespace. */
  readonly findEngineRoot: (socket: string) => string | undefined;
}

/** The node's sockets. The broker keeps them open, so that they queue queries while the process restarts. */
class HeldSockets {
  readonly #groups = new Map<string, { readonly fds: number[]; isInUse: boolean }>();

  /** An endpoint has `count` sockets, which further requests get in turn. The caller closes the descriptor. */
  take(transport: Transport, endpoint: Endpoint, count: number): number {
    const key = `${transport} ${formatEndpoint(endpoint)}`;
    if (!this.#groups.has(key) && this.#groups.size >= 2 * MAX_SOCKETS)
      throw new Error(`the DNS server cannot listen on more than ${MAX_SOCKETS} addresses`);
    const group = this.#groups.getOrInsertComputed(key, () => ({ fds: [], isInUse: true }));
    const open = transport === "udp" ? openWorkerSocket : openTcpListener;
    try {
      const fd = (group.fds.length < count ? undefined : group.fds.shift()) ?? open(endpoint.ip, endpoint.port);
      group.fds.push(fd);
      group.isInUse = true;
      return duplicateSocket(`share the socket for ${key}`, fd);
    } catch (error) {
      // The process closes the other sockets of the endpoint, and an unread socket would swallow queries.
      this.#close(key);
      throw error;
    }
  }

  markUnused(): void {
    for (const group of this.#groups.values()) group.isInUse = false;
  }

  /** Closes the sockets that have not been taken since `markUnused`. */
  closeUnused(): void {
    for (const [key, { isInUse }] of this.#groups) if (!isInUse) this.#close(key);
  }

  #close(key: string): void {
    for (const fd of this.#groups.get(key)?.fds ?? []) trySystemCall("close", fd);
    this.#groups.delete(key);
  }
}

/**
 * Passes the agent's tables to the DNS process, and opens the sockets that those tables call for. The broker keeps its
 * own copy of the settings and the containers, so that the process cannot choose an address or a namespace.
 */
export class Broker {
  #child: Child;
  readonly #grants: Grants;
  readonly #sockets = new HeldSockets();
  readonly #resolver: SandboxResolver;
  /** The process never closes an endpoint, and keeps retrying those that it could not bind. */
  readonly #endpoints = new Set<string>();
  readonly #unattached = new Set<string>();
  readonly #settings = createTable<ServerSettings>((_key, settings) => {
    for (const endpoint of settings?.listen ?? []) this.#endpoints.add(endpoint);
  });
  readonly #containers = createTable<Entries["containers"]>((endpointId, endpoint) => {
    if (endpoint === undefined) this.#resolver.detach(endpointId);
    else this.#unattached.add(endpointId);
  });
  readonly #replica = new Replica({ containers: this.#containers, settings: this.#settings });
  #containerProblem: string | undefined;
  #isServing = false;
  #isComplete = false;

  /** Calls `shutDown` if the DNS process receives SIGTERM. */
  constructor(options: BrokerOptions, shutDown: () => void) {
    const { child, findEngineRoot, log } = options;
    this.#child = child;
    this.#resolver = new SandboxResolver({
      ...options,
      servers: {
        openSandbox: (sandbox) => this.#channel.call("openSandbox", sandbox),
        updateSandbox: (sandbox) => this.#channel.call("updateSandbox", sandbox),
        drainSandbox: (id) => this.#channel.call("drainSandbox", id),
        closeSandbox: (id) => this.#channel.call("closeSandbox", id),
      },
      findRuntimeRoot: () => {
        const socket = this.settings?.shortNames?.dockerSocket;
        return socket === undefined ? undefined : findEngineRoot(socket);
      },
      onProblem: (problem) => {
        this.#containerProblem = problem;
        if (problem !== undefined) log.warn("cannot resolve short names yet", { problem });
      },
    });
    this.#grants = {
      listEndpoints: () => this.#endpoints,
      listen: (transport, endpoint) =>
        this.#sockets.take(transport, endpoint, transport === "udp" ? (this.settings?.workers ?? 1) : 1),
      accessSandbox: (id) => this.#resolver.accessSandbox(id),
      shutDown,
    };
    child.grant(this.#grants);
  }

  get child(): Child {
    return this.#child;
  }

  get #channel(): Child["channel"] {
    return this.#child.channel;
  }

  get settings(): ServerSettings | undefined {
    return this.#settings.get(SETTINGS_KEY);
  }

  /** True once any agent has sent all records. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Call this method before the first update from a new connection. */
  begin(): void {
    this.#replica.begin();
    this.#channel.notify("begin");
  }

  /** Resolves once the process answers according to the updates, including inside new containers. */
  async update(updates: readonly Update[]): Promise<void> {
    for (const update of updates) this.#replica.apply(update);
    await Promise.all([this.#channel.call("update", updates), this.#attachContainers()]);
  }

  /** Marks the end of the agent's initial transmission. */
  complete(): Promise<void> {
    this.#isComplete = true;
    this.#replica.dropInherited();
    return this.#channel.call("complete");
  }

  /** Replaces a process that has ended, and sends it the saved tables. Call `serve` afterward. */
  async replaceChild(child: Child, saved: SavedTables): Promise<void> {
    this.#child = child;
    this.#isComplete = saved.isComplete;
    this.#sockets.markUnused();
    child.grant(this.#grants);
    // The broker's own settings are newer than the saved ones.
    for (const batches of [saved.batches, this.#replica.listBatches()])
      for (const batch of batches) await this.#channel.call("update", batch);
    if (saved.isComplete) await this.#channel.call("complete");
  }

  async serve(): Promise<void> {
    await this.#channel.call("serve");
    this.#isServing = true;
    this.#sockets.closeUnused();
    await this.#resolver.resume();
    await this.#attachContainers();
  }

  removeLeftovers(table: string): void {
    this.#resolver.removeLeftovers(table);
  }

  report(): Omit<BrokerReport, "problems"> {
    return { namespaces: this.#resolver.listNamespaces(), containerProblem: this.#containerProblem };
  }

  /** Yields the updates that recreate all tables. The names come from the process, to avoid a third copy in memory. */
  async *listBatches(): AsyncGenerator<readonly Update[]> {
    yield* this.#replica.listBatches();
    let batch = await this.#channel.call("readBatch", "first");
    for (; batch !== undefined; batch = await this.#channel.call("readBatch", "next")) yield selectNameUpdates(batch);
  }

  /** Answers the pending queries first. No query is lost if another process already serves the same clients. */
  async stop(): Promise<void> {
    await this.#resolver.stop();
    // A listener that stayed open here would keep taking connections from the successor.
    this.#sockets.markUnused();
    this.#sockets.closeUnused();
    await Promise.allSettled([this.#channel.call("stop")]);
  }

  /** Resolves after the first attempt to serve each new container. */
  async #attachContainers(): Promise<void> {
    if (!this.#isServing) return;
    const endpoints = [...this.#unattached].flatMap((endpointId) => this.#containers.get(endpointId) ?? []);
    this.#unattached.clear();
    await this.#resolver.attachAll(endpoints);
  }
}
