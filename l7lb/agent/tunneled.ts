import { listTunnelAddresses } from "../../facts/task-paths.ts";
import type { FactView, Snapshot } from "../../facts/view.ts";
import type { Cancel } from "../../lib/clock.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { formatHost } from "../../lib/net/endpoint.ts";
import type { PoolSource } from "../desired.ts";
import { directive, joinDirectives, word } from "../directive.ts";
import type { Backend, Pool, Server } from "../pool.ts";
import type { Refusal } from "../refusal.ts";

export type TunnelView = Pick<FactView, "snapshot" | "subscribe" | "requiresEncryption" | "hasLeft">;

/** The local tunnel address for each address of another node. Undefined if the tunnel lacks the address family. */
type Sources = ReadonlyMap<string, string | undefined>;

const NO_SOURCES: Sources = new Map();

/**
 * While encryption is required, connects to the servers at other nodes' own addresses from this node's tunnel address.
 * A routing rule sends these connections and their health checks through WireGuard. Without the tunnel, HAProxy cannot
 * bind the address, so it sends no plaintext even before the agent starts or after a ruleset flush.
 */
export class TunneledSource implements PoolSource {
  readonly #source: Required<PoolSource>;
  readonly #unsubscribe: Cancel;
  #sources: Sources;

  constructor(source: Required<PoolSource>, view: TunnelView, self: string, onChange: (backends: string[]) => void) {
    this.#source = source;
    const list = memoLast((nodes: Snapshot["nodes"], assignments: Snapshot["assignments"]) =>
      listSources(nodes, listTunnelAddresses(assignments.get(self)?.body), self, view),
    );
    const read = ({ nodes, assignments }: Snapshot) =>
      view.requiresEncryption ? list(nodes, assignments) : NO_SOURCES;
    this.#sources = read(view.snapshot());
    this.#unsubscribe = view.subscribe((_, snapshot) => {
      const before = this.#sources;
      this.#sources = read(snapshot);
      if (!Bun.deepEquals(before, this.#sources)) onChange([...source.pool().backends.keys()]);
    });
  }

  pool(): Pool {
    const pool = this.#source.pool();
    if (this.#sources.size === 0) return pool;
    return { ...pool, backends: new Map([...pool.backends].map(([name, each]) => [name, this.#addSources(each)])) };
  }

  backend(name: string): Backend | undefined {
    const backend = this.#source.backend(name);
    return backend && this.#addSources(backend);
  }

  prepare(): Promise<void> {
    return this.#source.prepare();
  }

  refusals(): Refusal[] {
    const isComplete = this.#sources.values().every((source) => source !== undefined);
    const backends = isComplete ? [] : [...this.#source.pool().backends.values()];
    const refused = backends.flatMap(({ name, servers }) =>
      servers
        .filter((server) => this.#isRefused(server))
        .map(({ ip }) => ({
          backend: name,
          problem: `encryption is required, but this node has no tunnel address from which to reach the node at ${ip}`,
          remedy: "use the other node's IPv4 address, or run `dcos-net status` to see why this node has no subnet",
        })),
    );
    return [...this.#source.refusals(), ...refused];
  }

  stop(): void {
    this.#unsubscribe();
    this.#source.stop();
  }

  #isRefused({ ip }: Server): boolean {
    return this.#sources.has(ip) && this.#sources.get(ip) === undefined;
  }

  /** The option comes last, so that it overrides a `source` in the server's own options. */
  #addSources(backend: Backend): Backend {
    if (!backend.servers.some(({ ip }) => this.#sources.has(ip))) return backend;
    const servers = backend.servers.flatMap((server) => {
      const source = this.#sources.get(server.ip);
      if (source === undefined) return this.#isRefused(server) ? [] : server;
      const option = directive`source ${word(formatHost(source))}`;
      return { ...server, source, options: server.options ? joinDirectives([server.options, option]) : option };
    });
    return { ...backend, servers };
  }
}

/** An address that several nodes have, such as an anycast address, has no route through the tunnel. */
function listSources(nodes: Snapshot["nodes"], tunnel: readonly string[], self: string, view: TunnelView): Sources {
  const [v4, v6] = tunnel;
  const claims = [...nodes].flatMap(([node, { fact }]) => {
    const { addresses, encryption, tunnelSources = [] } = fact.body;
    const all = view.hasLeft(node) ? [] : [...addresses, ...(encryption?.otherAddresses ?? [])];
    return [...new Set([...all, ...tunnelSources])].map((address) => ({
      address,
      node,
      isAdvertised: all.includes(address) && addresses.includes(address),
      isAnnounced: all.includes(address),
    }));
  });
  const sources = new Map<string, string | undefined>();
  for (const [address, holders] of Map.groupBy(claims, ({ address }) => address)) {
    const isRouted = holders.some(
      ({ isAdvertised, isAnnounced }) => isAdvertised || (isAnnounced && holders.length < 2),
    );
    if (isRouted && holders.every(({ node }) => node !== self)) sources.set(address, address.includes(":") ? v6 : v4);
  }
  return sources;
}
