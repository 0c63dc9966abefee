import { messageOf, NetError } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import type { DockerDriver } from "./driver.ts";
import { DRIVER, type Engine, type EngineNetwork } from "./engine.ts";
import { ADDRESS_SPACE } from "./lease.ts";
import type { DockerOverlay } from "./overlay.ts";
import { planNetworks } from "./overlay-network.ts";

/** Grace period for new records. Docker lists a network or endpoint only after the driver call has returned. */
const GRACE_MS = 60_000;

/** Reconciles Docker's networks with the overlays, and the driver's records with Docker's networks. */
export class Reconciler {
  readonly #engine: Engine;
  readonly #driver: DockerDriver;
  readonly #log: Log;
  #conflicts = "";
  #skipped: readonly string[] = [];
  /** Ids of the endpoints that had no running container at the last pass. */
  #idle: ReadonlySet<string> = new Set();
  #isReachable = true;
  /** Set if a network may have been recreated, leaving stopped containers with a stale network ID. */
  #wasRecreated = true;

  constructor(engine: Engine, driver: DockerDriver, log: Log) {
    this.#engine = engine;
    this.#driver = driver;
    this.#log = log;
  }

  /** Conflicts found in the last pass, if any. */
  get conflicts(): string | undefined {
    return this.#conflicts === "" ? undefined : this.#conflicts;
  }

  /**
   * Runs one pass. `now` is Unix time in ms. If Docker is unavailable, logs the outage once and returns. Other errors
   * throw.
   */
  async pass(overlays: readonly DockerOverlay[], now: number): Promise<void> {
    const networks = await this.#listNetworks();
    if (networks === undefined) return;
    await this.#restoreRecords(networks, overlays);
    this.#removeStaleResources(networks, overlays, now);
    const plan = planNetworks(overlays, networks, await this.#engine.apiVersion());
    this.#reportConflicts([...plan.conflicts, ...(await this.#removeLeakedEndpoints(networks))]);
    for (const reason of plan.skipped) {
      if (!this.#skipped.includes(reason)) this.#log.info("Docker network skipped", { reason });
    }
    this.#skipped = plan.skipped;
    for (const id of plan.remove) {
      await this.#engine.remove(id);
      this.#log.info("Docker network removed", { network: id.slice(0, 12) });
    }
    for (const spec of plan.create) {
      await this.#engine.create(spec);
      this.#wasRecreated = true;
      this.#log.info("Docker network created", { network: spec.name, subnets: spec.pools.map(({ subnet }) => subnet) });
    }
    if (this.#wasRecreated) await this.#reconnect();
  }

  /** Lets stopped containers start again after `docker network prune` removed their network. */
  async #reconnect(): Promise<void> {
    for (const network of await this.#engine.networks()) {
      if (network.driver !== DRIVER) continue;
      const containers = await this.#engine.reconnect(network);
      if (containers.length > 0)
        this.#log.warn("containers put back on a Docker network", { network: network.name, containers });
    }
    this.#wasRecreated = false;
  }

  async #listNetworks(): Promise<readonly EngineNetwork[] | undefined> {
    try {
      const networks = await this.#engine.networks();
      this.#isReachable = true;
      return networks;
    } catch (error) {
      if (!(error instanceof NetError) || (error.code !== "unavailable" && error.code !== "timeout")) throw error;
      if (this.#isReachable) this.#log.info("waiting for the Docker engine", { problem: error.message });
      this.#isReachable = false;
      return undefined;
    }
  }

  /** Rebuilds missing network records, because Docker never repeats CreateNetwork. */
  async #restoreRecords(networks: readonly EngineNetwork[], overlays: readonly DockerOverlay[]): Promise<void> {
    for (const network of networks) {
      if (network.driver !== DRIVER || this.#driver.store.network(network.id) !== undefined) continue;
      try {
        await this.#driver.network.createNetwork({ at: "", fields: buildCreateRequest(network) }, overlays);
        this.#log.warn("record of a Docker network restored", { network: network.name });
      } catch (error) {
        this.#reportConflicts([`network ${network.name} cannot be restored: ${messageOf(error)}`]);
      }
    }
  }

  /**
   * Removes resources that Docker no longer lists. The driver may have missed Docker's delete calls, or Docker may
   * never have sent them.
   */
  #removeStaleResources(networks: readonly EngineNetwork[], overlays: readonly DockerOverlay[], now: number): void {
    const { store, network: driver, ipam } = this.#driver;
    const known = new Map(networks.map(({ id, endpoints }) => [id, new Set(endpoints)]));
    const isOld = ({ createdAt }: { readonly createdAt: number }) => now - createdAt > GRACE_MS;
    for (const endpoint of store.endpoints().filter(isOld)) {
      if (known.get(endpoint.network)?.has(endpoint.id) === true) continue;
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
    for (const { name } of overlays) {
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
  const data = pools.map(({ subnet, gateway, aux }) => {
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
