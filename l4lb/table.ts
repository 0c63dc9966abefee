import type { VipPools } from "../cluster/networks/vip-pools.ts";
import { DrainIndex } from "../facts/drained.ts";
import type { Snapshot, ViewDelta } from "../facts/view.ts";
import { isReachable } from "../inventory/reachable.ts";
import type { RegisteredTask, Task } from "../inventory/task.ts";
import { describeTask } from "../inventory/workload.ts";
import { FAMILIES, type Family, type Ip } from "../lib/address.ts";
import type { Entry } from "../lib/collections/delta.ts";
import type { TrieMap } from "../lib/collections/trie.ts";
import type { Bindings } from "../lib/net/bindings.ts";
import type { NameAssignment } from "./address-table.ts";
import { type LiteralClaim, listLiteralClaims, parseTaskVips } from "./declare.ts";
import { type DrainCause, Drains } from "./drain.ts";
import { collectRows, type KnownVip, KnownVips } from "./known-vips.ts";
import { formatVip, type Vip } from "./label.ts";
import type { LabelRules } from "./label-rules.ts";
import { type NameKey, VipNames } from "./names.ts";
import { equalServices } from "./plan.ts";
import { buildRow, hasEndpoint, type Member, type VipRow } from "./row.ts";
import { Rows, type ServiceChange } from "./rows.ts";
import { serviceName } from "./service.ts";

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
  /** Returns true if this node's clients must use the host ports of a local task, as the clients of other nodes do. */
  readonly needsHostPorts?: ((task: Task) => boolean) | undefined;
  /** If omitted, labels may use any address. */
  readonly rules?: Pick<LabelRules, "checkAddress" | "bindings" | "revision"> | undefined;
}

export interface VipChanges {
  /** Changes by service name. */
  readonly services: ReadonlyMap<string, ServiceChange>;
  /** Names whose address or local backends may have changed. */
  readonly names: readonly NameKey[];
}

/**
 * How long TCP connections to an unreachable task stay open, unless the drain timeout is shorter. They survive a short
 * outage of the path. If the host has failed, its clients get a reset only afterward.
 */
const LOST_GRACE_MS = 60_000;

/**
 * The cluster's virtual IPs and their tasks. Every node computes the table from the same facts. Applying a view delta
 * costs time proportional to the backends of the affected virtual IPs. Call `tick` to expire drains.
 */
export class VipTable {
  readonly #options: VipTableOptions;
  readonly #names: VipNames;
  readonly #drains: Drains;
  /** The grace periods of the unreachable tasks. */
  readonly #losses: Drains<"lost">;
  /** The tasks that have an entry in `#drains` or `#losses`. */
  readonly #timedTasks = new Map<string, RegisteredTask>();
  readonly #drainRequests = new DrainIndex();
  readonly #localAddresses: readonly string[];
  /** Tasks with invalid labels. */
  readonly #labelProblems = new Map<string, { readonly fact: RegisteredTask; readonly problems: readonly string[] }>();
  readonly #vips = new KnownVips();
  readonly rows: Rows;
  /** The state of the rules with which the labels were checked. */
  #checkedWith: { readonly bindings: Bindings; readonly revision: number } | undefined;

  constructor(options: VipTableOptions) {
    this.#options = options;
    this.rows = new Rows(options.node);
    this.#localAddresses = options.addresses;
    this.#names = new VipNames(options.pools);
    this.#drains = new Drains(options.drainMs);
    this.#losses = new Drains(Math.min(options.drainMs, LOST_GRACE_MS));
  }

  get pools(): VipPools {
    return this.#options.pools;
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
    for (const fact of snapshot.inventory.registrations.values()) this.#putTask(fact, fact.observedAt);
    return this.#applyPendingChanges();
  }

  /** Applies a view delta. New drains start at the current time. */
  change({ registrations: tasks, vips, drains, nodes }: ViewDelta): VipChanges {
    const now = this.#options.now();
    this.#names.change(vips, nodes);
    const haveDrainsChanged = this.#drainRequests.change(drains, nodes);
    for (const { value } of tasks.removed) this.#removeMembers(value);
    for (const { before } of tasks.changed) this.#removeMembers(before);
    for (const { value } of tasks.added) this.#putTask(value, now);
    for (const { after } of tasks.changed) this.#putTask(after, now);
    for (const { key } of tasks.removed) this.#forgetTask(key);
    if (haveDrainsChanged) this.#updateAllDrains(now);
    return this.#applyPendingChanges();
  }

