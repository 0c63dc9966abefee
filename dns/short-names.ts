import type { EndpointFact } from "../facts/fact.ts";
import type { ClusterNetwork, ContainerReport } from "../inventory/container.ts";
import { type Flagged, isReachable, prefer } from "../inventory/reachable.ts";
import type { Changes } from "../lib/collections/delta.ts";
import { Subscribers } from "../lib/scheduling/subscribers.ts";

/** The container that sent a query. */
export interface DnsClient {
  /** Overlay names in order of precedence. The first network that has a name answers for that name. */
  readonly networks: readonly string[];
  /** The container's own overlay addresses in canonical text. They select its links. */
  readonly addresses: readonly string[];
}

/** The addresses of a name in canonical text. One of the lists may be empty. */
export interface ShortNameAddresses {
  readonly ipv4: readonly string[];
  readonly ipv6: readonly string[];
  /** True if any of the addresses belongs to a container on this node. */
  readonly isLocal: boolean;
}

/** A container on one network. */
export interface Attachment extends Flagged {
  /** ID of the container's node. */
  readonly node: string;
  readonly endpoint: ContainerReport<ClusterNetwork>;
  readonly network: ClusterNetwork;
}

/** A network as one container sees it. */
export type Scope = Pick<ClusterNetwork, "overlay" | "network" | "links">;

/** The part of a snapshot or delta that holds the endpoints. */
export interface EndpointTables<T = { values(): Iterable<EndpointFact> }> {
  readonly endpoints: T;
}

export interface EndpointView {
  snapshot(): EndpointTables;
  subscribe(reader: (delta: EndpointTables<Changes<EndpointFact>>) => void): () => void;
}

export interface ShortNamesOptions {
  /** This node's ID. */
  readonly self: string;
  /** On a closed network, a name resolves to all replicas. On an open network, local containers take precedence. */
  readonly isClosed: (overlay: string) => boolean;
}

interface ClientState {
  readonly isKnown: boolean;
  readonly scopes: readonly Scope[];
}

const NONE: readonly Attachment[] = [];

/** Resolves container names, aliases and links within the networks of the querying container, as Docker does. */
export class ShortNames {
  readonly #options: ShortNamesOptions;
  readonly #byName = new NetworkIndex();
  readonly #byAddress = new NetworkIndex();
  /** The containers of this node by address. */
  readonly #clients = new Map<string, ContainerReport<ClusterNetwork>>();
  readonly #listeners = new Subscribers();
  /** Every query needs its client's state, which changes only with this node's endpoints. */
  #states = new WeakMap<DnsClient, ClientState>();

  constructor(options: ShortNamesOptions, tables?: EndpointTables) {
    this.#options = options;
    if (tables !== undefined) this.#load(tables);
  }

