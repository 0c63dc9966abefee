import type { Finding } from "../diagnosis/finding.ts";
import type { DrainFact, NodeFact, StatusFact, TaskFact } from "../facts/fact.ts";
import type { NodeView, Snapshot, ViewDelta } from "../facts/view.ts";
import type { Condition, HistoryEntry, HistoryMinute, HistoryView } from "./ui/shape.ts";

/** How long changes are remembered, and how many of one minute one by one, routine ones and others: the rest is
 *  counted. So an hour in which a hundred things change each second takes no more room than a calm one. */
const MINUTES = 60;
const MINUTE_MS = 60_000;
const KEPT_PER_MINUTE = 30;

/** A change without the time. */
export type Change = Omit<HistoryEntry, "at">;

interface Minute {
  readonly at: number;
  changes: number;
  bad: number;
  /** Kept one by one: tasks that come and go, and everything else. */
  routine: number;
  notable: number;
  readonly entries: HistoryEntry[];
}

/** What became different in the cluster in the last hour, as this node saw it. */
export class History {
  readonly #now: () => number;
  readonly #minutes: Minute[] = [];
  #newsAt: number | undefined;
  #findings: ReadonlyMap<string, Finding> = new Map();

  /** `now`: wall clock, milliseconds since 1970. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** When this node heard something new last; undefined before the first time. */
  get newsAt(): number | undefined {
    return this.#newsAt;
  }

  /** Takes what leads to this snapshot. */
  note(delta: ViewDelta, snapshot: Snapshot): void {
    this.#newsAt = this.#now();
    const { nodes, statuses, drains } = delta;
    for (const { value } of nodes.added) this.#keep("notable", "ok", () => nodeChange(value.fact, "joined"));
    for (const { value } of nodes.removed) this.#keep("notable", "ok", () => nodeChange(value.fact, "forgotten"));
    for (const { before, after } of nodes.changed)
      for (const [text, condition] of nodeNews(before, after))
        this.#keep("notable", condition, () => nodeChange(after.fact, text));
    for (const { after } of [...statuses.changed, ...statuses.added.map(({ value }) => ({ after: value }))])
      if (after.body.state === "failed") this.#keep("notable", "failing", () => failureChange(after, snapshot));
    for (const { value } of drains.added) this.#keep("notable", "ok", () => drainChange(value, "drained", snapshot));
    for (const { value } of drains.removed)
      this.#keep("notable", "ok", () => drainChange(value, "no longer drained", snapshot));
    this.#noteTasks(delta, snapshot);
  }

  /** Takes something that is no fact. */
  add({ condition, ...change }: Change): void {
    this.#keep("notable", condition, () => change);
  }

  /** Takes what is wrong now: what wasn't before has begun, and what isn't any more is over. */
  noteFindings(findings: readonly Finding[]): void {
    const now = new Map(findings.map((finding) => [`${finding.kind} ${finding.object}`, finding]));
    for (const [key, { object, cause, severity }] of now)
      if (!this.#findings.has(key))
        this.add({ kind: "problem", object, text: cause, condition: severity === "failing" ? "failing" : "degraded" });
    for (const [key, { object, cause }] of this.#findings)
      if (!now.has(key)) this.add({ kind: "problem", object, text: `over: ${cause}`, condition: "ok" });
    this.#findings = now;
  }

  /** Newest first, at most `limit`: those until the end of the minute that `until` is in, which `matches` takes. */
  view(until: number | undefined, limit: number, matches: (entry: HistoryEntry) => boolean): HistoryView {
    this.#forget();
    const minutes = this.#minutes.map(({ at, changes, bad }): HistoryMinute => ({ at, changes, bad }));
    const shown = this.#minutes.filter(({ at }) => until === undefined || at <= until);
    const found = shown.flatMap(({ entries }) => entries).filter(matches);
    const omitted = shown.reduce((sum, { changes, entries }) => sum + changes - entries.length, 0);
    return { minutes, entries: found.reverse().slice(0, limit), total: found.length, omitted };
  }

  #noteTasks({ tasks, lostTasks }: ViewDelta, snapshot: Snapshot): void {
    const lost = new Set(lostTasks.added.map(({ key }) => key));
    const found = new Set(lostTasks.removed.map(({ key }) => key));
    for (const { key, value } of tasks.added)
      this.#keep("routine", "ok", () => taskChange(value, found.has(key) ? "reached again" : "started", snapshot));
    for (const { key, value } of tasks.removed) {
      if (lost.has(key)) this.#keep("routine", "unknown", () => taskChange(value, "out of reach", snapshot));
      else this.#keep("routine", "ok", () => taskChange(value, "ended", snapshot));
    }
    for (const { before, after } of tasks.changed) {
      const [was, is] = [before.body, after.body];
      if (is.health !== was.health && is.health === "unhealthy")
        this.#keep("notable", "failing", () => taskChange(after, "unhealthy", snapshot));
      else if (is.health !== was.health && was.health === "unhealthy")
        this.#keep("notable", "ok", () => taskChange(after, "healthy again", snapshot));
      else if (is.state !== was.state)
        this.#keep("routine", "ok", () => taskChange(after, STATE_TEXT[is.state], snapshot));
    }
  }

  /** Counts a change, and keeps it if there is room: only then its text is made. */
  #keep(kind: "routine" | "notable", condition: Condition, change: () => Omit<Change, "condition">): void {
    const minute = this.#minute();
    minute.changes += 1;
    if (condition !== "ok") minute.bad += 1;
    if (minute[kind] >= KEPT_PER_MINUTE) return;
    minute[kind] += 1;
    minute.entries.push({ at: this.#now(), condition, ...change() });
  }

  #minute(): Minute {
    const at = Math.floor(this.#now() / MINUTE_MS) * MINUTE_MS;
    const last = this.#minutes.at(-1);
    // The clock may have been set back: then it goes on where it was.
    if (last !== undefined && last.at >= at) return last;
    const minute: Minute = { at, changes: 0, bad: 0, routine: 0, notable: 0, entries: [] };
    this.#minutes.push(minute);
    this.#forget();
    return minute;
  }

  #forget(): void {
    const oldest = this.#now() - (MINUTES + 1) * MINUTE_MS;
    while ((this.#minutes[0]?.at ?? oldest) < oldest || this.#minutes.length > MINUTES + 1) this.#minutes.shift();
  }
}

const STATE_TEXT = { preparing: "starting", running: "running", killing: "ending", terminal: "ended" } as const;

/** What a node's own words and its liveness tell that people want to know. */
function* nodeNews(before: NodeView, after: NodeView): Generator<readonly [string, Condition]> {
  if (before.liveness !== after.liveness) {
    if (after.liveness === "alive") yield ["reached again", "ok"];
    else yield ["unreachable", "failing"];
  }
  const [was, is] = [before.fact.body, after.fact.body];
  if (was.name !== is.name) yield [`renamed, before ${was.name}`, "ok"];
  if (was.addresses[0] !== is.addresses[0]) yield [`moved from ${was.addresses[0]} to ${is.addresses[0]}`, "ok"];
  const [old, now] = [was.versions["dcos-net"], is.versions["dcos-net"]];
  if (old !== now) yield [`version changed from ${old} to ${now}`, "ok"];
  if ((is.speaks.overlayEpoch ?? 0) > (was.speaks.overlayEpoch ?? 0)) yield ["leads the overlay", "ok"];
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
