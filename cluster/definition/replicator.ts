import type { FactView } from "../../facts/view.ts";
import { convertRecords } from "../../history/previous-release/records.ts";
import type { Cancel } from "../../lib/clock.ts";
import { sameItems } from "../../lib/collections/memo.ts";
import { messageOf } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import type { KnownMember } from "../membership/member.ts";
import type { NatPaths } from "../nat/paths.ts";
import type { Rpc } from "../rpc/rpc.ts";
import { mayVote } from "./changes/majority.ts";
import { updateContacts } from "./contacts.ts";
import type { ClusterDefinition, Replication, ReplicationResult } from "./definition.ts";
import { type ExchangeRequest, exchange, serveExchanges } from "./exchange.ts";
import { contactKind } from "./kinds/contact.ts";
import { classifyPeers, type Peers } from "./peers.ts";
import type { EncodedRecord } from "./record.ts";

/** Mean interval between exchanges with a random peer. These exchanges deliver any records that a push missed. */
const ANTI_ENTROPY_MS = 60_000;
/** Changes are batched for longer in a large cluster, where each batch causes many calls. */
const BATCH_MS_PER_PEER = 5;
const MAX_BATCH_MS = 500;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 10_000;
/** A node that has never synced assumes that the cluster is new if this many peers have never synced either. */
const NEW_CLUSTER_PEERS = 8;
/** A node that has synced before uses its stored copy if no exchange succeeds within this time. */
const STORED_COPY_WAIT_MS = 15_000;
/**
 * A failing peer is reported after this time. Shorter failures are normal: the peer may be restarting, or gossip may
 * not have detected its failure yet.
 */
const REPORT_AFTER_MS = 30_000;
const MAX_PARALLEL_EXCHANGES = 16;
const SYNC_ALL_LIMIT_MS = 20_000;
const CONSULT_LIMIT_MS = 8000;

export interface ReplicatorOptions extends Pick<Services, "log" | "clock" | "random"> {
  readonly definition: ClusterDefinition;
  readonly rpc: Rpc;
  readonly member: { readonly view: FactView; members(): Iterable<KnownMember>; expectsOthers(): boolean };
  readonly nat?: Pick<NatPaths, "isSeparated" | "isMasqueraded" | "paths">;
  /** Returns true once gossip has discovered the reachable members. */
  readonly isMembershipSettled: () => boolean;
}

/** Decides when to exchange records and with which peers. Each node forwards new records to a few random peers. */
export class Replicator implements Replication {
  readonly exchanges = { succeeded: 0, failed: 0 };
  readonly #options: ReplicatorOptions;
  readonly #cancels: readonly Cancel[];
  readonly #startedAt: number;
  #peers: Peers = { live: new Map(), unidentified: [], unreachable: [], outdated: [] };
  #peerInputs: readonly unknown[] = [];
  /** Maps the ID of each record that changed since the last round to the peer that supplied the record, if any. */
  readonly #recent = new Map<string, string | undefined>();
  readonly #due = new Set<string>();
  /** Peers that the next round includes, although they do not make it start earlier. */
  readonly #repeated = new Set<string>();
  readonly #inFlight = new Set<string>();
  /** Peers whose copy this node merged before the initial sync completed. */
  readonly #consulted = new Set<string>();
  readonly #failures = new Map<string, { readonly since: number; readonly problem: string }>();
  #nextRound: { readonly at: number; readonly cancel: Cancel } | undefined;
  #isSeekingAdmission = false;
  #isStopped = false;

  constructor(options: ReplicatorOptions) {
    this.#options = options;
    this.#startedAt = options.clock.monotonic();
    const { definition, rpc, member } = options;
    const onMatch = (caller: string): void => this.#noteMatch(caller);
    this.#cancels = [serveExchanges(definition, rpc, onMatch), convertRecords(definition, rpc, member.view, onMatch)];
    definition.attach(this);
    this.#scheduleRound(0);
  }

