import { toWireForm } from "../../facts/codec.ts";
import { type Fact, factName, isNameOfKind } from "../../facts/fact.ts";
import { changesFromGossip, type GossipedValue } from "../../facts/gossiped.ts";
import { Publisher } from "../../facts/publisher.ts";
import { type FactChange, FactView } from "../../facts/view.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { GossipEvent } from "../../gossip/events.ts";
import type { KeyRing } from "../../gossip/key.ts";
import type { MemberRecord } from "../../gossip/member.ts";
import type { MemberStatus } from "../../gossip/membership.ts";
import { GossipNode, type NodeOptions } from "../../gossip/node.ts";
import type { NodeState } from "../../gossip/state.ts";
import { startTransport, type Transport, type TransportOptions } from "../../gossip/transport.ts";
import { FactReader, switchForm, toPlainForm, toPreviousForm } from "../../history/previous-release/facts.ts";
import { needsPreviousFormats } from "../../history/previous-release/peers.ts";
import { limitSegmentSize } from "../../kernel/sockets/options.ts";
import { catchNetError, NetError } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import { isDcosNodeId } from "../allocation/dcos-id.ts";
import { withAbsentMembers } from "../saved/members.ts";
import { BulkLoad } from "../view/bulk-load.ts";
import { PacedView } from "../view/paced-view.ts";
import type { SavedView } from "../view/readiness.ts";

/** An ID conflict is cleared if it has not recurred for this long. */
const CONFLICT_MS = 30_000;
/**
 * A TCP segment of this size fits the minimum IPv6 MTU. Peer RPC must work on paths that silently drop large packets,
 * because a node needs peer RPC to detect such paths.
 */
const MAX_SEGMENT_BYTES = 1220;
/**
 * Time for a leave announcement to reach every node. Forgetting the member replaces that update, and a node that has
 * missed it would first detect the member as unreachable.
 */
const LEAVE_SPREAD_MS = 2000;
const DISPLACED_REMEDY = "that node had the ID first: restart the agent on this node to generate a new ID";

export interface MemberOptions extends Pick<Services, "log" | "clock" | "random"> {
  readonly id: string;
  /** Advertised address, such as `10.0.0.1:62501`. */
  readonly address: string;
  /** Listen address, such as `0.0.0.0:62501`. */
  readonly listen: string;
  readonly seeds: readonly string[];
  readonly contacts?: NodeOptions["contacts"];
  /** Returns true if a node that is absent from the saved member list has left, and false if it has failed. */
  readonly hasLeft?: (id: string) => boolean;
  readonly keys: KeyRing;
  /** State saved by the previous run. */
  readonly state: NodeState | undefined;
  /** Called during a gossip step whenever members or facts change. Must defer any real work. */
  readonly onChange: () => void;
  /** Handles join and peer RPC connections. */
  readonly visit?: TransportOptions["visit"];
  readonly translation?: TransportOptions["translation"];
}

/** This node's current view of a member. */
export interface KnownMember {
  readonly id: string;
  readonly address: string;
  readonly status: MemberStatus;
  /**
   * Unix time of the last status change, in milliseconds. For a member that is known only from the saved snapshot
   * (status `remembered`), this is the time of the snapshot.
   */
  readonly since: number;
}

/** Metric counters since startup. */
export interface MemberCounts {
  refusedFacts: number;
  overLimit: number;
  nameConflicts: number;
}

/** Connects the gossip protocol to the merged fact view and to the publisher of local facts. */
export class ClusterMember {
  readonly id: string;
  readonly view: FactView;
  readonly publisher: Publisher;
  readonly gossip: GossipNode;
  readonly load: BulkLoad;
  readonly savedView: SavedView;
  readonly counts: MemberCounts = { refusedFacts: 0, overLimit: 0, nameConflicts: 0 };
  /** Excludes the saved state, which would keep a copy of all facts in memory. */
  readonly #options: Omit<MemberOptions, "state">;
  readonly #savedAt: number | undefined;
  readonly #members = new Map<string, KnownMember>();
  /** Cached member list. Its identity changes only when a member changes. */
  #memberList: readonly KnownMember[] | undefined;
  /** Members that restarted while they were absent and whose new facts have not arrived, with their new generation. */
  readonly #returning = new Map<string, number>();
  readonly #paced: PacedView;
  readonly #reader = new FactReader();
  #usesPreviousForm = false;
  #isRestored = false;
  #seeds: readonly string[];
  #transport: Transport | undefined;
  #isStopped = false;
  #wasLoading = false;
  /** The current ID conflict and its expiry, in monotonic milliseconds. */
  #conflict: { readonly problem: string; readonly until: number } | undefined;

