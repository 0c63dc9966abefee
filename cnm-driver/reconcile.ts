import { messageOf, NetError } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { NULL_IPAM } from "./binding.ts";
import type { DockerDriver } from "./driver.ts";
import { DRIVER, type Engine, type EngineNetwork, type NetworkSpec } from "./engine.ts";
import type { GatewayNetwork } from "./gateway/network.ts";
import { ADDRESS_SPACE } from "./lease.ts";
import { type DockerOverlay, describePools, hasLostOverlay } from "./overlay.ts";
import { findNetworkConflict, isManaged, isOutdated, planNetworks } from "./overlay-network.ts";

/** Grace period for new records. Docker lists a network or endpoint only after the driver call has returned. */
const GRACE_MS = 60_000;
/** Limits the routine endpoint checks, because each check makes Docker load all of its networks. */
const CHECKS_PER_PASS = 16;

/** The reason why containers cannot use an overlay yet. */
export interface NetworkDelay {
  readonly problem: string;
  /** True if the problem needs an operator's action or has already caused a failure, so that waiting is pointless. */
  readonly isBlocked: boolean;
}

/** Reconciles Docker's networks with the overlays, and the driver's records with Docker's networks. */
export class Reconciler {
  readonly #engine: Engine;
  readonly #driver: DockerDriver;
  readonly #log: Log;
  readonly #gateway: GatewayNetwork | undefined;
  #conflicts = "";
  /** The last result for each overlay, and the pools to which the result applies. */
  readonly #results = new Map<string, { readonly pools: string; readonly problem: string | undefined }>();
  /** Ids of the endpoints that had no running container at the last pass. */
  #idle: ReadonlySet<string> = new Set();
  #isReachable = true;
  #listed: readonly EngineNetwork[] = [];
  /** The IDs of the networks whose endpoints the next pass checks. Undefined selects all networks. */
  #due: ReadonlySet<string> | undefined;
  #rotation = 0;
  /** The ID of the default bridge when Docker's data directory was read. Docker recreates that network at its start. */
  #dataRootKey: string | undefined;
  /**
   * The names of recreated networks, whose stopped containers may have a stale network ID. Undefined selects all
   * networks, because the agent may have exited just after it recreated one.
   */
  #recreated: Set<string> | undefined;

  constructor(engine: Engine, driver: DockerDriver, log: Log, gateway?: GatewayNetwork) {
    this.#gateway = gateway;
    this.#engine = engine;
    this.#driver = driver;
    this.#log = log;
  }

  /** Conflicts found in the last pass, if any. */
  get conflicts(): string | undefined {
    return this.#conflicts === "" ? undefined : this.#conflicts;
  }

  /** Docker's networks at the last pass that reached Docker. */
  get listed(): readonly EngineNetwork[] {
    return this.#listed;
  }

  /** Returns undefined once the overlay's Docker network is up to date. */
  findDelay(overlay: DockerOverlay): NetworkDelay | undefined {
    const result = this.#results.get(overlay.name);
    if (result?.pools !== describePools(overlay)) {
      return { problem: "the Docker network has not been created yet", isBlocked: false };
    }
    return result.problem === undefined ? undefined : { problem: `Docker: ${result.problem}`, isBlocked: true };
  }

  /** Replaces a pass while Docker is not running, because there is no Docker network to wait for. */
  skip(overlays: readonly DockerOverlay[]): void {
    this.#results.clear();
    for (const overlay of overlays) this.#recordResult(overlay, undefined);
  }

