import type { Finding } from "../../agent/health/finding.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import type { Drain } from "../../facts/drain.ts";
import type { NodeFact, StatusFact } from "../../facts/fact.ts";
import type { NodeView, Snapshot, ViewDelta } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { POOL_SOURCE } from "../../inventory/task.ts";
import { formatService, type Inventory, type Workload } from "../../inventory/workload.ts";
import { buildLink, findingKey, labelWorkload, workloadKey } from "../api/link.ts";
import type { Condition, EndedWorkload, HistoryEntry, HistoryMinute, HistoryView } from "../api/shape.ts";

/**
 * Retention limits. For each minute, the history stores up to `KEPT_PER_MINUTE` routine changes and the same number of
 * notable changes. Further changes are only counted. Beyond `MAX_ENTRIES`, the oldest minutes keep only their counts.
 */
const MINUTES = 24 * 60;
const CHART_MINUTES = 60;
const MINUTE_MS = 60_000;
const KEPT_PER_MINUTE = 30;
const MAX_ENTRIES = 4000;
const MAX_ENDED = 2000;
const MAX_TEXT_LENGTH = 500;

/** `at` defaults to the current time. */
export type Change = Omit<HistoryEntry, "at"> & { readonly at?: number };

interface Minute {
  readonly at: number;
  changes: number;
  bad: number;
  /**
   * The number of stored entries in each category. The lifecycle of workloads is routine, and the rest is notable.
   */
  routine: number;
  notable: number;
  entries: HistoryEntry[];
}

export interface SavedHistory {
  readonly minutes: readonly Minute[];
  readonly ended: readonly EndedWorkload[];
}

/** The cluster changes that this node observed in the last 24 hours. */
export class History {
  readonly #now: () => number;
  #minutes: Minute[] = [];
  /** Oldest first. */
  #ended: EndedWorkload[] = [];
  /** The IDs of current workloads whose start and end another report of the same container records. */
  readonly #fragments = new Set<string>();
  #version = 0;
  #updatedAt: number | undefined;
  #findings: ReadonlyMap<string, Finding> = new Map();

  /** `now` returns Unix time in milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** The time of the last cluster update, or undefined if none has arrived. */
  get updatedAt(): number | undefined {
    return this.#updatedAt;
  }

  /** Increases with each recorded change. */
  get version(): number {
    return this.#version;
  }

