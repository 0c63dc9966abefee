import type { Entry } from "../facts/delta.ts";
import { DrainIndex } from "../facts/drained.ts";
import type { TaskFact } from "../facts/fact.ts";
import type { TrieMap } from "../facts/trie.ts";
import type { Snapshot, ViewDelta } from "../facts/view.ts";
import { equalIp, type Family, type Ip } from "../lib/address.ts";
import { type Bindings, NO_BINDINGS, type SharedClaim } from "../lib/bindings.ts";
import { IndexedKeys } from "../lib/indexed-keys.ts";
import type { VipPools } from "./address.ts";
import type { NameAssignment } from "./address-table.ts";
import { parseTaskVips } from "./declare.ts";
import { type Drain, type DrainCause, Drains } from "./drain.ts";
import type { Vip, VipHost } from "./label.ts";
import type { LabelRules } from "./label-rules.ts";
import { type NameKey, VipNames } from "./names.ts";
import { equalServices } from "./plan.ts";
import { buildRow, type Member, type VipRow } from "./row.ts";
import { Rows, type ServiceChange } from "./rows.ts";
import { serviceName } from "./service.ts";
import { findSharedVips } from "./sharing.ts";

export interface VipTableOptions {
  /** This node's ID. */
  readonly node: string;
  /** This node's canonical addresses, used to recognize local tasks. The list can change. */
  readonly addresses: readonly string[];
  readonly pools: VipPools;
  /** How long a draining task keeps its connections. */
  readonly drainMs: number;
  /** Unix time in milliseconds. */
  readonly now: () => number;
  /** Returns true if a local Docker task's backend must be its container address instead of its host port. */
  readonly bypassesDocker?: () => boolean;
  /** If omitted, labels may use any address and name. */
  readonly rules?: Pick<LabelRules, "check" | "bindings" | "revision"> | undefined;
}

export interface VipChanges {
  /** Changes by service name. */
  readonly services: ReadonlyMap<string, ServiceChange>;
  /** Names whose address or local backends may have changed. */
  readonly names: readonly NameKey[];
}

/** One virtual IP that tasks declare. */
interface KnownVip {
  /** The virtual IP, formatted by `formatVip`. */
  readonly id: string;
  readonly vip: Vip;
  /** The current rows, one per address family. */
  rows: readonly VipRow[];
  /** The families in which this virtual IP has requested an address. */
  families: readonly Family[];
}

const FAMILIES: readonly Family[] = [4, 6];

/**
 * The cluster's virtual IPs and their tasks. Every node computes the table from the same facts. Applying a view delta
 * costs time proportional to the backends of the affected virtual IPs. Call `tick` to expire drains.
 */
export class VipTable {
  readonly #options: VipTableOptions;
  readonly #names: VipNames;
  readonly #drains: Drains;
  readonly #drainRequests = new DrainIndex();
  readonly #localAddresses: readonly string[];
  /** Members, indexed by task and by virtual IP. */
  readonly #tasks = new Map<string, readonly Member[]>();
  readonly #members = new IndexedKeys<Member>();
  /** Tasks with invalid labels. */
  readonly #labelProblems = new Map<
    string,
    { readonly fact: TaskFact; readonly lost: boolean; readonly problems: readonly string[] }
  >();
  readonly #vips = new Map<string, KnownVip>();
  /** Virtual IPs by name, in both families. */
  readonly #vipIdsByName = new Map<string, readonly string[]>();
  readonly rows: Rows;
  /** Virtual IPs whose rows need rebuilding. */
  readonly #dirty = new Set<string>();
  /** The state of the rules with which the labels were checked. */
  #checkedWith: { readonly bindings: Bindings; readonly revision: number } | undefined;
  #sharedClaims: readonly SharedClaim[] | undefined;

  constructor(options: VipTableOptions) {
    this.#options = options;
    this.rows = new Rows(options.node);
    this.#localAddresses = options.addresses;
    this.#names = new VipNames(options.pools);
    this.#drains = new Drains(options.drainMs);
  }

