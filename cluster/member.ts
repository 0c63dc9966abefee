import { type Fact, factName } from "../facts/fact.ts";
import { changesFromGossip, type GossipedValue } from "../facts/gossiped.ts";
import { Publisher } from "../facts/publisher.ts";
import { type FactChange, FactView } from "../facts/view.ts";
import { parseEndpoint } from "../gossip/endpoint.ts";
import type { KeyRing } from "../gossip/key.ts";
import type { MemberRecord } from "../gossip/member.ts";
import type { MemberStatus } from "../gossip/membership.ts";
import { type GossipEvent, GossipNode } from "../gossip/node.ts";
import type { NodeState } from "../gossip/state.ts";
import { startTransport, type Transport, type TransportOptions } from "../gossip/transport.ts";
import type { Clock } from "../lib/clock.ts";
import type { NetError } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { PacedView } from "./paced-view.ts";

/** Time after which a conflict that isn't seen any more is over, milliseconds. */
const CONFLICT_MS = 30_000;
const DISPLACED = "it had it before: restart the agent here, and this node gets an id of its own";

export interface MemberOptions {
  readonly id: string;
  /** Where the others reach it: `10.0.0.1:62501`. */
  readonly address: string;
  /** Where to listen: `0.0.0.0:62501`. */
  readonly listen: string;
  readonly seeds: readonly string[];
  readonly keys: KeyRing;
  /** What its former self knew. */
  readonly state: NodeState | undefined;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Log;
  /** Told, in the middle of a step, of every change of members and facts: notes it and returns. */
  readonly onChange: () => void;
  /** Deals with hosts that aren't members yet. */
  readonly visit?: TransportOptions["visit"];
}

/** A member as this node sees it now. */
export interface KnownMember {
  readonly id: string;
  readonly address: string;
  readonly status: MemberStatus;
  /** Wall clock since when, milliseconds since 1970; for a remembered one, when the snapshot was saved. */
  readonly since: number;
}

/** Counts since the start, for metrics. */
export interface MemberCounts {
  refusedFacts: number;
  overLimit: number;
  nameConflicts: number;
}

/** This node as a member of the cluster: gossip on one side, the merged view of all facts and the publisher of its own
 *  ones on the other. */
export class ClusterMember {
  readonly id: string;
  readonly view = new FactView();
  readonly publisher: Publisher;
  readonly gossip: GossipNode;
  readonly counts: MemberCounts = { refusedFacts: 0, overLimit: 0, nameConflicts: 0 };
  /** Without the former state, which is as large as all facts. */
  readonly #options: Omit<MemberOptions, "state">;
  readonly #savedAt: number | undefined;
  readonly #members = new Map<string, KnownMember>();
  /** The same as a list, which stays one object until a member changes. */
  #listed: readonly KnownMember[] | undefined;
  readonly #paced: PacedView;
  #transport: Transport | undefined;
  /** What is wrong with the id, and until when that counts, monotonic milliseconds. */
  #conflict: { readonly problem: string; readonly until: number } | undefined;