  export(): SavedHistory {
    return { minutes: this.#minutes, ended: this.#ended };
  }

  restore({ minutes, ended }: SavedHistory): void {
    this.#minutes = minutes.filter(({ at }) => at <= this.#now());
    this.#ended = ended.slice(-MAX_ENDED);
    this.#prune();
  }

  /** Returns the most recently ended workloads, newest first, including those whose change was only counted. */
  endedWorkloads(): readonly EndedWorkload[] {
    return this.#ended.slice(-MAX_ENDED).reverse();
  }

  /** Records the delta that produced `snapshot`. `previous` is the inventory before the delta. */
  recordDelta(delta: ViewDelta, snapshot: Snapshot, previous: Inventory): void {
    this.#updatedAt = this.#now();
    const { nodes, statuses, drains } = delta;
    for (const { value } of nodes.added) this.#record("notable", "ok", () => nodeChange(value.fact, "joined"));
    for (const { value } of nodes.removed) this.#record("notable", "ok", () => nodeChange(value.fact, "forgotten"));
    for (const { before, after } of nodes.changed)
      for (const [text, condition] of describeNodeChanges(before, after))
        this.#record("notable", condition, () => nodeChange(after.fact, text));
    for (const { after } of [...statuses.changed, ...statuses.added.map(({ value }) => ({ after: value }))])
      if (after.body.state === "failed" && after.body.errorOverlay === undefined)
        this.#record("notable", "failing", () => failureChange(after, snapshot));
    for (const { value } of drains.added) this.#record("notable", "ok", () => drainChange(value, "drained", snapshot));
    for (const { value } of drains.removed)
      this.#record("notable", "ok", () => drainChange(value, "no longer drained", snapshot));
    this.#recordWorkloads(previous, snapshot);
  }

  /** Records an event that does not come from a fact. */
  add({ condition, ...change }: Change): void {
    this.#record("notable", condition, () => change, change.at);
  }

  /** Records the findings that appeared or were resolved since the previous call. */
  recordFindings(findings: readonly Finding[]): void {
    const current = new Map(findings.map((finding) => [findingKey(finding), finding]));
    for (const [key, { object, cause, severity }] of current)
      if (!this.#findings.has(key)) {
        const [link, condition] = [`now?${new URLSearchParams({ finding: key })}`, PROBLEM_CONDITION[severity]];
        this.add({ kind: "problem", object, text: cause, link, condition });
      }
    // A finding that gives way to another finding about its object is not resolved.
    const objects = new Set(findings.map(({ object }) => object));
    for (const { object, cause } of this.#findings.values())
      if (!objects.has(object)) this.add({ kind: "problem", object, text: cause, condition: "ok" });
    this.#findings = current;
  }

  /**
   * Returns up to `limit` matching entries, newest first. Omits entries later than the minute that contains `until`.
   * The chart covers the last hour, or the hour around `until` if that minute is earlier.
   */
  view(until: number | undefined, limit: number, matches: (entry: HistoryEntry) => boolean): HistoryView {
    this.#prune();
    const current = startOfMinute(this.#now());
    const isRecent = until === undefined || until >= current - CHART_MINUTES * MINUTE_MS;
    const last = isRecent ? current : startOfMinute(until) + (CHART_MINUTES / 2) * MINUTE_MS;
    const minutes = this.#minutes
      .filter(({ at }) => at <= last && at >= last - CHART_MINUTES * MINUTE_MS)
      .map(({ at, changes, bad }): HistoryMinute => ({ at, changes, bad }));
    const shown = this.#minutes.filter(({ at }) => until === undefined || at <= until);
    const found = shown.flatMap(({ entries }) => entries).filter(matches);
    const omitted = shown.reduce((sum, { changes, entries }) => sum + changes - entries.length, 0);
    found.reverse().sort((a, b) => b.at - a.at);
    return { last, minutes, entries: found.slice(0, limit), total: found.length, omitted };
  }

  #recordWorkloads(previous: Inventory, { inventory }: Snapshot): void {
    const tasks = inventory.registrations;
    for (const id of inventory.since(previous)) {
      const before = previous.get(id);
      const started = before === undefined ? tasks.get(id) : undefined;
      // Most starts in a large cluster are only counted, so their workloads need not be built.
      if (started === undefined) this.#recordChange(id, before, previous, inventory);
      else if (isReachable(started))
        this.#record("routine", "ok", () => workloadChange(inventory.ofTask(started), "started"));
    }
  }

  #recordChange(id: string, before: Workload | undefined, previous: Inventory, inventory: Inventory): void {
    const after = inventory.get(id);
    if (before !== undefined && after !== undefined) this.#recordUpdate(before, after);
    else if (after !== undefined) {
      if (isFragment(after, previous)) this.#fragments.add(id);
      else this.#recordStart(after);
    } else if (before !== undefined && !this.#fragments.delete(id) && !isFragment(before, inventory))
      this.#recordEnd(before);
  }

  #recordStart(workload: Workload): void {
    if (isReachable(workload)) this.#record("routine", "ok", () => workloadChange(workload, "started"));
  }

  #recordUpdate(before: Workload, after: Workload): void {
    const record = (kind: "routine" | "notable", condition: Condition, text: string): void =>
      this.#record(kind, condition, () => workloadChange(after, text));
    if (before.tasks.length > 0 && after.tasks.length === 0) {
      // A container's own report can outlast its task for a moment.
      this.#fragments.add(after.id);
      this.#recordEnd(before);
    } else if (after.tasks.length > 0 && this.#fragments.delete(after.id)) this.#recordStart(after);
    else if (isReachable(before) && !isReachable(after)) record("routine", "unknown", "unreachable");
    else if (isReachable(after) && !isReachable(before)) record("routine", "ok", "reachable again");
    else if (after.health === "unhealthy" && before.health !== "unhealthy") record("notable", "failing", "unhealthy");
    else if (before.health === "unhealthy" && after.health !== "unhealthy") record("notable", "ok", "healthy again");
    else if (after.state !== before.state) record("routine", "ok", STATE_TEXT[after.state]);
  }

  #recordEnd(workload: Workload): void {
    const change = workloadChange(workload, "ended");
    this.#record("routine", "ok", () => change);
    this.#ended.push({
      key: workloadKey(workload),
      id: workload.runtimeId,
      name: workload.service,
      group: workload.group,
      addresses: workload.addresses.map(({ address }) => address),
      where: change.where,
      at: this.#now(),
    });
    // Trim in batches, because a busy cluster ends many workloads per second.
    if (this.#ended.length > MAX_ENDED * 1.1) this.#ended = this.#ended.slice(-MAX_ENDED);
  }

  /** Counts a change and stores it if the minute's quota allows. Calls `change` only for stored entries. */
  #record(
    kind: "routine" | "notable",
    condition: Condition,
    change: () => Omit<Change, "condition">,
    at?: number,
  ): void {
    const minute = at === undefined ? this.#getCurrentMinute() : this.#getMinute(at);
    this.#version += 1;
    minute.changes += 1;
    if (condition !== "ok") minute.bad += 1;
    if (minute[kind] >= KEPT_PER_MINUTE) return;
    minute[kind] += 1;
    const { text, ...entry } = change();
    minute.entries.push({ at: this.#now(), condition, text: text.slice(0, MAX_TEXT_LENGTH), ...entry });
  }

  /** A change that is detected late belongs to the minute in which it occurred. */
  #getMinute(time: number): Minute {
    const at = startOfMinute(time);
    const index = this.#minutes.findLastIndex((minute) => minute.at <= at);
    const known = this.#minutes[index];
    if (known?.at === at) return known;
    const minute: Minute = { at, changes: 0, bad: 0, routine: 0, notable: 0, entries: [] };
    this.#minutes.splice(index + 1, 0, minute);
    this.#prune();
    return minute;
  }

  #getCurrentMinute(): Minute {
    const at = startOfMinute(this.#now());
    const last = this.#minutes.at(-1);
    // If the clock was set back, keep using the latest minute.
    return last !== undefined && last.at >= at ? last : this.#getMinute(at);
  }

  #prune(): void {
    const oldest = this.#now() - (MINUTES + 1) * MINUTE_MS;
    while ((this.#minutes[0]?.at ?? oldest) < oldest || this.#minutes.length > MINUTES + 1) this.#minutes.shift();
    let stored = 0;
    for (const minute of this.#minutes.toReversed()) {
      stored += minute.entries.length;
      if (stored > MAX_ENTRIES) minute.entries = [];
    }
  }
}

function startOfMinute(time: number): number {
  return Math.floor(time / MINUTE_MS) * MINUTE_MS;
}

/** The condition of a resolved finding is `ok`. */
const PROBLEM_CONDITION = { failing: "failing", degraded: "degraded", notice: "unknown" } as const;

const STATE_TEXT = { preparing: "starting", running: "running", killing: "stopping", terminal: "ended" } as const;

/** Describes the notable changes to a node's fact and liveness. */
function* describeNodeChanges(before: NodeView, after: NodeView): Generator<readonly [string, Condition]> {
  if (before.liveness !== after.liveness) {
    if (after.liveness === "alive") yield ["reachable again", "ok"];
    else yield ["unreachable", "failing"];
  }
  const [previous, current] = [before.fact.body, after.fact.body];
  if (previous.name !== current.name) yield [`renamed from ${previous.name}`, "ok"];
  if (previous.addresses[0] !== current.addresses[0])
    yield [`moved from ${previous.addresses[0]} to ${current.addresses[0]}`, "ok"];
  const [oldVersion, newVersion] = [previous.versions["dcos-net"], current.versions["dcos-net"]];
  if (oldVersion !== newVersion) yield [`version changed from ${oldVersion} to ${newVersion}`, "ok"];
  if ((current.authority.overlayEpoch ?? 0) > (previous.authority.overlayEpoch ?? 0))
    yield ["became the overlay leader", "ok"];
}

function nodeChange({ key, body }: NodeFact, text: string) {
  return { kind: "node", object: body.name, text, link: buildLink("nodes", key) } as const;
}

function failureChange({ owner, body: { overlay, error } }: StatusFact, { nodes }: Snapshot) {
  const name = nodes.get(owner)?.fact.body.name ?? owner;
  const text = `failed on ${name}${error === undefined ? "" : `: ${error}`}`;
  return { kind: "overlay", object: overlay, text, link: buildLink("networks", overlay) } as const;
}

function workloadChange(workload: Workload, text: string) {
  const { node, nodeName, tasks } = workload;
  // On a host that is not a node, the address is more useful than the Mesos agent ID.
  const agent = tasks[0]?.body.agent;
  const where = node === agent?.id && nodeName === node ? (agent.addresses[0] ?? node) : nodeName;
  return {
    kind: "task",
    object: workload.runtime === POOL_SOURCE ? labelWorkload(workload) : formatService(workload),
    text,
    link: buildLink("tasks", workloadKey(workload)),
    where,
  } as const;
}

/**
 * Returns true for a partial report of a container that has a better report before or afterwards. `other` is the
 * inventory in which the workload does not exist.
 */
function isFragment({ kind, selector, runtime, node, addresses }: Workload, other: Inventory): boolean {
  if (kind !== "attachment") return selector === undefined;
  const isReportedBetter = (each: Workload): boolean => each.node === node && each.kind !== "attachment";
  return runtime !== "cni" || addresses.some(({ address }) => other.claimants(address).some(isReportedBetter));
}

function drainChange({ body: { target, id, service } }: Drain, text: string, { nodes, inventory }: Snapshot) {
  const task = target === "task" ? inventory.registrations.get(id) : undefined;
  if (task !== undefined) return { ...workloadChange(inventory.ofTask(task), text), kind: "drain" } as const;
  const name = target === "node" ? nodes.get(id)?.fact.body.name : service;
  return { kind: "drain", object: name ?? id, text, link: buildLink(`${target}s`, id) } as const;
}

export const HISTORY_STATE = new StateSlot<History>("web");