  /** Loads the view's endpoints and applies its future changes. Returns an unsubscribe function. */
  follow(view: EndpointView): () => void {
    this.#load(view.snapshot());
    return view.subscribe((delta) => this.#apply(delta));
  }

  /** Calls `listener` after each change, during the view's update. Returns an unsubscribe function. */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener);
  }

  /** Returns false until the container's own endpoint is known, which provides its links and its networks' names. */
  knows(client: DnsClient): boolean {
    return this.#describe(client).isKnown;
  }

  hasClients(): boolean {
    return this.#clients.size > 0;
  }

  /** Returns the local container that has a canonical address. Its networks take precedence in order of their names. */
  clientAt(address: string): DnsClient | undefined {
    const networks = this.#clients.get(address)?.networks;
    if (networks === undefined) return undefined;
    const overlays = new Set(networks.map(({ overlay }) => overlay));
    return { networks: [...overlays].sort(), addresses: networks.flatMap(({ addresses }) => addresses) };
  }

  /** Resolves `NAME` or `NAME.NETWORK`, in any case. Returns undefined if none of the client's networks has the name. */
  lookup(client: DnsClient, name: string): ShortNameAddresses | undefined {
    const found = this.find(this.#scopesOf(client), name);
    if (found.length === 0) return undefined;
    const addresses = [...new Set(found.flatMap(({ network }) => network.addresses))];
    return {
      ipv4: addresses.filter((address) => !address.includes(":")),
      ipv6: addresses.filter((address) => address.includes(":")),
      isLocal: found.some(({ node }) => node === this.#options.self),
    };
  }

  /** Returns the containers that a name resolves to for a local container on these networks. */
  find(scopes: readonly Scope[], name: string): readonly Attachment[] {
    const wanted = normalize(name);
    const found = this.#findExact(scopes, wanted);
    if (found.length > 0) return found;
    // Container names and network names may both contain dots, so any dot can be the separator.
    for (let dot = wanted.lastIndexOf("."); dot > 0; dot = wanted.lastIndexOf(".", dot - 1)) {
      const suffix = wanted.slice(dot + 1);
      const named = scopes.filter(
        ({ overlay, network }) => overlay.toLowerCase() === suffix || network.toLowerCase() === suffix,
      );
      if (named.length === 0) continue;
      const qualified = this.#findExact(named, wanted.slice(0, dot));
      if (qualified.length > 0) return qualified;
    }
    return NONE;
  }

  /** Returns `CONTAINER.NETWORK` for a canonical address on one of the client's networks. */
  reverse(client: DnsClient, address: string): string | undefined {
    for (const scope of this.#scopesOf(client)) {
      const holder = prefer(this.#visibleIn(scope, this.#byAddress.get(scope.overlay, address)), isReachable).at(-1);
      if (holder !== undefined) return `${holder.endpoint.name}.${scope.network}`;
    }
    return undefined;
  }

  /** Links take precedence over names. A link also hides the same name on its network while its target is absent. */
  #findExact(scopes: readonly Scope[], name: string): readonly Attachment[] {
    const linkIn = ({ links }: Scope) => links?.find(({ alias }) => normalize(alias) === name);
    for (const scope of scopes) {
      const link = linkIn(scope);
      const found = link === undefined ? NONE : this.#replicas(scope, normalize(link.target));
      if (found.length > 0) return found;
    }
    for (const scope of scopes) {
      const found = linkIn(scope) === undefined ? this.#replicas(scope, name) : NONE;
      if (found.length > 0) return found;
    }
    return NONE;
  }

  #replicas(scope: Scope, name: string): readonly Attachment[] {
    const named = this.#visibleIn(scope, this.#byName.get(scope.overlay, name));
    const all = named.every(isReachable)
      ? named
      : prefer(named, isReachable).filter((each) => !this.#isSuperseded(each));
    if (all.length < 2 || this.#options.isClosed(scope.overlay)) return all;
    const local = all.filter(({ node }) => node === this.#options.self);
    return local.length > 0 ? local : all;
  }

  /** A static address can move to another container while the agent of its previous holder is absent. */
  #isSuperseded(attachment: Attachment): boolean {
    const { overlay, addresses } = attachment.network;
    return !isReachable(attachment) && addresses.some((each) => this.#byAddress.get(overlay, each).some(isReachable));
  }

  /** Unrelated projects can each have their own runtime network on one open overlay, and must not mix their names. */
  #visibleIn({ overlay, network }: Scope, attachments: readonly Attachment[]): readonly Attachment[] {
    if (attachments.length === 0 || this.#options.isClosed(overlay)) return attachments;
    return attachments.filter((attachment) => attachment.network.network === network);
  }

  #scopesOf(client: DnsClient): readonly Scope[] {
    return this.#describe(client).scopes;
  }

  #describe(client: DnsClient): ClientState {
    let state = this.#states.get(client);
    if (state !== undefined) return state;
    const own = client.networks.map((overlay) => ({ overlay, networks: this.#ownNetworks(client, overlay) }));
    state = {
      isKnown: own.every(({ networks }) => networks.length > 0),
      scopes: own.flatMap(({ overlay, networks }): readonly Scope[] =>
        networks.length > 0 ? networks : [{ overlay, network: overlay }],
      ),
    };
    this.#states.set(client, state);
    return state;
  }

  #ownNetworks({ addresses }: DnsClient, overlay: string): ClusterNetwork[] {
    const isOwn = ({ node }: Attachment): boolean => node === this.#options.self;
    return addresses.flatMap((address) => this.#byAddress.get(overlay, address).findLast(isOwn)?.network ?? []);
  }

  #load({ endpoints }: EndpointTables): void {
    for (const fact of endpoints.values()) this.#index(fact, "add");
  }

  #apply({ endpoints: { added, changed, removed } }: EndpointTables<Changes<EndpointFact>>): void {
    if (added.length + changed.length + removed.length === 0) return;
    for (const { value } of removed) this.#index(value, "delete");
    for (const { before } of changed) this.#index(before, "delete");
    for (const { after } of changed) this.#index(after, "add");
    for (const { value } of added) this.#index(value, "add");
    this.#listeners.notify();
  }

  #index(fact: EndpointFact, operation: "add" | "delete"): void {
    if (fact.owner === this.#options.self) this.#states = new WeakMap();
    for (const attachment of listAttachments(fact)) {
      const { endpoint, network } = attachment;
      for (const name of new Set([endpoint.name, ...network.aliases].map(normalize)))
        this.#byName[operation](name, attachment);
      for (const address of network.addresses) this.#byAddress[operation](address, attachment);
      if (fact.owner !== this.#options.self) continue;
      for (const address of network.addresses) {
        if (operation === "add") this.#clients.set(address, endpoint);
        else if (this.#clients.get(address)?.id === endpoint.id) this.#clients.delete(address);
      }
    }
  }
}

/** Attachments by overlay and key, oldest first. */
class NetworkIndex {
  readonly #overlays = new Map<string, Map<string, readonly Attachment[]>>();

  get(overlay: string, key: string): readonly Attachment[] {
    return this.#overlays.get(overlay)?.get(key) ?? NONE;
  }

  add(key: string, attachment: Attachment): void {
    const { overlay } = attachment.network;
    const entries = this.#overlays.get(overlay) ?? new Map<string, readonly Attachment[]>();
    this.#overlays.set(overlay, entries.set(key, [...this.get(overlay, key), attachment]));
  }

  delete(key: string, { node, endpoint, network: { overlay } }: Attachment): void {
    const entries = this.#overlays.get(overlay);
    const rest = this.get(overlay, key).filter((other) => other.node !== node || other.endpoint.id !== endpoint.id);
    if (rest.length > 0) entries?.set(key, rest);
    else entries?.delete(key);
    if (entries?.size === 0) this.#overlays.delete(overlay);
  }
}

export function listAttachments(fact: EndpointFact): Attachment[] {
  const { owner: node, body: endpoint } = fact;
  return endpoint.networks.map((network) => ({
    node,
    endpoint,
    network,
    ...(!isReachable(fact) && { reachable: false }),
  }));
}

function normalize(name: string): string {
  return (name.endsWith(".") ? name.slice(0, -1) : name).toLowerCase();
}
