import type { NodeView } from "../../facts/view.ts";
import { parseIp } from "../../lib/address.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { NetError } from "../../lib/error.ts";
import { Campaign } from "../allocation/campaign.ts";
import { isDcosNodeId } from "../allocation/dcos-id.ts";
import { desiredNetwork, desiredTunnel } from "../allocation/desired-network.ts";
import type { Tunnel } from "../allocation/fact-body.ts";
import type { OverlayLeader } from "../allocation/leader.ts";
import type { OverlayNetwork } from "../allocation/network.ts";
import type { EngineName } from "../allocation/open-store.ts";
import type { LeaderStore } from "../allocation/store.ts";
import { serializeNetwork } from "../allocation/stored.ts";
import type { NodeRequest } from "../allocation/types.ts";
import { disableDcosOverlays } from "../dcos/disabled-overlay.ts";
import type { AllocationFollower } from "../dcos/follower.ts";
import { listContested } from "../definition/changes/objects.ts";
import { ACTIVE_NETWORK_KEY, activeNetworkKind, allocationKind } from "../definition/kinds/allocation.ts";
import { isDcosOverlay } from "../definition/kinds/dcos.ts";
import { underlayAddresses } from "../view/facts-cluster.ts";
import { findLane, listReleasedBlocks } from "./allocation-order.ts";
import type { AssignmentPublisher } from "./assignment-publisher.ts";
import { leadersWithAssignments, type MastersContext, nodeEpoch } from "./context.ts";
import { recordAssignments } from "./recorder.ts";
import {
  activeNetwork,
  findReplacedNodes,
  heldAllocation,
  heldAllocations,
  isReleased,
  storeAllocation,
  storeRelease,
  withPendingSubnets,
} from "./records.ts";
import { haveSameHostname } from "./same-host.ts";

export interface LeadershipOptions extends MastersContext {
  readonly store: LeaderStore;
  readonly engine: EngineName | undefined;
  readonly publisher: AssignmentPublisher;
  /** Requests a call of {@link Leadership.reconcile}. */
  readonly onChange: () => void;
}

/**
 * Runs for overlay leader on a master, and keeps the allocator in sync with the nodes and the cluster definition.
 * Starts after the initial sync, so that no live node is mistaken for a departed node.
 */
export class Leadership {
  readonly #options: LeadershipOptions;
  readonly #campaign: Campaign;
  /** The last request that was registered for each node in this term. */
  readonly #registered = new Map<string, NodeRequest>();
  readonly #following: ReturnType<AllocationFollower["watch"]> | undefined;
  #publishedTunnel: Tunnel | undefined;

