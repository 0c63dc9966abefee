import { parseNetworkPool } from "../../../agent/config/kinds.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import {
  changeNetwork,
  desiredNetwork,
  storeNetworkChange,
  toSpecs,
} from "../../../cluster/allocation/desired-network.ts";
import { requireNoObstacles } from "../../../cluster/allocation/reconfigure.ts";
import type { Registry } from "../../../cluster/allocation/registry.ts";
import { type ChangeSource, nodeName, noLeaderError, queryLiveNodes } from "../../../cluster/change-support.ts";
import type { OperatorChange } from "../../../cluster/definition/changes/operator-change.ts";
import { isDcosOverlay } from "../../../cluster/definition/kinds/dcos.ts";
import { type OverlaySpec, overlayKind } from "../../../cluster/definition/kinds/overlay.ts";
import type { UsedRange } from "../../../cluster/networks/free-range.ts";
import { listDnsAddresses } from "../../../cluster/networks/name-servers.ts";
import { parseVipSettings, vipRanges } from "../../../cluster/networks/vip-pools.ts";
import { type Family, formatIp, formatPrefix, hostPrefix, parseIp, parsePrefix } from "../../../lib/address.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { NetError } from "../../../lib/error.ts";
import { formatList } from "../../../lib/log.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import { formatCount } from "../../../lib/text/count.ts";
import type { EnsureRequest, NetworkRequest, NetworkResult } from "../../api/networks.ts";
import { requireMatchingNetwork } from "./ensure.ts";
import { COUNT_CONTAINERS, LIST_USED_RANGES } from "./methods.ts";
import { changesAccess, planOverlay, type WriteRequest } from "./plan.ts";
import { waitUntilReady } from "./readiness.ts";
import { networkNotFoundError } from "./report.ts";
import { requireUnusedAddresses } from "./static-addresses.ts";

/** The time allowed for the leader or the nodes to apply one step. */
const STEP_TIMEOUT_MS = 6000;
/** A request that has waited this long is rejected, so that it cannot take effect after its client has given up. */
const MAX_QUEUE_MS = 12_000;
const VERBS = { create: "create", ensure: "create", update: "update", delete: "remove" } as const;
const DCOS_REMEDY =
  "change dcos_overlay_network in the DC/OS config.yaml; the cluster applies the change automatically";

type NetworkChange = Exclude<NetworkRequest, EnsureRequest>;

export type NetworkChangesOptions = Pick<FeatureContext, "config" | "clock" | "log"> & {
  readonly source: ChangeSource;
};

export function describeRequest({ action, name }: NetworkRequest): string {
  return `${VERBS[action]} network ${JSON.stringify(name)}`;
}

/** Returns the number of containers that a node last published for an overlay. */
export function publishedCount({ facts }: ChangeSource, node: string, overlay: string): number | undefined {
  return facts.view.snapshot().statuses.get(`${node}/${overlay}`)?.body.containers;
}

/** Throws a NetError `conflict` if DC/OS defines the overlay, because the leader would revert any change. */
function rejectDcosOverlay({ dcos, definition }: ChangeSource, name: string, tried: string): void {
  if (dcos?.follower === undefined || !isDcosOverlay(definition, name)) return;
  throw new NetError("conflict", {
    tried,
    reason: `DC/OS defines the overlay ${name}`,
    remedy: DCOS_REMEDY,
  });
}

/** Executes requests on the leader, one at a time, so that concurrent requests cannot take the same name or range. */
export class NetworkChanges {
  readonly #options: NetworkChangesOptions;
  #queue: Promise<unknown> = Promise.resolve();
  #queued = 0;
  #isStopped = false;

  constructor(options: NetworkChangesOptions) {
    this.#options = options;
  }

  get isBusy(): boolean {
    return this.#queued > 0;
  }