  /**
   * Runs one pass. `now` is Unix time in ms. If Docker is unavailable, logs the outage once and returns. Other errors
   * throw.
   */
  async pass(overlays: readonly DockerOverlay[], now: number): Promise<void> {
    const recorded = new Set(this.#driver.store.networks().map(({ id }) => id));
    if (this.#driver.lost.list().length > 0) this.#due = undefined;
    const networks = await this.#listNetworks(overlays);
    if (networks === undefined) return this.skip(overlays);
    this.#listed = networks;
    this.#scheduleChecks(networks);
    const plan = planNetworks(overlays, networks, await this.#engine.apiVersion());
    // If a record disappears during the pass, Docker has deleted the network since the listing.
    const unrecorded = networks.filter(({ id }) => !plan.remove.includes(id) && !recorded.has(id));
    const unrestored = await this.#restoreRecords(unrecorded, overlays);
    unrestored.push(...(await this.#restoreEndpoints(networks, now)));
    this.#removeStaleResources(networks, overlays, now);
    const leaked = await this.#removeLeakedEndpoints(networks);
    this.#reportConflicts([...unrestored, ...plan.conflicts, ...this.#findOrphans(networks, overlays), ...leaked]);
    const missing = new Set(plan.create.map(({ name }) => name));
    for (const name of this.#results.keys()) {
      if (overlays.every((overlay) => overlay.name !== name)) this.#results.delete(name);
    }
    for (const overlay of overlays) {
      if (missing.has(overlay.name)) this.#results.delete(overlay.name);
      else this.#recordResult(overlay, findNetworkConflict(overlay, networks));
    }
    for (const id of plan.remove) {
      await this.#engine.remove(id);
      this.#log.info("Docker network removed", { network: id.slice(0, 12) });
    }
    // A network that Docker rejects must not keep the other networks from being created.
    const errors: unknown[] = [];
    await this.#gateway?.reconcile(networks, this.#driver.store, overlays).catch((error) => errors.push(error));
    const created: DockerOverlay[] = [];
    for (const overlay of overlays) {
      const spec = plan.create.find(({ name }) => name === overlay.name);
      if (spec === undefined || this.#isBeingCreated(overlay, networks)) continue;
      await this.#create(overlay, spec).then(
        () => created.push(overlay),
        (error: unknown) => errors.push(error),
      );
    }
    // A network is ready only after its stopped containers can start again.
    if (this.#recreated?.size !== 0) await this.#reconnect().catch((error) => errors.push(error));
    for (const overlay of created) this.#recordResult(overlay, undefined);
    await this.#readDataRoot(networks).catch((error) => errors.push(error));
    if (errors.length > 0) throw errors[0];
  }

  async #readDataRoot(networks: readonly EngineNetwork[]): Promise<void> {
    const key = networks.find(({ name }) => name === "bridge")?.id ?? "";
    if (key === this.#dataRootKey) return;
    await this.#driver.hostnames.setDataRoot(await this.#engine.dataRoot());
    this.#dataRootKey = key;
  }

  /**
   * Returns true if a user is creating a network on the overlay that Docker has not listed yet. That network probably
   * has the overlay's name, and Docker 20.10 would accept a second network with the same name.
   */
  #isBeingCreated({ name }: DockerOverlay, listed: readonly EngineNetwork[]): boolean {
    const { network: driver, store } = this.#driver;
    return (
      driver.pendingOverlays().includes(name) ||
      store
        .networks()
        .some(
          ({ id, overlay, isBound }) =>
            overlay === name && isBound === true && listed.every((network) => network.id !== id),
        )
    );
  }

  async #create(overlay: DockerOverlay, spec: NetworkSpec): Promise<void> {
    try {
      await this.#engine.create(spec);
    } catch (error) {
      this.#recordResult(overlay, messageOf(error));
      throw error;
    }
    this.#recreated?.add(spec.name);
    this.#log.info("Docker network created", { network: spec.name, subnets: spec.pools.map(({ subnet }) => subnet) });
  }

  #recordResult(overlay: DockerOverlay, problem: string | undefined): void {
    this.#results.set(overlay.name, { pools: describePools(overlay), problem });
  }

  /** Returns a message for each user-created network whose overlay was removed. The agent never removes these. */
  #findOrphans(networks: readonly EngineNetwork[], overlays: readonly DockerOverlay[]): string[] {
    return networks.flatMap((network) => {
      const record = this.#driver.store.network(network.id);
      if (record === undefined || isManaged(network) || !hasLostOverlay(overlays, record)) return [];
      return `network ${network.name} belongs to the deleted overlay ${record.overlay}: run \`docker network rm ${network.name}\``;
    });
  }

  /** Lets stopped containers start again after `docker network prune` removed their network. */
  async #reconnect(): Promise<void> {
    for (const network of await this.#engine.networks(() => false)) {
      if (network.driver !== DRIVER || this.#recreated?.has(network.name) === false) continue;
      const containers = await this.#engine.reconnect(network);
      if (containers.length > 0)
        this.#log.warn("containers put back on a Docker network", { network: network.name, containers });
    }
    this.#recreated = new Set();
  }

  /** Selects the networks for the next pass: the next few in turn, and all networks that may have a leaked endpoint. */
  #scheduleChecks(networks: readonly EngineNetwork[]): void {
    const own = networks.filter(({ driver }) => driver === DRIVER).toSorted((a, b) => a.id.localeCompare(b.id));
    if (own.length <= CHECKS_PER_PASS) {
      this.#due = undefined;
      return;
    }
    const start = this.#rotation % own.length;
    this.#rotation = start + CHECKS_PER_PASS;
    const inTurn = [...own, ...own].slice(start, this.#rotation);
    this.#due = new Set([...inTurn, ...own.filter(({ idle }) => idle.length > 0)].map(({ id }) => id));
  }

  async #listNetworks(overlays: readonly DockerOverlay[]): Promise<readonly EngineNetwork[] | undefined> {
    try {
      const networks = await this.#engine.networks(
        (network) => (this.#due?.has(network.id) ?? true) || isOutdated(network, overlays),
      );
      this.#isReachable = true;
      return networks;
    } catch (error) {
      if (!(error instanceof NetError) || (error.code !== "unavailable" && error.code !== "timeout")) throw error;
      if (this.#isReachable) this.#log.info("waiting for the Docker engine", { problem: error.message });
      this.#isReachable = false;
      // Endpoints are most often lost or leaked when Docker restarts.
      this.#due = undefined;
      this.#dataRootKey = undefined;
      return undefined;
    }
  }

  /** Rebuilds missing network records, because Docker never repeats CreateNetwork. Returns the failures. */
  async #restoreRecords(networks: readonly EngineNetwork[], overlays: readonly DockerOverlay[]): Promise<string[]> {
    const problems: string[] = [];
    for (const network of networks) {
      if (network.driver !== DRIVER || this.#driver.store.network(network.id) !== undefined) continue;
      try {
        await this.#driver.network.recordNetwork({ at: "", fields: buildCreateRequest(network) }, overlays);
        this.#log.warn("record of a Docker network restored", { network: network.name });
      } catch (error) {
        problems.push(`network ${network.name} cannot be restored: ${messageOf(error)}`);
      }
    }
    return problems;
  }

  /** Rebuilds the lost records of endpoints, and then their leases. Returns the failures. */
  async #restoreEndpoints(networks: readonly EngineNetwork[], now: number): Promise<string[]> {
    const { store, lost, ipam } = this.#driver;
    const ids = lost.list();
    if (ids.length === 0) return [];
    const problems: string[] = [];
    for (const { id, name, endpoints } of networks) {
      const record = store.network(id);
      if (record === undefined || !endpoints.some((endpoint) => ids.includes(endpoint))) continue;
      try {
        const described = await this.#engine.describeEndpoints(id, ids);
        await Promise.all(described.map((details) => lost.adopt(record, details, now)));
        ipam.restoreLeases(record.overlay);
        this.#log.warn("records of Docker endpoints restored", { network: name, count: described.length });
      } catch (error) {
        problems.push(`the endpoints of network ${name} cannot be restored: ${messageOf(error)}`);
      }
    }
    for (const id of lost.list().filter((each) => networks.every(({ endpoints }) => !endpoints.includes(each)))) {
      lost.discard(id);
      this.#log.warn("Docker endpoint forgotten", { endpoint: id.slice(0, 12) });
    }
    return problems;
  }

  /**
   * Removes resources that Docker no longer lists. The driver may have missed Docker's delete calls, or Docker may
   * never have sent them.
   */
  #removeStaleResources(networks: readonly EngineNetwork[], overlays: readonly DockerOverlay[], now: number): void {
    const { store, network: driver, ipam } = this.#driver;
    const known = new Map(networks.map(({ id, endpoints }) => [id, new Set(endpoints)]));
    const unchecked = new Set(networks.filter(({ isPartial }) => isPartial === true).map(({ id }) => id));
    const isOld = ({ createdAt }: { readonly createdAt: number }) => now - createdAt > GRACE_MS;
    for (const endpoint of store.endpoints().filter(isOld)) {
      if (unchecked.has(endpoint.network) || known.get(endpoint.network)?.has(endpoint.id) === true) continue;
      driver.destroyEndpoint(endpoint);
      this.#log.warn("Docker endpoint forgotten", { endpoint: endpoint.id.slice(0, 12) });
    }
    for (const network of store.networks().filter(isOld)) {
      if (known.has(network.id)) continue;
      driver.deleteNetwork({ at: "", fields: { NetworkID: network.id } });
      this.#log.warn("Docker network forgotten", { network: network.id.slice(0, 12) });
    }
    // If another network driver uses our IPAM driver, we cannot determine which leases are in use.
    if (networks.some(({ driver: name, ipamDriver }) => ipamDriver === DRIVER && name !== DRIVER)) return;
    // Leases are checked in the same rotation as endpoints.
    const deferred = new Set(store.networks().flatMap(({ id, overlay }) => (unchecked.has(id) ? overlay : [])));
    for (const { id, overlay } of store.networks()) if (!unchecked.has(id)) deferred.delete(overlay);
    for (const { name } of overlays.filter(({ name }) => !deferred.has(name))) {
      const freed = ipam.collect(name);
      if (freed.length > 0) this.#log.warn("Docker leases given back", { overlay: name, count: freed.length });
    }
  }