  /** Removes backends whose drain has timed out, and applies changed rules. */
  tick(): VipChanges {
    const now = this.#options.now();
    for (const key of [...this.#drains.expire(now), ...this.#losses.expire(now)]) {
      const fact = this.#timedTasks.get(key);
      if (fact !== undefined) this.#applyTimers(fact);
    }
    return this.#applyPendingChanges();
  }

  /** The number of tasks that are draining or unreachable. Call `tick` periodically while it is nonzero. */
  get draining(): number {
    return this.#drains.size + this.#losses.size;
  }

  /** Returns the rows of all virtual IPs with this name, including rows that lost a conflict. */
  rowsNamed(name: string): VipRow[] {
    return collectRows(this.#vips.named(name));
  }

  /** Yields virtual IPs that have running tasks but no service, due to a conflict or a missing backend or address. */
  *unserved(): Generator<{ readonly id: string; readonly vip: Vip; readonly members: readonly Member[] }> {
    for (const known of this.#vips) {
      const isServed = collectRows([known]).some((row) => this.rows.get(serviceName(row.service)) === row);
      if (!isServed) yield { id: formatVip(known.vip), vip: known.vip, members: known.members };
    }
  }

  /** Returns a name's address, or undefined if the name is unused or the pool is full. */
  assignment(key: NameKey): NameAssignment | undefined {
    return this.#names.assignment(key);
  }

  /** Returns true if this node published a task that is a backend of the named virtual IP in this address family. */
  hasLocalBackend({ name, family }: NameKey): boolean {
    const { node } = this.#options;
    const isHosted = (member: Member): boolean =>
      isReachable(member.fact) && member.fact.owner === node && hasEndpoint(member, family);
    return this.#vips.named(name).some(({ members }) => members.some(isHosted));
  }

  /** Yields messages about invalid labels and conflicts. */
  *problems(): Generator<string, void, undefined> {
    for (const { fact, problems } of this.#labelProblems.values()) {
      for (const problem of problems) yield `${describeTask(fact)}: ${problem}`;
    }
    for (const { message } of this.rows.conflicts()) yield message;
    yield* this.rows.problems();
  }

  /** Lists the literal labels of the tasks that have a label error. */
  listDoubtfulClaims(): LiteralClaim[] {
    return [...this.#labelProblems.values()].flatMap(({ fact }) => listLiteralClaims(fact));
  }

  /** Lists the addresses in labels, with the accepted ones first. May repeat an address. */
  listClaimedAddresses(): Ip[] {
    const accepted = [...this.#vips.literal].flatMap(({ vip: { host } }) => (host.kind === "ip" ? host.ip : []));
    return [...accepted, ...this.listDoubtfulClaims().map(({ ip }) => ip)];
  }

  /** Returns one task's label errors. */
  problemsOf(task: string): readonly string[] {
    return this.#labelProblems.get(task)?.problems ?? [];
  }

  /** Call `#removeMembers` with the task's previous fact first. */
  #putTask(fact: RegisteredTask, since: number): void {
    const {
      key,
      body: { state, ports },
    } = fact;
    const isBackend = (state === "running" || state === "killing") && ports.some(({ vips }) => vips.length > 0);
    if (!isBackend) {
      this.#forgetTask(key);
      return;
    }
    const isLocal = fact.body.agent.addresses.some((address) => this.#localAddresses.includes(address));
    const isOwn = isLocal && this.#options.needsHostPorts?.(fact.body) !== true;
    const check = (ip: Ip) => this.#options.rules?.checkAddress(ip)?.reason;
    const { memberships, problems } = parseTaskVips(fact, isOwn, this.#names.families, check);
    if (problems.length > 0) this.#labelProblems.set(key, { fact, problems });
    else this.#labelProblems.delete(key);
    this.#updateTimers(fact, since);
    const drain = this.#drains.of(key);
    const keepsConnections = this.#losses.of(key)?.isOver === false;
    for (const { vip, endpoints: targets, balance } of memberships) {
      const endpoints = targets.map(({ ip, port }) => ({ ip, port, weight: balance.weight }));
      const known = this.#vips.find(vip) ?? this.#createVip(vip);
      this.#vips.addMember(known, { fact, endpoints, balance, keepsConnections, drain });
    }
  }

  #removeMembers(fact: RegisteredTask): void {
    this.#vips.updateMembers(fact, () => undefined);
  }

  #forgetTask(key: string): void {
    this.#drains.update(key, undefined, 0, 0);
    this.#losses.update(key, undefined, 0, 0);
    this.#timedTasks.delete(key);
    this.#labelProblems.delete(key);
  }

  #createVip(vip: Vip): KnownVip {
    if (vip.host.kind === "ip") this.#names.take(vip.host.ip);
    return this.#vips.create(vip);
  }

  #updateAllDrains(now: number): void {
    const changed: RegisteredTask[] = [];
    for (const { members } of this.#vips) {
      for (const { fact, drain } of members) {
        this.#updateTimers(fact, now);
        if (!Bun.deepEquals(drain, this.#drains.of(fact.key))) changed.push(fact);
      }
    }
    for (const fact of new Set(changed)) this.#applyTimers(fact);
  }

  #applyTimers(fact: RegisteredTask): void {
    const drain = this.#drains.of(fact.key);
    const keepsConnections = this.#losses.of(fact.key)?.isOver === false;
    this.#vips.updateMembers(fact, (member) => ({ ...member, keepsConnections, drain }));
  }

  /** A drain starts at `since` or at the operator's request, whichever is earlier. A grace period starts now. */
  #updateTimers(fact: RegisteredTask, since: number): void {
    const { key } = fact;
    const requestedAt = this.#drainRequests.since(key, fact);
    const cause = findDrainCause(fact, requestedAt);
    if (cause !== undefined || !isReachable(fact)) this.#timedTasks.set(key, fact);
    else if (!this.#timedTasks.delete(key)) return;
    const now = this.#options.now();
    this.#drains.update(key, cause, Math.min(since, requestedAt ?? since), now);
    this.#losses.update(key, isReachable(fact) ? undefined : "lost", now, now);
  }

  /** Checks the labels with addresses again if the rules have changed. */
  #recheckLabels(): void {
    const { rules, now } = this.#options;
    if (rules === undefined) return;
    const [before, { bindings, revision }] = [this.#checkedWith, rules];
    this.#checkedWith = { bindings, revision };
    if (before === undefined || (before.bindings === bindings && before.revision === revision)) return;
    const affected = new Map<string, Pick<Member, "fact">>(this.#labelProblems);
    for (const { members } of this.#vips.literal) for (const member of members) affected.set(member.fact.key, member);
    for (const { fact } of affected.values()) {
      this.#removeMembers(fact);
      this.#putTask(fact, now());
    }
  }

  #applyPendingChanges(): VipChanges {
    this.#recheckLabels();
    const { dirty } = this.#vips;
    const dirtyNames = new Set<string>();
    for (const {
      vip: { host },
      members,
    } of dirty) {
      if (host.kind === "name") dirtyNames.add(host.name);
      else if (members.length === 0) this.#names.free(host.ip);
    }
    for (const name of dirtyNames) this.#updateAddressRequests(name);
    const names = this.#names.settle();
    for (const key of names) this.#markMoved(key);
    for (const known of dirty) this.#rebuild(known);
    dirty.clear();
    for (const name of dirtyNames) for (const family of this.#names.families) names.push({ name, family });
    return { services: this.rows.settle(), names };
  }

  /** A name needs an address in each family in which it has a backend. */
  #updateAddressRequests(name: string): void {
    const vips = this.#vips.named(name);
    for (const family of FAMILIES) {
      const isRequested = vips.some(({ members }) => members.some((member) => hasEndpoint(member, family)));
      this.#names.setRequested(name, family, isRequested);
    }
  }

  /** Most changes of an assignment are claims to the name's current address, which leave its rows unchanged. */
  #markMoved(key: NameKey): void {
    const address = this.#names.assignment(key)?.address;
    for (const known of this.#vips.named(key.name)) {
      const row = key.family === 4 ? known.ipv4 : known.ipv6;
      if (row?.service.ip.value !== address?.value) this.#vips.markDirty(known);
    }
  }

  #rebuild(known: KnownVip): void {
    for (const row of collectRows([known])) this.rows.drop(row);
    known.ipv4 = this.#putRow(known, 4, known.ipv4);
    known.ipv6 = this.#putRow(known, 6, known.ipv6);
    if (known.members.length === 0) this.#vips.delete(known);
  }

  #putRow({ vip, members }: KnownVip, family: Family, before: VipRow | undefined): VipRow | undefined {
    const ip = this.#addressOf(vip, family);
    const built = ip && buildRow(vip, ip, members);
    if (built === undefined) return undefined;
    // The data plane already holds an unchanged service, so a new copy would waste memory.
    const row = before && equalServices(before.service, built.service) ? { ...built, service: before.service } : built;
    this.rows.put(row);
    return row;
  }

  #addressOf({ host }: Vip, family: Family): Ip | undefined {
    if (host.kind === "ip") return host.ip.family === family ? host.ip : undefined;
    return this.#names.assignment({ name: host.name, family })?.address;
  }
}

/** Returns the most severe reason to drain a task, if any. */
function findDrainCause(
  { body: { state, health } }: RegisteredTask,
  requestedAt: number | undefined,
): DrainCause | undefined {
  if (state === "killing") return "killing";
  if (health === "unhealthy") return "unhealthy";
  return requestedAt === undefined ? undefined : "drained";
}

function entries<T>(map: TrieMap<T>): Entry<T>[] {
  return [...map].map(([key, value]) => ({ key, value }));
}
