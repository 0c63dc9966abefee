import { type ClusterNetwork, type ContainerReport, isOnOverlay } from "../inventory/container.ts";
import { type Flagged, isReachable, prefer } from "../inventory/reachable.ts";
import { findShortNames, type Workload } from "../inventory/workload.ts";
import { dcosLabel } from "../lib/dcos/label.ts";
import { isSendableName } from "./name.ts";

/** The part of a workload that has short names. The DNS process saves it, so its keys are a stored format. */
export interface NamedContainer extends Flagged {
  /** The ID of the container's node. */
  readonly owner: string;
  /** Absent in some saved tables. */
  readonly nodeName?: string;
  /** A single-host network has a stand-in for the overlay name; see {@link isSingleHost}. */
  readonly body: Pick<ContainerReport, "id" | "name"> & { readonly networks: readonly ClusterNetwork[] };
}

/** The container that sent a query. */
export interface DnsClient {
  /** Overlay names, or their stand-ins, in order of precedence. The first network that has a name answers. */
  readonly networks: readonly string[];
  /** The container's own addresses in canonical text. They select its links. */
  readonly addresses: readonly string[];
  /** Set if the client has no record, such as a Mesos task, so that only its address reveals its network. */
  readonly isInferred?: true;
}

/** The addresses of a name in canonical text. One of the lists may be empty. */
export interface ShortNameAddresses {
  readonly ipv4: readonly string[];
  readonly ipv6: readonly string[];
  /** True if any of the addresses belongs to a container on this node. */
  readonly isLocal: boolean;
}

/** A container on one network. */
export interface NetworkMember extends Flagged {
  /** The ID of the container's workload. */
  readonly key: string;
  readonly container: NamedContainer;
  readonly network: ClusterNetwork;
}

/** A network as one container sees it. */
export type Scope = Pick<ClusterNetwork, "overlay" | "network" | "links">;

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

const NONE: readonly NetworkMember[] = [];
/** In Swarm, `tasks.SERVICE` lists the replicas instead of the virtual IP. Here, the plain name already does. */
const SWARM_PREFIX = "tasks.";

/** Resolves container names, aliases and links within the networks of the querying container, as Docker does. */
export class ShortNames {
  readonly #options: ShortNamesOptions;
  readonly #byName = new NetworkIndex();
  readonly #byAddress = new NetworkIndex();
  /** The containers of this node by address. */
  readonly #clients = new Map<string, { readonly key: string; readonly client: DnsClient }>();
  readonly #containers = new Map<string, NamedContainer>();
  /** The number of Podman and nerdctl containers, by overlay and runtime network. */
  readonly #cniNetworks = new Map<string, Map<string, number>>();
  /** Every query needs its client's state, which changes only with this node's containers. */
  #states = new WeakMap<DnsClient, ClientState>();

  constructor(options: ShortNamesOptions, containers: Iterable<readonly [string, NamedContainer]> = []) {
    this.#options = options;
    for (const [key, container] of containers) this.set(key, container);
  }

  /** Adds or replaces the container of a workload, or removes it if `container` is undefined. */
  set(key: string, container: NamedContainer | undefined): void {
    const before = this.#containers.get(key);
    if (before !== undefined) this.#index(key, before, "delete");
    if (container === undefined) return void this.#containers.delete(key);
    this.#containers.set(key, container);
    this.#index(key, container, "add");
  }

  /** Returns false until the container's own report is known, which provides its links and its networks' names. */
  knows(client: DnsClient): boolean {
    return this.#describe(client).isKnown;
  }

  hasClients(): boolean {
    return this.#clients.size > 0;
  }

  /** Returns the local container that has a canonical address. Its networks take precedence in order of their names. */
  clientAt(address: string): DnsClient | undefined {
    return this.#clients.get(address)?.client;
  }

  /** Returns true if a container has the canonical address, even if the client cannot resolve its names. */
  isInUse(overlay: string, address: string): boolean {
    return this.#byAddress.get(overlay, address).length > 0;
  }