  /**
   * Loads the initial snapshot. Call once, before any delta. A task's drain starts at the time at which its state was
   * observed.
   */
  begin(snapshot: Snapshot): VipChanges {
    const none = { changed: [], removed: [] };
    const nodes = { ...none, added: entries(snapshot.nodes) };
    this.#names.change({ ...none, added: entries(snapshot.vips) }, nodes);
    this.#drainRequests.change({ ...none, added: entries(snapshot.drains) }, nodes);
    for (const [key, fact] of snapshot.lostTasks) this.#putTask(key, fact, true, fact.observedAt);
    for (const [key, fact] of snapshot.tasks) this.#putTask(key, fact, false, fact.observedAt);
    return this.#applyPendingChanges();
  }

  /** Applies a view delta. New drains start at the current time. */
  change({ tasks, lostTasks, vips, drains, nodes }: ViewDelta): VipChanges {
    const now = this.#options.now();
    this.#names.change(vips, nodes);
    const haveDrainsChanged = this.#drainRequests.change(drains, nodes);
    const addedKeys = new Set([...tasks.added, ...lostTasks.added].map(({ key }) => key));
    for (const { key } of [...tasks.removed, ...lostTasks.removed]) if (!addedKeys.has(key)) this.#removeTask(key);
    for (const { key, value } of lostTasks.added) this.#putTask(key, value, true, now);
    for (const { key, after } of lostTasks.changed) this.#putTask(key, after, true, now);
    for (const { key, value } of tasks.added) this.#putTask(key, value, false, now);
    for (const { key, after } of tasks.changed) this.#putTask(key, after, false, now);
    if (haveDrainsChanged) this.#updateAllDrains(now);
    return this.#applyPendingChanges();
  }