  async run(request: NetworkRequest): Promise<NetworkResult> {
    if (request.action === "ensure") return this.#ensure(request);
    const { source, log } = this.#options;
    const { action, name, dryRun = false } = request;
    const tried = describeRequest(request);
    const change = source.definition.changes.open({ tried, force: request.force ?? false, needsLeader: true });
    await change.admit();
    const hostRanges = action === "delete" ? [] : await this.#listHostRanges();
    const spec = await this.#enqueue(tried, () =>
      request.action === "delete" ? this.#remove(request, change) : this.#write(request, hostRanges, change),
    );
    const network = { name, ...spec };
    if (dryRun) return { network, dryRun, pendingOn: [] };
    log.info("network changed", { action, ...network });
    const [receipt] = await Promise.all([
      change.confirm(),
      this.#waitFor(() => !this.#listPending(request).some((id) => this.#isAlive(id))),
    ]);
    const unready = action === "delete" ? [] : await this.#waitUntilReady(name, spec);
    const pending = new Set([...this.#listPending(request), ...unready]);
    return { network, dryRun, pendingOn: [...pending].map((id) => nodeName(source, id)).sort(), receipt };
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Does not wait for the other nodes, because a container start may be waiting for the result. */
  async #ensure(request: EnsureRequest): Promise<NetworkResult> {
    const { source, log } = this.#options;
    const { name, dryRun = false } = request;
    const tried = describeRequest(request);
    const isNew = source.definition.get(overlayKind, name)?.spec === undefined;
    const change = source.definition.changes.open({ tried, force: undefined });
    if (isNew) await change.admit();
    const hostRanges = await this.#listHostRanges();
    return this.#enqueue(tried, async () => {
      const { network: inEffect } = this.#registry(tried);
      const existing =
        toSpecs(desiredNetwork(source.definition, inEffect)).overlays.get(name) ?? toSpecs(inEffect).overlays.get(name);
      if (existing !== undefined) requireMatchingNetwork({ name, ...existing }, request);
      const network = {
        name,
        ...(existing ?? (await this.#write({ ...request, action: "create" }, hostRanges, change))),
      };
      const created = existing === undefined;
      if (created && !dryRun) log.info("network changed", { action: "create", ...network });
      return { network, dryRun, pendingOn: [], created };
    });
  }

  #isAlive(id: string): boolean {
    return this.#options.source.facts.view.snapshot().nodes.get(id)?.liveness === "alive";
  }

