import { IndexedKeys } from "../../lib/collections/indexed-keys.ts";
import { type Bindings, NO_BINDINGS } from "../../lib/net/bindings.ts";
import type { RegisteredTask } from "../task.ts";
import {
  type Bid,
  type Claim,
  type Holding,
  isSameClaimant,
  keyOfClaim,
  type Refusal,
  SHARED_HTTP_PORT,
} from "./claim.ts";
import { decideClaim, type RankedBid } from "./decide.ts";

export interface ClaimOptions {
  /** Returns the bids in a task's names and labels. The result must depend only on the task. */
  readonly readBids: (task: RegisteredTask) => readonly Bid[];
  /** Returns false during the initial sync, when the order of arrival does not show which bid was first. */
  readonly isSynced?: () => boolean;
  /** Called with the key of each claim whose bids have changed. It must not modify the view. */
  readonly onChange?: (key: string) => void;
}

/** A holding and the node that publishes it. */
export interface PublishedHolding {
  readonly owner: string;
  readonly body: Holding;
}

/** All that the cluster knows about one bid. It exists while the bid has a task or a holding. */
export interface KnownBid extends RankedBid {
  /** The number of tasks that make the bid, and how many of them this node reports. */
  readonly tasks: number;
  readonly localTasks: number;
  readonly holdings: readonly PublishedHolding[];
  readonly refusal: Refusal | undefined;
}

type Entry = { -readonly [K in keyof KnownBid]: KnownBid[K] };

/** What the features may ask. The answers describe the view's current snapshot. */
export type OwnershipReader = Pick<
  Ownership,
  "bindings" | "revision" | "judge" | "find" | "listBids" | "listRefused" | "listClaims" | "chooseTarget"
>;

const NO_HOLDINGS: readonly PublishedHolding[] = [];

/**
 * Decides who owns each claim, from the tasks, the holdings and the bindings. Nodes that have the same facts agree. An
 * update costs time proportional to the bids for the claims that it touches.
 */
export class Ownership {
  readonly #self: string | undefined;
  /** By `keyOfClaim`. */
  readonly #entries = new IndexedKeys<Entry>();
  /** The refused entries that have tasks, by group. */
  readonly #refused = new IndexedKeys<Entry>();
  /** The entries for routes and service ports, by their claims' targets. */
  readonly #byTarget = new IndexedKeys<Entry>();
  readonly #unsettled = new Set<string>();
  #options: ClaimOptions = { readBids: () => [] };
  #bindings = NO_BINDINGS;
  #arrival = 0;
  #revision = 0;

  constructor(self: string | undefined) {
    this.#self = self;
  }

  get bindings(): Bindings {
    return this.#bindings;
  }

  /** Changes with the bindings, and with the order or the refusals among several bids for a route or a port. */
  get revision(): number {
    return this.#revision;
  }