  /**
   * Removes endpoints that Docker leaked and returns a message for each leaked endpoint that remains. Docker leaks an
   * endpoint if the endpoint's container exits before Docker has loaded this driver, and the endpoint then blocks the
   * container's name. An endpoint counts as leaked only if it has no running container in two consecutive passes, which
   * excludes containers that are starting or stopping.
   */
  async #removeLeakedEndpoints(networks: readonly EngineNetwork[]): Promise<string[]> {
    const problems: string[] = [];
    const previouslyIdle = this.#idle;
    this.#idle = new Set(networks.flatMap(({ idle }) => idle.map(({ id }) => id)));
    for (const { id: network, name, idle } of networks) {
      for (const endpoint of idle.filter(({ id }) => previouslyIdle.has(id))) {
        if (await this.#engine.removeEndpoint(network, endpoint)) {
          this.#log.warn("Docker endpoint without container removed", { network: name, container: endpoint.name });
        } else {
          problems.push(`container ${endpoint.name} cannot start because of a stale endpoint: restart Docker`);
        }
      }
    }
    return problems;
  }

  /** Logs the conflicts when they change. */
  #reportConflicts(conflicts: readonly string[]): void {
    const text = conflicts.join("; ");
    if (text !== "" && text !== this.#conflicts) this.#log.warn("Docker networks", { problems: conflicts });
    this.#conflicts = text;
  }
}