  #enqueue<T>(tried: string, work: () => Promise<T>): Promise<T> {
    const { clock } = this.#options;
    const deadline = clock.monotonic() + MAX_QUEUE_MS;
    this.#queued += 1;
    const result = this.#queue.then(() => {
      if (clock.monotonic() <= deadline) return work();
      throw new NetError("busy", {
        tried,
        reason: "the leader is busy with other network changes",
        remedy: "try again",
      });
    });
    this.#queue = Promise.allSettled([result]).then(() => {
      this.#queued -= 1;
    });
    return result;
  }

  async #write(request: WriteRequest, hostRanges: readonly UsedRange[], change: OperatorChange): Promise<OverlaySpec> {
    const { tried } = change;
    const { source, config } = this.#options;
    const { action, name } = request;
    if (action === "create" && !profileOf(config).containers) {
      const reason = "in the DC/OS mode, Mesos creates the networks";
      throw new NetError("unsupported", { tried, reason, remedy: DCOS_REMEDY });
    }
    const registry = this.#registry(tried);
    const network = desiredNetwork(source.definition, registry.network);
    const exists = [...network.overlays, ...registry.network.overlays].some((overlay) => overlay.name === name);
    if (action === "update" && !exists) throw networkNotFoundError(tried);
    if (action === "create" && exists) {
      const remedy = `see \`dcos-net network inspect ${name}\``;
      throw new NetError("already-exists", { tried, reason: "the network already exists", remedy });
    }
    const nodes = [...registry.records.values()].filter(
      ({ allocationRequest }) => allocationRequest.allocateSubnet,
    ).length;
    // An update of a network whose removal is pending cancels the removal.
    const base = network.overlays.some((overlay) => overlay.name === name) || !exists ? network : registry.network;
    const spec = planOverlay({
      request,
      network: base,
      hostRanges,
      reserved: this.#listReservedRanges(registry),
      upstreams: this.#listUpstreams(),
      pool: parseNetworkPool(config.network_pool) ?? [],
      lane: source.master()?.lane?.(),
      nodes,
      tried,
    });
    if (spec.closed && !profileOf(config).nftables) {
      throw new NetError("unsupported", { tried, reason: "the DC/OS mode does not support closed networks" });
    }
    const inEffect = toSpecs(network).overlays.get(name);
    if (exists && !Bun.deepEquals({ ...inEffect, isolated: false }, { ...spec, isolated: false }))
      rejectDcosOverlay(source, name, tried);
    const next = changeNetwork(network, { overlays: new Map([[name, spec]]) }, tried);
    requireNoObstacles(registry, next, (node, overlay) => publishedCount(source, node, overlay));
    const applied = toSpecs(registry.network).overlays.get(name);
    requireUnusedAddresses(source, name, applied?.static ?? [], spec.static ?? [], tried);
    if (changesAccess(applied, spec)) await this.#requireUnused(request, tried);
    const addsFamily =
      applied !== undefined && listFamilies(spec).some((each) => !listFamilies(applied).includes(each));
    if (addsFamily && request.force !== true) await this.#requireNoDockerContainers(name, tried);
    if (request.dryRun !== true) await this.#apply(name, spec, change);
    return spec;
  }

  async #remove(request: NetworkChange, change: OperatorChange): Promise<OverlaySpec> {
    const { tried } = change;
    const { source } = this.#options;
    const { name, dryRun } = request;
    const { network } = this.#registry(tried);
    const applied = toSpecs(network).overlays.get(name);
    const spec = applied ?? source.definition.get(overlayKind, name)?.spec;
    if (spec === undefined) throw networkNotFoundError(tried);
    rejectDcosOverlay(source, name, tried);
    if (applied !== undefined && network.overlays.length === 1) {
      const remedy = "create another network first";
      throw new NetError("conflict", { tried, reason: "a cluster needs at least one network", remedy });
    }
    const respondingNodes = await this.#requireUnused(request, tried);
    if (dryRun) return spec;
    if (applied === undefined) {
      await this.#apply(name, undefined, change);
      return spec;
    }
    try {
      // The leader removes only a disabled overlay. Disabling it also makes each node publish its container count.
      await this.#apply(name, { ...applied, enabled: false }, change);
      const holders = this.#listHolders(name, tried);
      // The published count of a live node that did not respond may be stale, so that node gets the full timeout.
      const isCurrent = (id: string): boolean => respondingNodes.has(id) || !this.#isAlive(id);
      await this.#waitFor(() => holders.every((id) => isCurrent(id) && publishedCount(source, id, name) === 0));
      await this.#requireUnused(request, tried);
    } catch (error) {
      if (!this.#isStopped) await this.#store(name, applied, change);
      throw error;
    }
    await this.#apply(name, undefined, change);
    return spec;
  }

  /**
   * Throws if the network may still have containers. Queries each live node for its container count, and uses the last
   * published count of any node that does not respond. Returns the IDs of the nodes that responded.
   */
  async #requireUnused({ name, force }: NetworkChange, tried: string): Promise<ReadonlySet<string>> {
    const { source } = this.#options;
    const counts = await queryLiveNodes(source, COUNT_CONTAINERS, { name });
    const obstacles = this.#listHolders(name, tried).flatMap((id) => {
      const count = counts.get(id)?.containers ?? publishedCount(source, id, name);
      if (count === 0) return [];
      const node = nodeName(source, id);
      if (count === undefined) return `${node} has not reported its containers`;
      return `${node} ${counts.has(id) ? "has" : "last reported"} ${formatCount(count, "container")} on the network`;
    });
    if (obstacles.length > 0) {
      const remedy = "remove the containers first; if a node is permanently gone, run `dcos-net node forget NODE`";
      throw new NetError("busy", { tried, reason: formatList(obstacles.sort()), remedy });
    }
    // The agents do not manage a project's Docker networks, which may have stopped containers.
    const project = this.#registry(tried).network.overlays.find((overlay) => overlay.name === name)?.project;
    const hosts = [...counts].flatMap(([id, { dockerNetworks }]) => (dockerNetworks ? nodeName(source, id) : []));
    if (project === undefined || hosts.length === 0 || force === true) return new Set(counts.keys());
    throw new NetError("busy", {
      tried,
      reason: `project ${project} still has its Docker network on ${formatList(hosts.sort())}`,
      remedy:
        "run `docker compose down` on these nodes first, or `docker network rm` if the project no longer uses the network, or pass --force",
    });
  }

  /** Docker cannot add a subnet to a network, and cannot recreate a network while containers are attached. */
  async #requireNoDockerContainers(name: string, tried: string): Promise<void> {
    const { source } = this.#options;
    const counts = [...(await queryLiveNodes(source, COUNT_CONTAINERS, { name }))];
    const obstacles = counts.flatMap(([id, { docker = 0 }]) =>
      docker === 0 ? [] : `${nodeName(source, id)} has ${formatCount(docker, "Docker container")}`,
    );
    if (obstacles.length === 0) return;
    throw new NetError("busy", {
      tried,
      reason: `Docker cannot add an address family to a network that is in use: ${formatList(obstacles.sort())}`,
      remedy: "stop the containers first, or pass --force to delay the change on each node until its containers stop",
    });
  }

  /** Waits for the nodes that have configured the network. Returns the IDs of the nodes that are not ready in time. */
  async #waitUntilReady(name: string, spec: OverlaySpec): Promise<string[]> {
    const { source, clock } = this.#options;
    if (!spec.enabled) return [];
    const { nodes, statuses } = source.facts.view.snapshot();
    const configured = [...nodes].flatMap(([id, { liveness }]) =>
      liveness === "alive" && statuses.get(`${id}/${name}`)?.body.state === "ok" ? id : [],
    );
    return waitUntilReady(source, clock, configured, { name, families: listFamilies(spec) }, STEP_TIMEOUT_MS);
  }

  /** Stores the overlay in the cluster definition, and waits until the leader has committed the change. */
  async #apply(name: string, spec: OverlaySpec | undefined, change: OperatorChange): Promise<void> {
    const { source } = this.#options;
    const { tried } = change;
    this.#registry(tried);
    await this.#store(name, spec, change);
    const isApplied = (): boolean => {
      const network = source.master()?.leading?.registry.network;
      return network !== undefined && Bun.deepEquals(toSpecs(network).overlays.get(name), spec);
    };
    if (await this.#waitFor(isApplied)) return;
    throw new NetError("timeout", {
      tried,
      reason: `the leader has not applied the change yet: ${source.master()?.problem ?? "its store is slow or unavailable"}`,
      remedy: "the change may still take effect; see `dcos-net network ls`",
    });
  }

  #store(name: string, spec: OverlaySpec | undefined, change: OperatorChange): Promise<void> {
    return change.store("network", () => {
      storeNetworkChange(this.#options.source.definition, { overlays: new Map([[name, spec]]) });
      return [name];
    });
  }

  #registry(tried: string): Registry {
    const registry = this.#options.source.master()?.leading?.registry;
    if (registry === undefined || this.#isStopped) throw noLeaderError(tried);
    return registry;
  }

  #listHolders(name: string, tried: string): string[] {
    return [...this.#registry(tried).records.values()].flatMap(({ id, subnets }) => (subnets.has(name) ? id : []));
  }

  /** Returns the IDs of the nodes whose published status does not reflect the request yet. */
  #listPending({ action, name }: NetworkRequest): string[] {
    const { source } = this.#options;
    const { nodes, statuses } = source.facts.view.snapshot();
    const isEnabled = source.definition.get(overlayKind, name)?.spec?.enabled === true;
    return [...nodes].flatMap(([id, { fact, liveness }]) => {
      const state = statuses.get(`${id}/${name}`)?.body.state;
      const isDone =
        action === "delete"
          ? state === undefined
          : state === "ok" || !isEnabled || !fact.body.allocationRequest.allocateSubnet;
      return isDone && liveness === "alive" ? [] : id;
    });
  }

  async #listHostRanges(): Promise<UsedRange[]> {
    const { source } = this.#options;
    return [...(await queryLiveNodes(source, LIST_USED_RANGES, {}))].flatMap(([id, ranges]) =>
      ranges.map(({ prefix, by }) => ({ prefix: parsePrefix(prefix), by: `${by} (node ${nodeName(source, id)})` })),
    );
  }

  /** Includes the upstreams of unreachable nodes, which need them when they return. */
  #listUpstreams(): UsedRange[] {
    const { nodes } = this.#options.source.facts.view.snapshot();
    const addresses = new Set(nodes.values().flatMap(({ fact }) => fact.body.reserved?.upstreams ?? []));
    return [...addresses].map((text) => ({ prefix: hostPrefix(parseIp(text)), by: `the DNS upstream ${text}` }));
  }

  #listReservedRanges({ records }: Registry): UsedRange[] {
    const { config, source } = this.#options;
    const addresses = [
      ...listDnsAddresses(config).map((ip) => ({ ip, by: `the DNS address ${formatIp(ip)}` })),
      ...[...records.values()].flatMap(({ id, address, address6 }) =>
        [address, address6].map((ip) => ({ ip, by: `the address of node ${nodeName(source, id)}` })),
      ),
    ];
    return [
      ...vipRanges(parseVipSettings(config)).map((prefix) => ({
        prefix,
        by: `the virtual IP pool (${formatPrefix(prefix)})`,
      })),
      ...addresses.flatMap(({ ip, by }) => (ip === undefined ? [] : { prefix: hostPrefix(ip), by })),
    ];
  }

  /** Waits until the condition is true. Returns false on timeout or shutdown. */
  async #waitFor(condition: () => boolean): Promise<boolean> {
    await pollUntil(this.#options.clock, STEP_TIMEOUT_MS, () => this.#isStopped || condition());
    return condition();
  }
}

function listFamilies({ subnet, subnet6 }: OverlaySpec): Family[] {
  return ([4, 6] as const).filter((family) => (family === 4 ? subnet : subnet6) !== undefined);
}