  /** Removes backends whose drain has timed out, and applies changed rules. */
  tick(): VipChanges {
    for (const key of this.#drains.expire(this.#options.now())) this.#applyDrain(key, this.#drains.of(key));
    return this.#applyPendingChanges();
  }

  /** The number of draining tasks. Call `tick` periodically while it is nonzero. */
  get draining(): number {
    return this.#drains.size;
  }

  /** Returns the IDs (`formatVip`) of the virtual IPs with this name. */
  vipsOf(name: string): readonly string[] {
    return this.#vipIdsByName.get(name) ?? [];
  }

  /** Returns the rows for a virtual IP ID, including rows that lost a conflict. */
  rowsOf(vip: string): readonly VipRow[] {
    return this.#vips.get(vip)?.rows ?? [];
  }

  /** Yields virtual IPs that have running tasks but no service, due to a conflict or a missing backend or address. */
  *unserved(): Generator<{ readonly id: string; readonly vip: Vip; readonly members: readonly Member[] }> {
    for (const known of this.#vips.values()) {
      const isServed = known.rows.some((row) => this.rows.get(serviceName(row.service)) === row);
      if (!isServed) yield { id: known.id, vip: known.vip, members: [...this.#members.at(known.id)] };
    }
  }

  /** Returns a name's address, or undefined if the name is unused or the pool is full. */
  assignment(key: NameKey): NameAssignment | undefined {
    return this.#names.assignment(key);
  }

  /** Returns true if this node published a task that is a backend of the named virtual IP in this address family. */
  hasLocalBackend({ name, family }: NameKey): boolean {
    const { node } = this.#options;
    const isHosted = ({ lost, fact, endpoints }: Member): boolean =>
      !lost && fact.owner === node && endpoints.some(({ ip }) => ip.family === family);
    return this.vipsOf(name).some((vip) => this.#members.at(vip).some(isHosted));
  }

  /** Yields messages about invalid labels and conflicts. */
  *problems(): Generator<string, void, undefined> {
    for (const { fact, problems } of this.#labelProblems.values()) {
      for (const problem of problems) yield `task ${fact.body.id} of ${fact.body.framework.name}: ${problem}`;
    }
    for (const { message } of this.rows.conflicts()) yield message;
    yield* this.rows.problems();
  }

  /** Returns the names and addresses that several frameworks use without a binding. */
  sharedClaims(): readonly SharedClaim[] {
    const bindings = this.#options.rules?.bindings ?? NO_BINDINGS;
    this.#sharedClaims ??= findSharedVips(
      [...this.#vips.values()].flatMap(({ rows }) => rows),
      bindings,
    );
    return this.#sharedClaims;
  }

  /** Returns one task's label errors. */
  problemsOf(task: string): readonly string[] {
    return this.#labelProblems.get(task)?.problems ?? [];
  }

  #putTask(key: string, fact: TaskFact, lost: boolean, now: number): void {
    const { state, ports } = fact.body;
    const isBackend = (state === "running" || state === "killing") && ports.some(({ vips }) => vips.length > 0);
    if (!isBackend) {
      this.#removeTask(key);
      return;
    }
    const isOwn = fact.body.agent.addresses.some((address) => this.#localAddresses.includes(address));
    const bypassesDocker = isOwn && fact.body.runtime === "docker" && this.#options.bypassesDocker?.() === true;
    const check = (host: VipHost) => this.#options.rules?.check(host, fact.body);
    const { memberships, problems } = parseTaskVips(fact.body, isOwn, this.#names.families, bypassesDocker, check);
    if (problems.length > 0) this.#labelProblems.set(key, { fact, lost, problems });
    else this.#labelProblems.delete(key);
    const drain = this.#updateDrain(key, fact, now);
    const members = memberships.map(({ endpoints, balance, ...declared }) => {
      // All members of a virtual IP share one `vip` object to save memory.
      const { id, vip } = this.#vips.get(declared.id) ?? this.#createVip(declared.id, declared.vip);
      return { id, vip, endpoints, balance, task: key, fact, lost, drain };
    });
    this.#replaceMembers(key, members);
  }

  #removeTask(key: string): void {
    this.#drains.update(key, undefined, 0, 0);
    this.#replaceMembers(key, []);
    this.#labelProblems.delete(key);
  }

  #replaceMembers(task: string, members: readonly Member[]): void {
    for (const member of this.#tasks.get(task) ?? []) {
      this.#members.delete(member.id, member);
      this.#dirty.add(member.id);
    }
    for (const member of members) {
      this.#members.add(member.id, member);
      this.#dirty.add(member.id);
    }
    if (members.length === 0) this.#tasks.delete(task);
    else this.#tasks.set(task, members);
  }

  #createVip(id: string, vip: Vip): KnownVip {
    const known: KnownVip = { id, vip, rows: [], families: [] };
    this.#vips.set(id, known);
    const { host } = vip;
    if (host.kind === "ip") this.#names.take(host.ip);
    else this.#vipIdsByName.set(host.name, [...this.vipsOf(host.name), id]);
    return known;
  }

  #removeVip({ id, vip: { host } }: KnownVip): void {
    this.#vips.delete(id);
    if (host.kind === "ip") return;
    const others = this.vipsOf(host.name).filter((each) => each !== id);
    if (others.length === 0) this.#vipIdsByName.delete(host.name);
    else this.#vipIdsByName.set(host.name, others);
  }

  #updateAllDrains(now: number): void {
    for (const [key, [member]] of this.#tasks) {
      if (member !== undefined) this.#applyDrain(key, this.#updateDrain(key, member.fact, now));
    }
  }

