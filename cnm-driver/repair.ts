import type { TableCache } from "../firewall/firewall.ts";
import type { Kernel, Link } from "../kernel/kernel.ts";
import { currentLinks } from "../kernel/listings.ts";
import { formatPrefix, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import { sameItems } from "../lib/collections/memo.ts";
import { messageOf, tryOr } from "../lib/error.ts";
import type { Services } from "../lib/services.ts";
import { ensureBridge } from "./bridge.ts";
import type { DockerDriver } from "./driver.ts";
import {
  addEndpointFirewall,
  buildFirewallSpec,
  type EndpointFirewallSpec,
  hasEndpointFirewall,
} from "./endpoint-firewall.ts";
import { ensurePair, hasPair, hostVethName, isAttached } from "./endpoint-link.ts";
import { buildBridgeSpec } from "./network.ts";
import { type DockerOverlay, hasLostOverlay, resolveOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

/** Limits the cost of a pass that follows no change. */
const BRIDGES_PER_QUIET_PASS = 8;

export interface RepairDependencies extends Pick<Services, "files" | "log"> {
  readonly kernel: Kernel;
  readonly driver: DockerDriver;
  /** Called after an endpoint's lost firewall entries were restored. */
  readonly onRestored?: (() => void) | undefined;
}

/** Kernel state that one pass reads once for all endpoints. */
interface PassState {
  /** The links at the start of the pass. A repair reads its links again. */
  readonly links: ReadonlyMap<string, Link>;
  readonly tables: TableCache;
}

/** The overlay's settings on which a network's bridge and the firewall entries of its endpoints depend. */
interface AppliedSettings {
  /** The ranges that are exempt from masquerading. */
  readonly ranges: string;
  readonly bindsAddresses: boolean;
  readonly mtu: number;
}

/** Repairs drift in recorded networks and endpoints: bridges, addresses, bridge ports, masquerading and host ports. */
export class Repairer {
  readonly #dependencies: RepairDependencies;
  /** The settings that every endpoint's entries reflect, by network ID. */
  #applied: ReadonlyMap<string, AppliedSettings> = new Map();
  /** The inputs of the last pass, if it succeeded. */
  #syncedInputs: readonly unknown[] | undefined;
  #nextTurn = 0;

  constructor(dependencies: RepairDependencies) {
    this.#dependencies = dependencies;
  }

  /** Attempts every repair, then throws the first error. */
  pass(overlays: readonly DockerOverlay[]): void {
    const inputs = this.#readInputs(overlays);
    const previous = this.#syncedInputs;
    this.#syncedInputs = undefined;
    if (previous && inputs && sameItems(previous, inputs)) this.#repairBridgesInTurn(overlays);
    else this.#repairAll(overlays);
    this.#syncedInputs = inputs;
  }

  /** Returns the inputs of a complete pass, or undefined if their changes cannot be detected. */
  #readInputs(overlays: readonly DockerOverlay[]): readonly unknown[] | undefined {
    const { kernel, driver } = this.#dependencies;
    const networks = driver.store.networks();
    if (networks.length === 0 || networks.some(({ id }) => driver.network.isSaving(id))) return undefined;
    return tryOr(
      () => [kernel.revision(), kernel.nftables.generation(), overlays, ...networks, ...driver.store.endpoints()],
      undefined,
    );
  }

  /** A bridge's sysctls and reserved leases can change without a notification. */
  #repairBridgesInTurn(overlays: readonly DockerOverlay[]): void {
    const networks = this.#dependencies.driver.store.networks();
    const start = this.#nextTurn < networks.length ? this.#nextTurn : 0;
    this.#nextTurn = start + BRIDGES_PER_QUIET_PASS;
    try {
      for (const network of networks.slice(start, this.#nextTurn))
        if (!hasLostOverlay(overlays, network)) this.#repairNetwork(network, overlays);
    } catch {
      this.#repairAll(overlays);
    }
  }

  #repairAll(overlays: readonly DockerOverlay[]): void {
    const { kernel, driver } = this.#dependencies;
    const problems: string[] = [];
    const attempt = (what: string, action: () => void): void => {
      try {
        action();
      } catch (error) {
        problems.push(`${what}: ${messageOf(error)}`);
      }
    };
    const links = driver.store.endpoints().length === 0 ? [] : currentLinks(kernel);
    const state: PassState = { links: new Map(links.map((link) => [link.name, link])), tables: new Map() };
    const applied = new Map<string, AppliedSettings>();
    for (const network of driver.store.networks()) {
      // The reconciler removes or reports such a network.
      if (hasLostOverlay(overlays, network)) continue;
      // CreateNetwork is about to create the bridge, which is not drift.
      if (driver.network.isSaving(network.id)) continue;
      const { overlayRanges, guard, mtu } = resolveOverlay(overlays, network);
      applied.set(network.id, {
        ranges: formatRanges(overlayRanges),
        bindsAddresses: guard?.bindAddresses === true,
        mtu,
      });
      attempt(`network ${network.id.slice(0, 12)}`, () => this.#repairNetwork(network, overlays));
      for (const endpoint of driver.store.endpoints(network.id)) {
        attempt(`endpoint ${endpoint.id.slice(0, 12)}`, () => this.#repairEndpoint(network, endpoint, overlays, state));
      }
    }
    // Keep a change pending until it has been applied to every endpoint.
    if (problems.length > 0) throw new Error(`${problems[0]}${formatRemainder(problems.length - 1)}`);
    this.#applied = applied;
  }

  #repairNetwork(network: NetworkRecord, overlays: readonly DockerOverlay[]): void {
    const { kernel, driver, log } = this.#dependencies;
    const overlay = resolveOverlay(overlays, network);
    const hasNewMtu = overlay.mtu !== (this.#applied.get(network.id) ?? overlay).mtu;
    if (ensureBridge(kernel, buildBridgeSpec(network, overlay.mtu)) && !hasNewMtu) {
      log.warn("Docker bridge repaired", { bridge: network.bridge, overlay: overlay.name });
    }
    if (network.isLocal === true || network.isFlat === true) return;
    for (const { pool, gateway, aux } of network.pools) {
      const own = { pool: parsePrefix(pool), gateway: parseIp(gateway) };
      for (const address of aux) driver.ipam.keep(overlay.name, { ...own, range: own.pool }, parseIp(address));
    }
  }

  #repairEndpoint(
    network: NetworkRecord,
    endpoint: EndpointRecord,
    overlays: readonly DockerOverlay[],
    { links, tables }: PassState,
  ): void {
    const { kernel, driver, log } = this.#dependencies;
    const overlay = resolveOverlay(overlays, network);
    const { bridge, isolated } = network;
    const isInSync = isAttached(endpoint.id, links.get(hostVethName(endpoint.id)), links.get(bridge));
    // A missing veth pair means that the container is gone, so do not recreate it.
    if (!isInSync && !hasPair(kernel, endpoint.id)) return;
    const spec = { endpoint: endpoint.id, bridge, mac: endpoint.mac, mtu: network.mtu ?? overlay.mtu, isolated };
    const linkRepaired = !isInSync && ensurePair(kernel, spec);
    const current = driver.network.rebindPorts(network, endpoint);
    if (current !== endpoint) tables.clear();
    const firewallRepaired = this.#repairFirewall(buildFirewallSpec(network, current, overlay), tables);
    if (firewallRepaired) this.#dependencies.onRestored?.();
    if (linkRepaired || firewallRepaired)
      log.warn("Docker endpoint repaired", { endpoint: endpoint.id.slice(0, 12), bridge });
  }

  /** Restores or updates the endpoint's firewall entries. Returns true if an entry was lost. */
  #repairFirewall(spec: EndpointFirewallSpec, tables: TableCache): boolean {
    const { kernel, files } = this.#dependencies;
    const applied = this.#applied.get(spec.network.id);
    const isIncomplete = !hasEndpointFirewall(kernel, spec, tables);
    // The binding that a new policy requires is missing, but it was not lost.
    const previous = applied?.bindsAddresses === false ? { ...spec, bindsAddresses: false } : spec;
    const hasLostEntry = isIncomplete && !hasEndpointFirewall(kernel, previous, tables);
    if (isIncomplete) tables.clear();
    if (isIncomplete || formatRanges(spec.overlayRanges) !== applied?.ranges) addEndpointFirewall(kernel, files, spec);
    return hasLostEntry;
  }
}

function formatRanges(ranges: readonly Prefix[]): string {
  return ranges.map(formatPrefix).join();
}

function formatRemainder(count: number): string {
  return count === 0 ? "" : ` (and ${count} more)`;
}