  constructor(options: LeadershipOptions) {
    const { member, definition, store, publisher, clock, random, log, onChange } = options;
    this.#options = options;
    const follower = options.dcos?.follower;
    const listReleased = memoLast((_stored: unknown) => listReleasedBlocks(definition));
    this.#following = follower?.watch(() => this.leader(), onChange);
    this.#campaign = new Campaign({
      store,
      network: (inForce) => this.#desiredNetwork(inForce),
      live: (id) => this.#liveNode(member.view.snapshot().nodes.get(id)),
      isSameHost: (previousId, id) => haveSameHostname(member, previousId, id),
      isDcosOverlay: options.dcos && ((name) => follower !== undefined && isDcosOverlay(definition, name)),
      lane: () => findLane(options),
      released: () => listReleased(definition.list(allocationKind)),
      containers: (node, overlay) => member.view.snapshot().statuses.get(`${node}/${overlay}`)?.body.containers,
      existing: { get: (id) => heldAllocation(definition, id), values: () => heldAllocations(definition) },
      contested: () => new Set(listContested(definition, "network")),
      nodes: () => {
        this.#registered.clear();
        this.#following?.request();
        return this.#takeChangedRequests();
      },
      publish: (publication) => {
        if (publication.network !== undefined) this.#publishedTunnel = this.#desiredTunnel();
        publisher.publish(publication, this.tunnel);
        onChange();
      },
      onChange,
      clock,
      random,
      log,
    });
  }

  get tunnel(): Tunnel {
    return this.#publishedTunnel ?? this.#desiredTunnel();
  }

  leader(): OverlayLeader | undefined {
    return this.#campaign.leader();
  }

  problem(): string | undefined {
    return this.#campaign.problem() ?? this.leader()?.networkProblem ?? this.#options.publisher.problem();
  }

  /** Returns the ID of another leader whose epoch is at least as high as the epoch of this node's current term. */
  competingLeader(): string | undefined {
    const { member, definition } = this.#options;
    const epoch = this.leader()?.epoch;
    if (epoch === undefined) return undefined;
    const active = activeNetwork(definition);
    if (active !== undefined && active.leader !== member.id && active.epoch >= epoch) return active.leader;
    return leadersWithAssignments(member).find((node) => node.key !== member.id && nodeEpoch(node) >= epoch)?.key;
  }

  /** Applies the cluster definition and the nodes' requests, and stores the resulting allocations on all nodes. */
  async reconcile(): Promise<void> {
    const { member, definition, publisher, dcos, log } = this.#options;
    const leader = this.leader();
    if (leader === undefined || this.competingLeader() !== undefined) return;
    recordAssignments(this.#options, member.id);
    if (dcos?.follower !== undefined) await dcos.follower.applyNetwork(leader);
    else if (dcos !== undefined) disableDcosOverlays(definition, leader.registry.network, log);
    await this.#campaign.reconfigure();
    if (dcos?.follower !== undefined) await dcos.follower.applyAllocations(leader);
    const { records, refusals } = leader.registry;
    const forgotten = [...records.keys(), ...refusals.keys()].filter((id) => this.#isForgotten(id));
    // The leader processes these requests in order and stores them together.
    const stored = Promise.all([leader.forget(forgotten), leader.adoptExisting()]);
    for (const request of this.#takeChangedRequests()) {
      if (isDcosNodeId(request.id) && !records.has(request.id)) this.#following?.request();
      this.#campaign.observe(request);
    }
    await stored;
    if (this.leader() !== leader || this.competingLeader() !== undefined) return;
    if (!Bun.deepEquals(this.tunnel, this.#desiredTunnel())) {
      this.#publishedTunnel = this.#desiredTunnel();
      publisher.publish(
        { assignments: [], withdrawn: [], network: { epoch: leader.epoch, network: leader.registry.network } },
        this.tunnel,
      );
    }
    this.#forgetReplacedNodes(leader);
    this.#record(leader);
  }

  stop(): Promise<void> {
    this.#following?.stop();
    return this.#campaign.stop();
  }

  #forgetReplacedNodes({ registry }: OverlayLeader): void {
    const { member, definition, log } = this.#options;
    for (const id of findReplacedNodes(definition, registry)) {
      storeRelease(definition, id);
      if (!member.isAlive(id)) member.forget(id);
      log.info("allocation passed to the host's new node ID", { previous: id });
    }
  }

  #record({ epoch, registry: { network, records } }: OverlayLeader): void {
    const { member, definition, engine } = this.#options;
    // A master that knows no other node may be a reinstalled host that has not found its cluster yet. Such a master
    // must not overwrite that cluster's records.
    if (activeNetwork(definition) === undefined && records.keys().every((id) => id === member.id)) return;
    for (const record of records.values()) {
      if (this.#isForgotten(record.id)) continue;
      storeAllocation(definition, withPendingSubnets(definition, record, network), epoch);
    }
    const active = { epoch, leader: member.id, network: serializeNetwork(network), tunnel: this.tunnel };
    definition.put(activeNetworkKind, ACTIVE_NETWORK_KEY, { ...active, ...(engine && { engine }) });
  }

  /**
   * Returns true if the node's allocation was released and the node is not alive. A running node keeps its allocation,
   * even if an operator released the allocation on the other side of a partition.
   */
  #isForgotten(id: string): boolean {
    return isReleased(this.#options.definition, id) && !this.#options.member.isAlive(id);
  }

  #takeChangedRequests(): NodeRequest[] {
    const previous = new Map(this.#registered);
    this.#registered.clear();
    for (const node of this.#options.member.view.snapshot().nodes.values()) {
      const request = this.#liveNode(node);
      if (request !== undefined) this.#registered.set(request.id, request);
    }
    return [...this.#registered.values()].filter((request) => !Bun.deepEquals(previous.get(request.id), request));
  }

  /** Returns a node's allocation request, or undefined if the node must not be registered now. */
  #liveNode(node: NodeView | undefined): NodeRequest | undefined {
    if (node?.liveness !== "alive") return undefined;
    const { key: id, body } = node.fact;
    // After a partition, a node fact can arrive before the node's allocation record. Registering the node at that point
    // would give it new subnets.
    const isInTransit = body.allocated === true && this.#options.definition.record(allocationKind, id) === undefined;
    if (this.#isForgotten(id) || (isInTransit && !this.leader()?.registry.records.has(id))) return undefined;
    const addresses = underlayAddresses(body.addresses.map(parseIp));
    return addresses && { id, ...addresses, allocationRequest: body.allocationRequest };
  }

  #desiredNetwork(inForce: OverlayNetwork | undefined): OverlayNetwork {
    const network = inForce ?? this.#options.initialNetwork;
    if (network !== undefined) return desiredNetwork(this.#options.definition, network);
    throw new NetError("unavailable", {
      tried: "become the overlay leader",
      reason: "this node has not received the cluster's overlays",
      remedy: "promote a node that has a subnet: `dcos-net node promote NODE`",
    });
  }

  #desiredTunnel(): Tunnel {
    const { definition, config } = this.#options;
    return desiredTunnel(
      definition,
      activeNetwork(definition)?.tunnel ?? { vni: config.vxlan_vni, port: config.vxlan_port },
    );
  }
}