  #applyDrain(task: string, drain: Drain | undefined): void {
    const members = this.#tasks.get(task) ?? [];
    if (members.every((member) => Bun.deepEquals(member.drain, drain))) return;
    this.#replaceMembers(
      task,
      members.map((member) => ({ ...member, drain })),
    );
  }

  /** Updates a task's drain, which starts at `since` or at the operator's request, whichever is earlier. */
  #updateDrain(key: string, fact: TaskFact, since: number): Drain | undefined {
    const requestedAt = this.#drainRequests.since(key, fact);
    this.#drains.update(
      key,
      findDrainCause(fact, requestedAt),
      Math.min(since, requestedAt ?? since),
      this.#options.now(),
    );
    return this.#drains.of(key);
  }

  /** Checks the labels again if the rules have changed. Only a binding can affect a name. */
  #recheckLabels(): void {
    const { rules, now } = this.#options;
    if (rules === undefined) return;
    const [before, { bindings, revision }] = [this.#checkedWith, rules];
    this.#checkedWith = { bindings, revision };
    if (before === undefined || (before.bindings === bindings && before.revision === revision)) return;
    const affected = new Map<string, Pick<Member, "fact" | "lost">>(this.#labelProblems);
    for (const [key, members] of this.#tasks) {
      const member = members.find(({ vip }) => vip.host.kind === "ip" || before.bindings !== bindings);
      if (member !== undefined) affected.set(key, member);
    }
    for (const [key, { fact, lost }] of affected) this.#putTask(key, fact, lost, now());
  }

  #applyPendingChanges(): VipChanges {
    this.#recheckLabels();
    const dirtyNames = new Set<string>();
    for (const id of this.#dirty) {
      const known = this.#vips.get(id);
      if (known === undefined) continue;
      if (known.vip.host.kind === "name") dirtyNames.add(known.vip.host.name);
      this.#updateAddressRequests(known);
    }
    const names = this.#names.settle();
    for (const { name } of names) for (const id of this.vipsOf(name)) this.#dirty.add(id);
    for (const id of this.#dirty) this.#rebuild(id);
    if (this.#dirty.size > 0) this.#sharedClaims = undefined;
    this.#dirty.clear();
    const touched = [...dirtyNames].flatMap((name) => [...this.#names.families].map((family) => ({ name, family })));
    return { services: this.rows.settle(), names: [...names, ...touched] };
  }

  #updateAddressRequests(known: KnownVip): void {
    const { host } = known.vip;
    if (host.kind === "ip") {
      if (!this.#members.has(known.id)) this.#names.free(host.ip);
      return;
    }
    const wanted = this.#familiesOf(known);
    for (const family of FAMILIES) {
      const [before, after] = [known.families.includes(family), wanted.includes(family)];
      if (after && !before) this.#names.addName({ name: host.name, family });
      else if (before && !after) this.#names.removeName({ name: host.name, family });
    }
    known.families = wanted;
  }

  /** Returns the address families of the virtual IP's backends. */
  #familiesOf({ id }: KnownVip): readonly Family[] {
    return FAMILIES.filter((family) =>
      this.#members.at(id).some(({ endpoints }) => endpoints.some(({ ip }) => ip.family === family)),
    );
  }

  #rebuild(id: string): void {
    const known = this.#vips.get(id);
    if (known === undefined) return;
    const members = [...this.#members.at(id)];
    for (const row of known.rows) this.rows.drop(row);
    known.rows = FAMILIES.flatMap((family) => {
      const ip = this.#addressOf(known.vip, family);
      const row = ip && buildRow(known.vip, ip, members);
      return row === undefined ? [] : reuseService(row, known.rows);
    });
    for (const row of known.rows) this.rows.put(row);
    if (members.length === 0) this.#removeVip(known);
  }

  #addressOf({ host }: Vip, family: Family): Ip | undefined {
    if (host.kind === "ip") return host.ip.family === family ? host.ip : undefined;
    return this.#names.assignment({ name: host.name, family })?.address;
  }
}

/** Reuses an unchanged service object, because the data plane already holds a reference to it. */
function reuseService(row: VipRow, before: readonly VipRow[]): VipRow {
  const { service } = row;
  const same = before.find((each) => equalIp(each.service.ip, service.ip) && equalServices(each.service, service));
  return same === undefined ? row : { ...row, service: same.service };
}

/** Returns the most severe reason to drain a task, if any. */
function findDrainCause(
  { body: { state, health } }: TaskFact,
  requestedAt: number | undefined,
): DrainCause | undefined {
  if (state === "killing") return "killing";
  if (health === "unhealthy") return "unhealthy";
  return requestedAt === undefined ? undefined : "drained";
}

function entries<T>(map: TrieMap<T>): Entry<T>[] {
  return [...map].map(([key, value]) => ({ key, value }));
}