  /** Judges a bid, even one that no task makes. */
  judge({ claim, claimant }: Bid): Refusal | undefined {
    const known = this.find({ claim, claimant });
    return known ? known.refusal : decideClaim(claim, this.listBids(keyOfClaim(claim)), this.#bindings)(claimant);
  }

  find({ claim, claimant }: Bid): KnownBid | undefined {
    return this.#find(keyOfClaim(claim), claimant);
  }

  listBids(key: string): readonly KnownBid[] {
    return this.#entries.list(key);
  }

  /** Yields the bids for each claim. It visits all claims, so use it only for a command. */
  *listClaims(): Generator<readonly KnownBid[]> {
    for (const key of this.#entries.buckets()) yield this.#entries.list(key);
  }

  /**
   * Returns a binding target that decides this claim and no other. A hostname is simpler than `HOSTNAME/PATH`, but its
   * binding also applies to its other paths, and to the wildcards that match it.
   */
  chooseTarget({ kind, name, target }: Claim): string {
    if (kind !== "route") return target;
    if (name !== `${target}/` || target.startsWith("*") || this.#bindings.findExact(name) !== undefined) return name;
    const wildcards = [...target.matchAll(/\./g)].map(({ index }) => `*${target.slice(index)}`);
    const related = [target, ...wildcards, "*", `:${SHARED_HTTP_PORT}`].flatMap((each) => this.#byTarget.list(each));
    return related.every(({ claim }) => claim.name === name) ? target : name;
  }

  /** Lists the refused bids that have tasks. */
  listRefused(): (KnownBid & { readonly refusal: Refusal })[] {
    const entries = [...this.#refused.buckets()].flatMap((group) => this.#refused.list(group));
    return entries.flatMap(({ refusal, ...entry }) => (refusal === undefined ? [] : { ...entry, refusal }));
  }

  /** Returns the refusals of a task by `keyOfClaim`, or undefined if it has none. */
  refusalsOf(task: RegisteredTask): ReadonlyMap<string, Refusal> | undefined {
    const suspects = this.#refused.list(task.group);
    if (!suspects.some(({ claimant }) => claimant.service === task.service)) return undefined;
    const refusals = new Map<string, Refusal>();
    for (const bid of this.#listBidsOf(task)) {
      const refusal = this.find(bid)?.refusal;
      if (refusal !== undefined) refusals.set(keyOfClaim(bid.claim), refusal);
    }
    return refusals.size === 0 ? undefined : refusals;
  }

  /** `tasks` must be all tasks that have been added. */
  follow(options: ClaimOptions, tasks: readonly RegisteredTask[]): void {
    for (const task of tasks) this.#count(task, -1);
    this.#options = options;
    this.#arrival = 0;
    for (const task of tasks) this.#count(task, 1);
  }

  setBindings(bindings: Bindings): void {
    if (bindings === this.#bindings) return;
    this.#bindings = bindings;
    this.#revision += 1;
    for (const key of this.#entries.buckets()) this.#unsettled.add(key);
  }

  replaceTask(before: RegisteredTask | undefined, after: RegisteredTask | undefined): void {
    if (before !== undefined && after !== undefined && hasSameBids(before, after)) return;
    if (before !== undefined) this.#count(before, -1);
    if (after !== undefined) this.#count(after, 1);
  }

  replaceHolding(before: PublishedHolding | undefined, after: PublishedHolding | undefined): void {
    const fact = after ?? before;
    if (fact === undefined) return;
    const entry = this.#touch(fact.body);
    entry.holdings = [...entry.holdings.filter(({ owner }) => owner !== fact.owner), ...(after ? [after] : [])];
    entry.since = Math.min(...entry.holdings.map(({ body }) => body.since));
  }

  /** Decides the claims that have changed. Returns the groups in which a task may have gained or lost a refusal. */
  settle(): ReadonlySet<string> {
    const groups = new Set<string>();
    for (const key of this.#unsettled) {
      this.#decide(key, groups);
      this.#options.onChange?.(key);
    }
    this.#unsettled.clear();
    this.#arrival = this.#options.isSynced?.() === false ? 1 : this.#arrival + 1;
    return groups;
  }

  #decide(key: string, changedGroups: Set<string>): void {
    const before = this.#entries.list(key);
    const claim = before[0]?.claim;
    if (claim === undefined) return;
    for (const entry of before) {
      if (entry.tasks > 0 || entry.holdings.length > 0) continue;
      this.#entries.delete(key, entry);
      if (claim.scope !== undefined) this.#byTarget.delete(claim.target, entry);
    }
    const isAlone = before.length === 1 && this.#bindings.isEmpty;
    const judge = isAlone ? undefined : decideClaim(claim, this.#entries.list(key), this.#bindings);
    for (const entry of before)
      if (this.#setRefusal(entry, judge?.(entry.claimant))) changedGroups.add(entry.claimant.group);
    if (claim.scope !== undefined && before.length > 1) this.#revision += 1;
  }

  /** Returns true if the refusal has changed. */
  #setRefusal(entry: Entry, refusal: Refusal | undefined): boolean {
    if (refusal === undefined && entry.refusal === undefined) return false;
    this.#refused[refusal !== undefined && entry.tasks > 0 ? "add" : "delete"](entry.claimant.group, entry);
    if (Bun.deepEquals(refusal, entry.refusal)) return false;
    entry.refusal = refusal;
    return true;
  }

  #listBidsOf(task: RegisteredTask): readonly Bid[] {
    return task.body.state === "terminal" ? [] : this.#options.readBids(task);
  }

  #count(task: RegisteredTask, step: 1 | -1): void {
    for (const bid of this.#listBidsOf(task)) {
      const entry = this.#touch(bid);
      entry.tasks += step;
      if (task.owner === this.#self) entry.localTasks += step;
      if (step < 0) continue;
      // A holding does not have these fields.
      entry.weight = bid.weight ?? 0;
      entry.isImplicit = bid.isImplicit === true;
      entry.isCommon = bid.isCommon === true;
    }
  }

  #find(key: string, claimant: Bid["claimant"]): Entry | undefined {
    return this.#entries.list(key).find((entry) => isSameClaimant(entry.claimant, claimant));
  }

  #touch({ claim, claimant }: Bid): Entry {
    const key = keyOfClaim(claim);
    this.#unsettled.add(key);
    const known = this.#find(key, claimant);
    if (known !== undefined) return known;
    const entry: Entry = {
      claim,
      claimant,
      weight: 0,
      isImplicit: false,
      isCommon: false,
      since: Number.POSITIVE_INFINITY,
      arrival: this.#arrival,
      tasks: 0,
      localTasks: 0,
      holdings: NO_HOLDINGS,
      refusal: undefined,
    };
    this.#entries.add(key, entry);
    if (claim.scope !== undefined) this.#byTarget.add(claim.target, entry);
    return entry;
  }
}

/** Most updates change only a task's health or state. Validation reuses equal fields, so they are the same objects. */
function hasSameBids(a: RegisteredTask, b: RegisteredTask): boolean {
  const [old, current] = [a.body, b.body];
  return (
    a.owner === b.owner &&
    a.group === b.group &&
    a.service === b.service &&
    a.namesService === b.namesService &&
    (old.state === "terminal") === (current.state === "terminal") &&
    (["name", "framework", "discovery", "ports", "l7", "identity"] as const).every((key) => old[key] === current[key])
  );
}