  /** Returns the client's networks for which the name could be `NAME` or `tasks.NAME`, or end in `.NETWORK`. */
  listCandidateNetworks(client: DnsClient, name: string): string[] {
    const isPlain = !name.includes(".", name.startsWith(SWARM_PREFIX) ? SWARM_PREFIX.length : 0);
    const matches = ({ overlay, network }: Scope): boolean =>
      isPlain || [overlay, network].some((suffix) => name.endsWith(`.${suffix.toLowerCase()}`));
    return this.#scopesOf(client).flatMap((scope) => (matches(scope) ? scope.overlay : []));
  }

  /** Resolves `NAME`, `NAME.NETWORK` or `CONTAINER.NODE.NETWORK`, in any case. Returns undefined if it is unknown. */
  lookup(client: DnsClient, name: string): ShortNameAddresses | undefined {
    const found = this.#findFor(client, name);
    if (found.length === 0) return undefined;
    const addresses = [...new Set(found.flatMap(({ network }) => network.addresses))];
    return {
      ipv4: addresses.filter((address) => !address.includes(":")),
      ipv6: addresses.filter((address) => address.includes(":")),
      isLocal: found.some(this.#isLocal),
    };
  }

  /** Returns true if a client without a record could mean a container on the overlay, unless the overlay is closed. */
  mayResolve(overlay: string, name: string): boolean {
    return !this.#options.isClosed(overlay) && this.find(this.#guessScopes(overlay, name), name).length > 0;
  }

  /** Returns the containers that a name resolves to for a local container on these networks. */
  find(scopes: readonly Scope[], name: string): readonly NetworkMember[] {
    const wanted = normalize(name);
    const found = this.#findNamed(scopes, wanted);
    if (found.length > 0 || !wanted.startsWith(SWARM_PREFIX)) return found;
    return this.#findNamed(scopes, wanted.slice(SWARM_PREFIX.length));
  }

  #findNamed(scopes: readonly Scope[], wanted: string): readonly NetworkMember[] {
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
      const instances = this.#findOnNode(named, wanted.slice(0, dot));
      if (instances.length > 0) return instances;
    }
    return NONE;
  }

  /**
   * Returns a name that resolves only to the holder of a canonical address on one of the client's networks. The name
   * ends in `suffix`, which `lookup` does not accept.
   */
  reverse(client: DnsClient, address: string, suffix = ""): string | undefined {
    for (const scope of this.#scopesOf(client)) {
      const members = this.#byAddress.get(scope.overlay, address);
      const holder = prefer(client.isInferred ? members : this.#visibleIn(scope, members), isReachable).at(-1);
      if (holder !== undefined)
        return this.#nameUniquely(client, client.isInferred ? holder.network : scope, holder, suffix);
    }
    return undefined;
  }

  #findFor(client: DnsClient, name: string): readonly NetworkMember[] {
    if (!client.isInferred) return this.find(this.#scopesOf(client), name);
    return client.networks.flatMap((overlay) => {
      const instances = this.#findInstances(overlay, normalize(name));
      const scopes = this.#guessScopes(overlay, name);
      // A wrong guess would lead the client to another project's container.
      return instances.length === 0 && scopes.length === 1 ? this.find(scopes, name) : instances;
    });
  }

  /** Lists the runtime networks that a container without a record may be on, given that it looks up this name. */
  #guessScopes(overlay: string, name: string): Scope[] {
    if (this.#options.isClosed(overlay)) return [{ overlay, network: overlay }];
    const withName = this.#byName.get(overlay, normalize(name)).map(({ network }) => network.network);
    const networks = new Set([...(this.#cniNetworks.get(overlay)?.keys() ?? [overlay]), ...withName]);
    return [...networks].map((network) => ({ overlay, network }));
  }

  /**
   * A Mesos task is on no runtime network, so it needs a reverse name for the containers of all of them. Only
   * `CONTAINER.NODE.NETWORK` and `ID.NETWORK` cross these networks, because they cannot mix two projects.
   */
  #findInstances(overlay: string, name: string): readonly NetworkMember[] {
    const prefixes = [...name.matchAll(/\./g)].map(({ index }) => name.slice(0, index));
    const hasName = ({ container, network }: NetworkMember): boolean =>
      listInstanceNames(container).some((each) => normalize(`${each}.${network.network}`) === name);
    const named = prefixes.flatMap((prefix) => this.#byName.get(overlay, prefix)).filter(hasName);
    return prefer(named, isReachable).filter((each) => !this.#isSuperseded(each));
  }

  /** A program may pass the name to its peers, so it must not rely on a preference for local or reachable replicas. */
  #nameUniquely(client: DnsClient, scope: Scope, { container }: NetworkMember, suffix: string): string | undefined {
    const { id, name } = container.body;
    const isHolder = ({ container: { owner, body } }: NetworkMember) => owner === container.owner && body.id === id;
    const replicas = this.#visibleIn(scope, this.#byName.get(scope.overlay, normalize(name)));
    const isUnique = !client.isInferred && replicas.every(isHolder);
    const prefixes = [...(isUnique ? [name] : []), ...listInstanceNames(container)];
    const names = prefixes.map((each) => `${each}.${scope.network}`).filter((each) => isSendableName(each + suffix));
    const leadsBack = (each: string): boolean => {
      const found = this.#findFor(client, each);
      return found.length > 0 && found.every(isHolder);
    };
    return (names.find(leadsBack) ?? names[0])?.concat(suffix);
  }

  /** Resolves `CONTAINER.NODE`. Ignores aliases, because another container on that node can have the name as one. */
  #findOnNode(scopes: readonly Scope[], prefix: string): readonly NetworkMember[] {
    const dot = prefix.lastIndexOf(".");
    if (dot < 1) return NONE;
    const [name, node] = [prefix.slice(0, dot), prefix.slice(dot + 1)];
    const members = scopes.flatMap((scope) => this.#visibleIn(scope, this.#byName.get(scope.overlay, name)));
    const named = members.filter(
      ({ container }) => normalize(container.body.name) === name && labelNode(container) === node,
    );
    return prefer(named, isReachable).filter((each) => !this.#isSuperseded(each));
  }

  /** Links take precedence over names. A link also hides the same name on its network while its target is absent. */
  #findExact(scopes: readonly Scope[], name: string): readonly NetworkMember[] {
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

  #replicas(scope: Scope, name: string): readonly NetworkMember[] {
    const named = this.#visibleIn(scope, this.#byName.get(scope.overlay, name));
    const all = named.every(isReachable)
      ? named
      : prefer(named, isReachable).filter((each) => !this.#isSuperseded(each));
    if (all.length < 2 || this.#options.isClosed(scope.overlay)) return all;
    const local = all.filter(this.#isLocal);
    return local.length > 0 ? local : all;
  }

  /** A static address can move to another container while the agent of its previous holder is absent. */
  #isSuperseded(member: NetworkMember): boolean {
    const { overlay, addresses } = member.network;
    return !isReachable(member) && addresses.some((each) => this.#byAddress.get(overlay, each).some(isReachable));
  }

  /** Unrelated projects can each have their own runtime network on one open overlay, and must not mix their names. */
  #visibleIn({ overlay, network }: Scope, members: readonly NetworkMember[]): readonly NetworkMember[] {
    if (members.length === 0 || this.#options.isClosed(overlay)) return members;
    return members.filter((member) => member.network.network === network);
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
    return addresses.flatMap((address) => this.#byAddress.get(overlay, address).findLast(this.#isLocal)?.network ?? []);
  }

  readonly #isLocal = ({ container }: NetworkMember): boolean => container.owner === this.#options.self;

  #countCniNetwork({ overlay, network }: Scope, change: 1 | -1): void {
    const counts = this.#cniNetworks.getOrInsertComputed(overlay, () => new Map());
    const count = (counts.get(network) ?? 0) + change;
    if (count > 0) counts.set(network, count);
    else counts.delete(network);
    if (counts.size === 0) this.#cniNetworks.delete(overlay);
  }

  #index(key: string, container: NamedContainer, operation: "add" | "delete"): void {
    const { name, networks } = container.body;
    for (const member of listMembers(key, container)) {
      for (const each of new Set([name, ...member.network.aliases].map(normalize)))
        this.#byName[operation](each, member);
      for (const address of member.network.addresses) this.#byAddress[operation](address, member);
      if (container.body.id.startsWith("cni.")) this.#countCniNetwork(member.network, operation === "add" ? 1 : -1);
    }
    if (container.owner !== this.#options.self) return;
    this.#states = new WeakMap();
    const addresses = networks.flatMap((network) => network.addresses);
    const client = { networks: [...new Set(networks.map(({ overlay }) => overlay))].sort(), addresses };
    for (const address of addresses) {
      if (operation === "add") this.#clients.set(address, { key, client });
      else if (this.#clients.get(address)?.key === key) this.#clients.delete(address);
    }
  }
}

/** Members by overlay and key, oldest first. */
class NetworkIndex {
  readonly #overlays = new Map<string, Map<string, readonly NetworkMember[]>>();

  get(overlay: string, key: string): readonly NetworkMember[] {
    return this.#overlays.get(overlay)?.get(key) ?? NONE;
  }

  add(key: string, member: NetworkMember): void {
    const { overlay } = member.network;
    const entries = this.#overlays.get(overlay) ?? new Map<string, readonly NetworkMember[]>();
    this.#overlays.set(overlay, entries.set(key, [...this.get(overlay, key), member]));
  }

  delete(key: string, member: NetworkMember): void {
    const { overlay } = member.network;
    const entries = this.#overlays.get(overlay);
    const rest = this.get(overlay, key).filter((other) => other.key !== member.key);
    if (rest.length > 0) entries?.set(key, rest);
    else entries?.delete(key);
    if (entries?.size === 0) this.#overlays.delete(overlay);
  }
}

/** Returns undefined if none of the workload's networks has names that resolve on node `self`. */
export function toNamedContainer(workload: Workload | undefined, self: string): NamedContainer | undefined {
  const container = workload && findShortNames(workload);
  if (workload === undefined || container === undefined) return undefined;
  const { node, nodeName, runtime } = workload;
  const networks = container.networks.flatMap((each): ClusterNetwork[] => {
    if (each.isUnnamed) return [];
    if (isOnOverlay(each)) return [each];
    // Docker and the CNI runtimes can each have a network of this name.
    return node === self ? [{ ...each, overlay: `${runtime === "docker" ? "docker" : "cni"}/${each.network}` }] : [];
  });
  if (networks.length === 0) return undefined;
  const body = { id: container.id, name: container.name, networks };
  return { owner: node, nodeName, body, ...(!isReachable(workload) && { reachable: false }) };
}

/** Lists the domains of all short names that a container adds, other than single labels and `tasks.NAME`. */
export function listShortNameDomains(container: NamedContainer | undefined): string[] {
  if (container === undefined) return [];
  return container.body.networks.flatMap(({ overlay, network, aliases, links = [] }) => {
    const names = [container.body.name, ...aliases, ...links.map(({ alias }) => alias)].map(normalize);
    return [overlay.toLowerCase(), network.toLowerCase(), ...names.filter((name) => name.includes("."))];
  });
}

/** The stand-in for the overlay name of a single-host network has a slash, which no overlay name can have. */
export function isSingleHost({ overlay }: Scope, driver?: "docker" | "cni"): boolean {
  return driver === undefined ? overlay.includes("/") : overlay.startsWith(`${driver}/`);
}

export function listMembers(key: string, container: NamedContainer): NetworkMember[] {
  const flag = !isReachable(container) && { reachable: false as const };
  return container.body.networks.map((network) => ({ key, container, network, ...flag }));
}

/** Two nodes can have the same name, as can two runtimes' containers on one node. The short ID is an alias. */
function listInstanceNames(container: NamedContainer): string[] {
  const { id, name } = container.body;
  return [`${name}.${labelNode(container)}`, id.slice(id.indexOf(".") + 1)];
}

function labelNode({ nodeName, owner }: NamedContainer): string {
  return dcosLabel(nodeName ?? owner);
}

function normalize(name: string): string {
  return (name.endsWith(".") ? name.slice(0, -1) : name).toLowerCase();
}