/** Reconstructs the network's original CreateNetwork request. */
function buildCreateRequest({
  id,
  internal,
  options,
  pools,
  ipamDriver,
}: EngineNetwork): Readonly<Record<string, unknown>> {
  // Docker does not always list the placeholder pool of the `null` IPAM driver.
  const listed = ipamDriver === NULL_IPAM ? [{ subnet: "0.0.0.0/0", gateway: undefined, aux: {} }] : pools;
  const data = listed.map(({ subnet, gateway, aux }) => {
    const length = subnet.slice(subnet.indexOf("/"));
    const prefix = (address: string) => (address.includes("/") ? address : `${address}${length}`);
    const reserved = Object.entries(aux).map(([name, address]) => [name, prefix(address)]);
    return {
      AddressSpace: ipamDriver === DRIVER ? ADDRESS_SPACE : ipamDriver,
      Pool: subnet,
      ...(gateway === undefined ? {} : { Gateway: prefix(gateway) }),
      AuxAddresses: Object.fromEntries(reserved),
    };
  });
  return {
    NetworkID: id,
    Options: { "com.docker.network.generic": options, ...(internal ? { "com.docker.network.internal": true } : {}) },
    IPv4Data: data.filter(({ Pool }) => !Pool.includes(":")),
    IPv6Data: data.filter(({ Pool }) => Pool.includes(":")),
  };
}