  /** Call this after the members or their node facts change, and when the membership settles. */
  update(): void {
    if (this.#isStopped) return;
    this.#refreshPeers();
    this.#updateSyncState();
    void this.#seekAdmission();
  }

  spread(entries: readonly EncodedRecord[], sender: string | undefined): void {
    for (const { id } of entries) this.#recent.set(id, sender);
    this.#scheduleRound(this.#batchMs());
  }

  async syncAll(): Promise<ReplicationResult> {
    this.#refreshPeers();
    const { live, unidentified, unreachable, outdated } = this.#peers;
    const stored: string[] = [];
    const failed: { node: string; problem: string }[] = [];
    await this.#exchangeWith(live.keys(), { flush: true, limitMs: SYNC_ALL_LIMIT_MS }, (node, problem) => {
      if (problem === undefined) stored.push(node);
      else failed.push({ node, problem });
    });
    const absent = [...unreachable, ...unidentified, ...outdated.map(({ id }) => id)];
    return { stored: stored.sort(), failed, unreachable: absent };
  }

  async consult(isEnough: (reached: ReadonlySet<string>) => boolean): Promise<ReadonlySet<string>> {
    const { direct, separated } = this.listLivePeers();
    const reached = new Set([this.#options.definition.self, ...separated]);
    if (isEnough(reached)) return reached;
    const enough = Promise.withResolvers<void>();
    const peers = direct.values().filter(() => !isEnough(reached));
    const all = this.#exchangeWith(peers, { flush: false, limitMs: CONSULT_LIMIT_MS }, (node, problem) => {
      if (problem === undefined && isEnough(reached.add(node))) enough.resolve();
    });
    // A peer that has just failed must not delay the change.
    await Promise.race([enough.promise, all]);
    return reached;
  }

  listLivePeers(): ReturnType<Replication["listLivePeers"]> {
    this.#refreshPeers();
    const place = (peer: string) => (this.#options.nat?.isSeparated(peer) ? "separated" : "direct");
    return { direct: [], separated: [], ...Object.groupBy(this.#peers.live.keys(), place) };
  }

  listOutdatedPeers(): Peers["outdated"] {
    this.#refreshPeers();
    return this.#peers.outdated;
  }

  expectsOthers(): boolean {
    return this.#options.member.expectsOthers();
  }

  failingPeers(): ReplicationResult["failed"] {
    const now = this.#options.clock.monotonic();
    return [...this.#failures].flatMap(([node, { since, problem }]) =>
      now - since < REPORT_AFTER_MS ? [] : { node, problem },
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#nextRound?.cancel();
    for (const cancel of this.#cancels) cancel();
  }

  #refreshPeers(): void {
    const { definition, member, random } = this.#options;
    const inputs = [member.members(), member.view.snapshot().nodes] as const;
    if (sameItems(inputs, this.#peerInputs)) return;
    const previous = this.#peers.live;
    this.#peerInputs = inputs;
    this.#peers = classifyPeers(definition.self, ...inputs);
    const { live } = this.#peers;
    for (const peer of this.#failures.keys()) if (!live.has(peer)) this.#failures.delete(peer);
    // Every node notices when a peer becomes reachable, but only a few nodes need to contact that peer.
    for (const [peer, since] of live) {
      if (previous.get(peer) !== since && random() * live.size < this.#fanout()) this.#due.add(peer);
    }
    if (this.#due.size > 0) this.#scheduleRound(this.#batchMs());
    this.#updateContacts();
  }

  #updateContacts(isAdmitted = false): void {
    const { definition, member, log } = this.#options;
    try {
      updateContacts(definition, member.members(), this.#peers, isAdmitted);
    } catch (error) {
      log.warn("gossip endpoint not stored", { problem: messageOf(error) });
    }
  }

  async #seekAdmission(): Promise<void> {
    const { definition } = this.#options;
    const isVoter = definition.get(contactKind, definition.self) !== undefined;
    if (isVoter || this.#isSeekingAdmission || definition.syncState === "pending") return;
    this.#isSeekingAdmission = true;
    const isAdmitted = await mayVote(definition);
    this.#isSeekingAdmission = false;
    if (isAdmitted && !this.#isStopped) this.#updateContacts(true);
  }

  /** Calls to a masqueraded node need the tunnel, which a new master can set up only after its initial sync. */
  #noteMatch(caller: string): void {
    const { definition, nat } = this.#options;
    if (definition.syncState === "synced" || nat?.paths().get(caller)?.kind !== "masqueraded") return;
    this.#consulted.add(caller);
    this.update();
  }

  #updateSyncState(): void {
    const { definition, clock, isMembershipSettled } = this.#options;
    if (definition.syncState === "synced" || !isMembershipSettled()) return;
    const { live, unidentified } = this.#peers;
    const isAnyLeft = unidentified.length > 0 || [...live.keys()].some((peer) => !this.#consulted.has(peer));
    const canUseStoredCopy = definition.storage.hasSynced && clock.monotonic() - this.#startedAt >= STORED_COPY_WAIT_MS;
    if (this.#consulted.size >= (isAnyLeft ? NEW_CLUSTER_PEERS : 1)) definition.setSyncState("synced");
    else if (!isAnyLeft || canUseStoredCopy) definition.setSyncState("alone");
  }

  #scheduleRound(delayMs: number): void {
    const { clock } = this.#options;
    const at = clock.monotonic() + delayMs;
    if (this.#isStopped || (this.#nextRound !== undefined && this.#nextRound.at <= at)) return;
    this.#nextRound?.cancel();
    this.#nextRound = { at, cancel: clock.schedule(delayMs, () => this.#runRound()) };
  }

  #runRound(): void {
    try {
      this.update();
      // Correct this node's stored endpoint only in rounds without changes. Otherwise, two clones with the same ID
      // would overwrite each other's endpoint in a tight loop.
      if (this.#recent.size === 0) this.#updateContacts();
    } finally {
      this.#nextRound = undefined;
      this.#startExchanges();
    }
  }

  #startExchanges(): void {
    const { definition, random } = this.#options;
    for (const peer of [...this.#selectPeers(), ...this.#repeated]) this.#due.add(peer);
    this.#repeated.clear();
    const recent = [...this.#recent.keys()];
    this.#recent.clear();
    for (const peer of this.#due) {
      if (this.#inFlight.has(peer)) continue;
      this.#due.delete(peer);
      if (!this.#peers.live.has(peer)) continue;
      this.#inFlight.add(peer);
      void this.#exchange({ peer, recent, flush: false }).then(() => {
        this.#inFlight.delete(peer);
        if (this.#due.has(peer) && !this.#failures.has(peer)) this.#scheduleRound(this.#batchMs());
      });
    }
    const isPending = definition.syncState === "pending";
    this.#scheduleRound(isPending ? this.#limitRetryRate(4 * FIRST_RETRY_MS) : ANTI_ENTROPY_MS * (0.5 + random()));
  }

  /**
   * Each round also tries new peers, whose first failure would keep the delay short. If many peers fail, the delay
   * therefore grows from the earliest failure.
   */
  #limitRetryRate(delayMs: number): number {
    const [earliest] = this.#failures.values();
    if (earliest === undefined || this.#failures.size < this.#fanout()) return delayMs;
    return Math.max(delayMs, Math.min(MAX_RETRY_MS, this.#options.clock.monotonic() - earliest.since));
  }

  #selectPeers(): string[] {
    const live = [...this.#peers.live.keys()];
    const senders = new Set(this.#recent.values());
    const retried = this.#sample([...this.#failures.keys()], this.#fanout());
    if (senders.size > 0) {
      const stalePeers = live.filter((peer) => senders.size > 1 || !senders.has(peer));
      return [...retried, ...this.#sample(stalePeers, this.#fanout())];
    }
    if (this.#options.definition.syncState === "synced") return [...retried, ...this.#sample(live, 1)];
    const unconsulted = live.filter((peer) => !this.#consulted.has(peer));
    return [...retried, ...this.#sample(unconsulted, this.#fanout())];
  }

  async #exchangeWith(
    peers: IteratorObject<string>,
    { flush, limitMs }: { readonly flush: boolean; readonly limitMs: number },
    onResult: (peer: string, problem: string | undefined) => void,
  ): Promise<void> {
    const { clock } = this.#options;
    const deadline = clock.monotonic() + limitMs;
    const recent = [...this.#recent.keys()];
    const work = async (): Promise<void> => {
      for (const peer of peers) {
        const isLate = this.#isStopped || clock.monotonic() > deadline;
        onResult(peer, isLate ? "the node was not contacted in time" : await this.#exchange({ peer, recent, flush }));
      }
    };
    await Promise.all(Array.from({ length: MAX_PARALLEL_EXCHANGES }, work));
  }

  /** Runs one exchange and records the outcome. Returns the problem, if any. */
  async #exchange(request: ExchangeRequest): Promise<string | undefined> {
    const { definition, rpc, clock, log, nat } = this.#options;
    const { peer } = request;
    try {
      const { hasSynced, saveProblem } = await exchange(definition, rpc, request);
      this.exchanges.succeeded += 1;
      this.#failures.delete(peer);
      if (hasSynced) definition.setSyncState("synced");
      else if (nat?.isMasqueraded()) this.#repeatSoon(peer);
      if (definition.syncState !== "synced") this.#consulted.add(peer);
      this.update();
      return saveProblem;
    } catch (error) {
      const problem = messageOf(error);
      const since = this.#failures.get(peer)?.since ?? clock.monotonic();
      this.exchanges.failed += 1;
      log.debug("cluster definition exchange failed", { node: peer, problem });
      // Records pass between separated nodes through the other nodes.
      if (nat?.isSeparated(peer)) {
        this.#failures.delete(peer);
        return problem;
      }
      if (this.#peers.live.has(peer)) this.#failures.set(peer, { since, problem });
      // The retry delay equals the duration of the failure so far, so the delay doubles with each attempt.
      const retryMs = Math.min(MAX_RETRY_MS, Math.max(FIRST_RETRY_MS, clock.monotonic() - since));
      this.#scheduleRound(this.#limitRetryRate(retryMs));
      return problem;
    }
  }

  /** The peer cannot call this node, so its initial sync depends on this node's calls. See `#noteMatch`. */
  #repeatSoon(peer: string): void {
    this.#repeated.add(peer);
    this.#scheduleRound(4 * FIRST_RETRY_MS);
  }

  /** With ln(n) + 3 random targets per node, a record reaches all n nodes with a probability of at least 95%. */
  #fanout(): number {
    return Math.ceil(Math.log(this.#peers.live.size + 1)) + 3;
  }

  #batchMs(): number {
    return Math.min(MAX_BATCH_MS, BATCH_MS_PER_PEER * this.#peers.live.size);
  }

  /** Removes up to `count` random peers from the array and returns them. */
  #sample(peers: string[], count: number): string[] {
    const takeOne = (): string[] => peers.splice(Math.floor(this.#options.random() * peers.length), 1);
    return Array.from({ length: count }, takeOne).flat();
  }
}
