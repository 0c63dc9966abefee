import type { Finding } from "../../agent/health/finding.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import type { DrainFact, NodeFact, StatusFact } from "../../facts/fact.ts";
import type { NodeView, Snapshot, ViewDelta } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { buildLink, findingKey } from "../api/link.ts";
import type { Condition, EndedTask, HistoryEntry, HistoryMinute, HistoryView } from "../api/shape.ts";

/**
 * Retention limits. For each minute, the history stores up to `KEPT_PER_MINUTE` routine changes and the same number of
 * notable changes. Further changes are only counted. Beyond `MAX_ENTRIES`, the oldest minutes keep only their counts.
 */
const MINUTES = 24 * 60;
const CHART_MINUTES = 60;
const MINUTE_MS = 60_000;
const KEPT_PER_MINUTE = 30;
const MAX_ENTRIES = 4000;
const MAX_ENDED_TASKS = 2000;
const MAX_TEXT_LENGTH = 500;

/** `at` defaults to the current time. */
export type Change = Omit<HistoryEntry, "at"> & { readonly at?: number };

interface Minute {
  readonly at: number;
  changes: number;
  bad: number;
  /**
   * The number of stored entries in each category. Task lifecycle changes are routine. All other changes are notable.
   */
  routine: number;
  notable: number;
  entries: HistoryEntry[];
}

export interface SavedHistory {
  readonly minutes: readonly Minute[];
  readonly ended: readonly EndedTask[];
}

/** The cluster changes that this node observed in the last 24 hours. */
export class History {
  readonly #now: () => number;
  #minutes: Minute[] = [];
  /** Oldest first. */
  #ended: EndedTask[] = [];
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
    this.#ended = ended.slice(-MAX_ENDED_TASKS);
    this.#prune();
  }

  /** Returns the most recently ended tasks, newest first, including those whose change was only counted. */
  endedTasks(): readonly EndedTask[] {
    return this.#ended.slice(-MAX_ENDED_TASKS).reverse();
  }

  /** Records the delta that produced `snapshot`. */
  recordDelta(delta: ViewDelta, snapshot: Snapshot): void {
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
    this.#recordTasks(delta, snapshot);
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

  #recordTasks({ tasks }: ViewDelta, snapshot: Snapshot): void {
    for (const { value } of tasks.added)
      if (isReachable(value)) this.#record("routine", "ok", () => taskChange(value, "started", snapshot));
    for (const { value } of tasks.removed) this.#recordEnd(value, snapshot);
    for (const { before, after } of tasks.changed) {
      const [previous, current] = [before.body, after.body];
      if (isReachable(before) && !isReachable(after))
        this.#record("routine", "unknown", () => taskChange(after, "unreachable", snapshot));
      else if (isReachable(after) && !isReachable(before))
        this.#record("routine", "ok", () => taskChange(after, "reachable again", snapshot));
      else if (current.health !== previous.health && current.health === "unhealthy")
        this.#record("notable", "failing", () => taskChange(after, "unhealthy", snapshot));
      else if (current.health !== previous.health && previous.health === "unhealthy")
        this.#record("notable", "ok", () => taskChange(after, "healthy again", snapshot));
      else if (current.state !== previous.state)
        this.#record("routine", "ok", () => taskChange(after, STATE_TEXT[current.state], snapshot));
    }
  }

  #recordEnd(fact: RegisteredTask, snapshot: Snapshot): void {
    const change = taskChange(fact, "ended", snapshot);
    this.#record("routine", "ok", () => change);
    const { id, name, addresses } = fact.body;
    const where = change.where ?? "an unknown node";
    this.#ended.push({
      key: fact.key,
      id,
      name,
      addresses: addresses.map(({ address }) => address),
      where,
      at: this.#now(),
    });
    // Trim in batches, because a busy cluster ends many tasks per second.
    if (this.#ended.length > MAX_ENDED_TASKS * 1.1) this.#ended = this.#ended.slice(-MAX_ENDED_TASKS);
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
  if ((current.speaks.overlayEpoch ?? 0) > (previous.speaks.overlayEpoch ?? 0))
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

function taskChange({ key, owner, body }: RegisteredTask, text: string, { nodes }: Snapshot) {
  const where = body.observer === "node" ? nodes.get(owner)?.fact.body.name : body.agent.addresses[0];
  const link = buildLink("tasks", key);
  return { kind: "task", object: body.name, text, link, ...(where !== undefined && { where }) } as const;
}

function drainChange({ body: { target, id } }: DrainFact, text: string, { nodes, tasks }: Snapshot) {
  const name = target === "node" ? nodes.get(id)?.fact.body.name : tasks.get(id)?.body.name;
  return { kind: "drain", object: name ?? id, text, link: buildLink(`${target}s`, id) } as const;
}

export const HISTORY_STATE = new StateSlot<History>("web");