  private constructor({ state, ...options }: MemberOptions) {
    const { id, address, seeds, clock, random } = options;
    this.#savedAt = state?.savedAt;
    this.id = id;
    this.view = new FactView(id);
    this.#seeds = seeds;
    this.#options = options;
    this.#members.set(id, { id, address, status: "alive", since: clock.now() });
    this.load = new BulkLoad(this.view, clock);
    this.#paced = new PacedView(this.view, clock, options.onChange);
    // Create the publisher first, because the GossipNode constructor emits the restored facts.
    this.publisher = new Publisher({
      owner: id,
      now: () => clock.now(),
      write: (values) => this.#write(values),
    });
    this.gossip = new GossipNode({
      name: id,
      address,
      seeds,
      clock,
      random,
      contacts: options.contacts,
      translation: options.translation,
      emit: (event) => this.#onEvent(event),
      decoded: (owner, name) => {
        const fact = this.view.getFact(owner, name);
        return fact && toWireForm(fact);
      },
      isInUse: (node) => this.view.isServing(node),
      ...(state === undefined
        ? {}
        : { state: withAbsentMembers(state, id, parseEndpoint(address).port, options.hasLeft, options.contacts?.()) }),
    });
    this.#isRestored = true;
    this.#paced.flush();
    this.publisher.workloads.inherit(this.view.ownedBy(id, "workload").map(({ body }) => body));
    this.#updateForm();
    // A subscriber must not write facts.
    this.view.subscribe((_, { nodes }) => {
      if (needsPreviousFormats(nodes) !== this.#usesPreviousForm) clock.schedule(0, () => this.#updateForm());
    });
    const lacksPeers = this.expectsOthers() && state?.logs.every(({ owner }) => owner === id);
    this.savedView = state === undefined ? "none" : lacksPeers ? "own" : "cluster";
  }

  /** Restores the saved state, then listens and joins. Throws a NetError if the port is in use. */
  static async start(options: MemberOptions, openTransport = startTransport): Promise<ClusterMember> {
    const member = new ClusterMember(options);
    const { listen, keys, clock, log, visit, translation } = options;
    const randomBytes = (count: number): Uint8Array => crypto.getRandomValues(new Uint8Array(count));
    member.#transport = await openTransport({
      node: member.gossip,
      listen,
      keys,
      clock,
      log,
      randomBytes,
      visit,
      translation,
      configureListener: (fd) => limitSegmentSize(fd, MAX_SEGMENT_BYTES),
    });
    return member;
  }

  get transport(): Transport {
    if (this.#transport === undefined) throw new Error("the gossip transport has not started");
    return this.#transport;
  }

  /** This node's advertised address. */
  get address(): string {
    return this.gossip.self.address;
  }

  /** Changes the advertised address. */
  move(address: string): void {
    if (address === this.address) return;
    this.transport.closeStreams();
    this.transport.send(this.gossip.move(address));
    this.#members.set(this.id, { id: this.id, address, status: "alive", since: this.#options.clock.now() });
    this.#memberList = undefined;
  }

  /** Describes the conflict if another node has this node's ID. */
  get conflict(): string | undefined {
    const isOver = this.#conflict === undefined || this.#options.clock.monotonic() >= this.#conflict.until;
    return isOver ? undefined : this.#conflict?.problem;
  }

  members(): Iterable<KnownMember> {
    this.#memberList ??= [...this.#members.values()];
    return this.#memberList;
  }

  /** Applies all received updates to the view, which can lag by a fraction of a second under load. */
  flush(): void {
    this.#paced.flush();
  }

  /** Omits the peers' logs during the first sync, because the next run would take a part of them for the cluster. */
  stateToSave(isSettled: boolean): NodeState {
    const state = this.gossip.state();
    if (isSettled || this.savedView === "cluster") return state;
    return { ...state, logs: state.logs.filter(({ owner }) => owner === this.id) };
  }

  isAlive(id: string): boolean {
    return this.#members.get(id)?.status === "alive";
  }

  hasLivePeer(): boolean {
    return this.#members.values().some(({ id, status }) => id !== this.id && status === "alive");
  }

  setSeeds(seeds: readonly string[]): void {
    this.#seeds = seeds;
    this.gossip.setSeeds(seeds);
  }

  /** Searches for nodes at these endpoints, by UDP only. */
  ping(endpoints: readonly string[]): void {
    if (endpoints.length > 0) this.transport.send(this.gossip.ping(endpoints));
  }

  /** Returns true if this node has had contact with another node since startup. */
  hasHadContact(): boolean {
    return this.gossip.members.count > 1;
  }

  /** Returns true if the seeds or the snapshot list any other node that may be running. */
  expectsOthers(): boolean {
    if (this.hasHadContact() || this.#seeds.some((seed) => seed !== this.address)) return true;
    return this.#members.values().some(({ status }) => status === "remembered");
  }

  /** Withdraws facts of these kinds that the previous run published and this run has not. */
  withdrawStale(kinds: readonly Fact["kind"][]): void {
    // Fast path: this is called repeatedly, and a node can have 100,000 facts.
    const isAllPublished = this.publisher.waiting === 0 && this.publisher.size === this.gossip.replica.count(this.id);
    if (isAllPublished) return;
    const own = this.gossip.replica.facts(this.id);
    const stale = own.filter(({ key }) => isNameOfKind(key, kinds) && !this.publisher.hasStatement(key));
    if (stale.length === 0) return;
    this.#write(stale.map(({ key }) => ({ key, value: undefined })));
  }

  /**
   * Removes a departed node from the whole cluster. Ignores unknown IDs. Throws a NetError if the node may be alive.
   */
  forget(id: string): void {
    if (this.#members.has(id)) this.transport.send(this.gossip.forget(id));
    this.#paced.flush();
  }

  /** Stops gossip. If `announceLeave` is set, the other nodes immediately mark this node as left. */
  stop(announceLeave: boolean): void {
    this.#isStopped = true;
    this.load.stop();
    this.transport.stop(announceLeave);
    this.#paced.flush();
  }

  #write(values: readonly GossipedValue[]): void {
    const find = (name: string) => this.view.getFact(this.id, name);
    this.transport.send(this.gossip.write(this.#usesPreviousForm ? toPreviousForm(values, find) : values));
  }

  #updateForm(): void {
    const isNeeded = needsPreviousFormats(this.view.snapshot().nodes);
    if (this.#isStopped || isNeeded === this.#usesPreviousForm) return;
    const sent = catchNetError(() => this.gossip.write(switchForm(this.gossip.replica.facts(this.id), isNeeded)));
    if (sent instanceof NetError) {
      this.#options.log.error("facts not published", { problem: sent.message });
      return;
    }
    this.#usesPreviousForm = isNeeded;
    this.#transport?.send(sent);
  }

  #onEvent(event: GossipEvent): void {
    switch (event.type) {
      case "facts":
        this.#onFacts(event.owner, event.changes);
        break;
      case "generation":
        this.#onGeneration(event.owner, event.generation);
        break;
      case "member":
        this.#onMember(event.record, event.status);
        break;
      case "refused":
        this.counts.overLimit += 1;
        this.#options.log.error("facts of a node not taken", { node: event.owner, problem: event.reason });
        break;
      case "conflict":
        this.#onConflict(
          event.address,
          "that node is a clone of this one: restart its agent, or remove its node-id file",
        );
        break;
      case "displaced":
        // This conflict never expires, because this node has stopped gossiping.
        this.#onConflict(event.address, DISPLACED_REMEDY, Number.POSITIVE_INFINITY);
        break;
    }
    this.#options.onChange();
  }

  #onFacts(owner: string, values: readonly GossipedValue[]): void {
    const onRefused = (error: NetError): void => this.#recordRejectedFact(error.message);
    const findLocalFact = (bytes: Uint8Array) => this.publisher.factForBytes(bytes);
    // The constructor of the gossip node emits each restored log as a whole.
    const log = {
      has: (name: string) => !this.#isRestored || this.gossip.replica.get(owner, name) !== undefined,
      list: () => (this.#isRestored ? this.gossip.replica.facts(owner) : values),
    };
    const decode = (plain: readonly GossipedValue[]) => changesFromGossip(owner, plain, onRefused, findLocalFact);
    this.#paced.enqueue(
      owner === this.id ? decode(toPlainForm(values, log)) : this.#reader.read(owner, values, log, decode),
    );
    const isLoading = this.#transport !== undefined && this.gossip.isLoading;
    // Publishers expect to read their own writes, and readers expect a whole view as soon as the load has ended.
    if (owner === this.id || (this.#wasLoading && !isLoading)) this.#paced.flush();
    this.#wasLoading = isLoading;
  }

  #onGeneration(owner: string, generation: number): void {
    const awaited = this.#returning.get(owner);
    if (awaited === undefined || generation < awaited) return;
    this.#returning.delete(owner);
    this.#paced.enqueue([{ type: "owner", owner, liveness: "alive" }]);
  }

  #onMember({ name: id, address, generation }: MemberRecord, status: MemberStatus): void {
    const { clock, log } = this.#options;
    const since = status === "remembered" ? (this.#savedAt ?? clock.now()) : clock.now();
    const before = this.#members.get(id)?.status;
    if (status === "forgotten") this.#members.delete(id);
    else this.#members.set(id, { id, address, status, since });
    this.#memberList = undefined;
    if (status !== before) log.info("member", { node: id, address: parseEndpoint(address).host, status });
    if (status === "left" && this.#transport !== undefined && this.#isRolledBack(id)) {
      // The member's tasks stay visible until it is forgotten. From then on, the reports of the Mesos master apply.
      clock.schedule(LEAVE_SPREAD_MS, () => {
        if (!this.#isStopped && this.#members.get(id)?.status === "left") this.forget(id);
      });
      return;
    }
    // A member is alive again before its new facts arrive. If it has rebooted, the tasks in its old facts have ended.
    const wasAbsent = this.#returning.delete(id) || before === "unreachable" || before === "left";
    if (wasAbsent && status === "alive" && this.gossip.replica.shown(id).generation < generation) {
      this.#returning.set(id, generation);
      this.#paced.enqueue([{ type: "owner", owner: id, liveness: "returning" }]);
    } else this.#paced.enqueue(livenessChanges(id, status));
  }

  /** A DC/OS agent host that leaves has returned to the DC/OS daemon, and its tasks keep running. */
  #isRolledBack(id: string): boolean {
    const node = this.view.getFact(id, factName({ kind: "node", key: id }));
    return id !== this.id && isDcosNodeId(id) && node?.kind === "node" && node.body.role === "agent";
  }

  #onConflict(address: string, remedy: string, durationMs = CONFLICT_MS): void {
    this.counts.nameConflicts += 1;
    const problem = `the node at ${address} has the same ID as this node, ${this.id}; ${remedy}`;
    if (this.conflict !== problem) this.#options.log.error("another node has the id of this one", { address, remedy });
    this.#conflict = { problem, until: this.#options.clock.monotonic() + durationMs };
  }

  #recordRejectedFact(problem: string): void {
    this.counts.refusedFacts += 1;
    this.#options.log.warn("fact refused", { problem });
  }
}

/**
 * Converts a member status to a liveness change. The status `remembered` (known only from the saved snapshot) produces
 * no change, so the member's saved facts stay visible.
 */
function livenessChanges(owner: string, status: MemberStatus): FactChange[] {
  return status === "remembered" ? [] : [{ type: "owner", owner, liveness: status }];
}
