import type { Finding } from "../diagnosis/finding.ts";
import type { DrainFact, NodeFact, StatusFact, TaskFact } from "../facts/fact.ts";
import type { NodeView, Snapshot, ViewDelta } from "../facts/view.ts";
import type { Condition, HistoryEntry, HistoryMinute, HistoryView } from "./ui/shape.ts";

/**
 * Retention limits. For each minute, the history stores up to `KEPT_PER_MINUTE` routine changes and the same number of
 * notable changes. Further changes are only counted, which bounds memory in a busy cluster.
 */
const MINUTES = 60;
const MINUTE_MS = 60_000;
const KEPT_PER_MINUTE = 30;

export type Change = Omit<HistoryEntry, "at">;

interface Minute {
  readonly at: number;
  changes: number;
  bad: number;
  /**
   * The number of stored entries in each category. Task lifecycle changes are routine. All other changes are notable.
   */
  routine: number;
  notable: number;
  readonly entries: HistoryEntry[];
}

/** The cluster changes that this node observed in the last hour. */
export class History {
  readonly #now: () => number;
  readonly #minutes: Minute[] = [];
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
    this.#record("notable", condition, () => change);
  }

  /** Records the findings that appeared or were resolved since the previous call. */
  recordFindings(findings: readonly Finding[]): void {
    const current = new Map(findings.map((finding) => [`${finding.kind} ${finding.object}`, finding]));
    for (const [key, { object, cause, severity }] of current)
      if (!this.#findings.has(key))
        this.add({ kind: "problem", object, text: cause, condition: severity === "failing" ? "failing" : "degraded" });
    for (const [key, { object, cause }] of this.#findings)
      if (!current.has(key)) this.add({ kind: "problem", object, text: `resolved: ${cause}`, condition: "ok" });
    this.#findings = current;
  }

  /**
   * Returns up to `limit` matching entries, newest first. Omits entries later than the minute that contains `until`.
   */
  view(until: number | undefined, limit: number, matches: (entry: HistoryEntry) => boolean): HistoryView {
    this.#prune();
    const minutes = this.#minutes.map(({ at, changes, bad }): HistoryMinute => ({ at, changes, bad }));
    const shown = this.#minutes.filter(({ at }) => until === undefined || at <= until);
    const found = shown.flatMap(({ entries }) => entries).filter(matches);
    const omitted = shown.reduce((sum, { changes, entries }) => sum + changes - entries.length, 0);
    return { minutes, entries: found.reverse().slice(0, limit), total: found.length, omitted };
  }

  #recordTasks({ tasks, lostTasks }: ViewDelta, snapshot: Snapshot): void {
    const lost = new Set(lostTasks.added.map(({ key }) => key));
    const recovered = new Set(lostTasks.removed.map(({ key }) => key));
    for (const { key, value } of tasks.added)
      this.#record("routine", "ok", () =>
        taskChange(value, recovered.has(key) ? "reachable again" : "started", snapshot),
      );
    for (const { key, value } of tasks.removed) {
      if (lost.has(key)) this.#record("routine", "unknown", () => taskChange(value, "unreachable", snapshot));
      else this.#record("routine", "ok", () => taskChange(value, "ended", snapshot));
    }
    for (const { before, after } of tasks.changed) {
      const [previous, current] = [before.body, after.body];
      if (current.health !== previous.health && current.health === "unhealthy")
        this.#record("notable", "failing", () => taskChange(after, "unhealthy", snapshot));
      else if (current.health !== previous.health && previous.health === "unhealthy")
        this.#record("notable", "ok", () => taskChange(after, "healthy again", snapshot));
      else if (current.state !== previous.state)
        this.#record("routine", "ok", () => taskChange(after, STATE_TEXT[current.state], snapshot));
    }
  }

  /** Counts a change and stores it if the minute's quota allows. Calls `change` only for stored entries. */
  #record(kind: "routine" | "notable", condition: Condition, change: () => Omit<Change, "condition">): void {
    const minute = this.#getCurrentMinute();
    minute.changes += 1;
    if (condition !== "ok") minute.bad += 1;
    if (minute[kind] >= KEPT_PER_MINUTE) return;
    minute[kind] += 1;
    minute.entries.push({ at: this.#now(), condition, ...change() });
  }

  #getCurrentMinute(): Minute {
    const at = Math.floor(this.#now() / MINUTE_MS) * MINUTE_MS;
    const last = this.#minutes.at(-1);
    // If the clock was set back, keep using the latest minute.
    if (last !== undefined && last.at >= at) return last;
    const minute: Minute = { at, changes: 0, bad: 0, routine: 0, notable: 0, entries: [] };
    this.#minutes.push(minute);
    this.#prune();
    return minute;
  }

  #prune(): void {
    const oldest = this.#now() - (MINUTES + 1) * MINUTE_MS;
    while ((this.#minutes[0]?.at ?? oldest) < oldest || this.#minutes.length > MINUTES + 1) this.#minutes.shift();
  }
}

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
  return { kind: "node", object: body.name, text, link: `nodes/${encodeURIComponent(key)}` } as const;
}

function failureChange({ owner, body: { overlay, error } }: StatusFact, { nodes }: Snapshot) {
  const name = nodes.get(owner)?.fact.body.name ?? owner;
  const text = `failed on ${name}${error === undefined ? "" : `: ${error}`}`;
  return { kind: "overlay", object: overlay, text, link: `networks/${encodeURIComponent(overlay)}` } as const;
}

function taskChange({ key, owner, body }: TaskFact, text: string, { nodes }: Snapshot) {
  const where = body.observer === "node" ? nodes.get(owner)?.fact.body.name : body.agent.addresses[0];
  const link = `tasks/${encodeURIComponent(key)}`;
  return { kind: "task", object: body.name, text, link, ...(where !== undefined && { where }) } as const;
}

function drainChange({ body: { target, id } }: DrainFact, text: string, { nodes, tasks }: Snapshot) {
  const name = target === "node" ? nodes.get(id)?.fact.body.name : tasks.get(id)?.body.name;
  return { kind: "drain", object: name ?? id, text, link: `${target}s/${encodeURIComponent(id)}` } as const;
}