  private constructor({ state, ...options }: MemberOptions) {
    const { id, address, seeds, clock, random } = options;
    this.#savedAt = state?.savedAt;
    this.id = id;
    this.#options = options;
    this.#members.set(id, { id, address, status: "alive", since: clock.now() });
    this.#paced = new PacedView(this.view, clock, options.onChange);
    // Before gossip, which shows what the former self knew while it is made.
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
      emit: (event) => this.#onEvent(event),
      decoded: (owner, name) => this.view.said(owner, name),
      ...(state === undefined ? {} : { state }),
    });
    this.#paced.flush();
  }

  /** Shows what the former self knew, then listens and joins. Throws a NetError when the port is taken. */
  static async start(options: MemberOptions): Promise<ClusterMember> {
    const member = new ClusterMember(options);
    const { listen, keys, clock, log, visit } = options;
    const randomBytes = (count: number): Uint8Array => crypto.getRandomValues(new Uint8Array(count));
    member.#transport = await startTransport({ node: member.gossip, listen, keys, clock, log, randomBytes, visit });
    return member;
  }

  get transport(): Transport {
    if (this.#transport === undefined) throw new Error("a member is handed out after its transport has started");
    return this.#transport;
  }

  /** Where the others reach this node. */
  get address(): string {
    return this.gossip.self.address;
  }

  /** The others reach this node at another address from now on. */
  move(address: string): void {
    if (address === this.address) return;
    this.transport.closeStreams();
    this.transport.send(this.gossip.move(address));
    this.#members.set(this.id, { id: this.id, address, status: "alive", since: this.#options.clock.now() });
    this.#listed = undefined;
  }

  /** What is wrong with this node's id; undefined while no other node has it. */
  get conflict(): string | undefined {
    const isOver = this.#conflict === undefined || this.#options.clock.monotonic() >= this.#conflict.until;
    return isOver ? undefined : this.#conflict?.problem;
  }

  members(): Iterable<KnownMember> {
    this.#listed ??= [...this.#members.values()];
    return this.#listed;
  }

  /** Makes the view show all that gossip has brought; under load it lags by a fraction of a second. */
  flush(): void {
    this.#paced.flush();
  }

  isAlive(id: string): boolean {
    return this.#members.get(id)?.status === "alive";
  }

  /** True when another node was heard since the start. */
  hasHeard(): boolean {
    return [...this.#members.values()].some(({ id, status }) => id !== this.id && status !== "remembered");
  }

  /** True when others should be there: seeds beside this node itself, or members of the snapshot. */
  expectsOthers(): boolean {
    const { seeds, address } = this.#options;
    return this.#members.size > 1 || seeds.some((seed) => seed !== address);
  }

  /** Takes back what the former self said of these kinds and this one hasn't said again. */
  forgetUnsaid(kinds: readonly Fact["kind"][]): void {
    // Asked for again and again, with a hundred thousand facts, when everything has long been said.
    const isAllSaid = this.publisher.waiting === 0 && this.publisher.size === this.gossip.replica.count(this.id);
    if (isAllSaid) return;
    const prefixes = kinds.map((kind) => factName({ kind, key: "" }));
    const unsaid = this.gossip.replica.facts(this.id).filter(({ key }) => {
      return prefixes.some((prefix) => key.startsWith(prefix)) && !this.publisher.says(key);
    });
    if (unsaid.length === 0) return;
    this.#write(unsaid.map(({ key }) => ({ key, value: undefined })));
  }

  /** Takes a node that is gone for good out of the whole cluster's store; unknown ones are ignored. Throws a NetError
   *  while it may be alive. */
  forget(id: string): void {
    if (this.#members.has(id)) this.transport.send(this.gossip.forget(id));
    this.#paced.flush();
  }

  /** Leaves the network. With `goodbye` the others count this node as gone at once. */
  stop(goodbye: boolean): void {
    this.transport.stop(goodbye);
    this.#paced.flush();
  }

  #write(values: readonly GossipedValue[]): void {
    this.transport.send(this.gossip.write(values));
  }

  #onEvent(event: GossipEvent): void {
    switch (event.type) {
      case "facts":
        this.#onFacts(event.owner, event.changes);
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
          "it is a copy of this one: restart the agent there, or remove its file node-id",
        );
        break;
      case "displaced":
        // For good: this node is silent now.
        this.#onConflict(event.address, DISPLACED, Number.POSITIVE_INFINITY);
        break;
    }
    this.#options.onChange();
  }

  #onFacts(owner: string, values: readonly GossipedValue[]): void {
    const onRefused = (error: NetError): void => this.#refused(error.message);
    const known = (bytes: Uint8Array) => this.publisher.writes(bytes);
    this.#paced.take(changesFromGossip(owner, values, onRefused, known));
    // Whoever publishes reads the view next.
    if (owner === this.id) this.#paced.flush();
  }

  #onMember({ name: id, address }: MemberRecord, status: MemberStatus): void {
    const { clock, log } = this.#options;
    const since = status === "remembered" ? (this.#savedAt ?? clock.now()) : clock.now();
    const before = this.#members.get(id)?.status;
    if (status === "forgotten") this.#members.delete(id);
    else this.#members.set(id, { id, address, status, since });
    this.#listed = undefined;
    if (status !== before) log.info("member", { node: id, address: parseEndpoint(address).host, status });
    this.#paced.take(judgement(id, status));
  }

  #onConflict(address: string, remedy: string, lastsMs = CONFLICT_MS): void {
    this.counts.nameConflicts += 1;
    const problem = `the node at ${address} has the id of this one, ${this.id}; ${remedy}`;
    if (this.conflict !== problem) this.#options.log.error("another node has the id of this one", { address, remedy });
    this.#conflict = { problem, until: this.#options.clock.monotonic() + lastsMs };
  }

  #refused(problem: string): void {
    this.counts.refusedFacts += 1;
    this.#options.log.warn("fact refused", { problem });
  }
}

/** What the view learns of an owner. Nothing of one that is only remembered: its facts are shown as they were. */
function judgement(owner: string, status: MemberStatus): FactChange[] {
  switch (status) {
    case "remembered":
      return [];
    case "alive":
      return [{ type: "owner", owner, liveness: "alive" }];
    case "forgotten":
      return [{ type: "owner", owner, liveness: "forgotten" }];
    default:
      return [{ type: "owner", owner, liveness: "unreachable" }];
  }
}
