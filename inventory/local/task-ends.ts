import type { Cancel, Clock } from "../../lib/clock.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { Deferred } from "../../lib/scheduling/deferred.ts";
import { WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import type { TaskEnd } from "../adapters/source.ts";
import { isEndMarker, stateTimestamp } from "../report-order.ts";
import { type Observer, type Task, taskKey } from "../task.ts";
import type { ClusterView, RecordPublisher } from "./reporter.ts";
import type { SourceTasks } from "./task-reports.ts";

export interface TaskEndsOptions {
  /** This node's ID. */
  readonly owner: string;
  readonly publisher: RecordPublisher;
  readonly view: ClusterView;
  readonly clock: Clock;
  /** True if hosts with running tasks can become nodes, as during a migration from DC/OS. */
  readonly expectsNewNodes?: boolean | undefined;
}

/** Tasks that are in the view but missing from one source. Maps each task key to the timestamp of its state. */
export type Suspects = ReadonlyMap<string, number>;

interface End {
  readonly at: number;
  readonly observer: Observer;
  /** Monotonic expiry time. */
  readonly until: number;
}

/**
 * How long an ended task is remembered, so that late reports of the task can be overridden. This time exceeds the
 * timeout for Mesos agent requests.
 */
const RETENTION_MS = 60_000;
const SWEEP_MS = 2_000;
/** How old the first reports of a joining node can be when they arrive. */
const FIRST_REPORT_MS = 15_000;

/**
 * Publishes an end marker for a task while another node still reports it as alive. A source can withdraw only its own
 * report; the marker also overrides stale reports from lagging or disconnected nodes.
 */
export class TaskEnds {
  readonly #options: TaskEndsOptions;
  readonly #markers: SourceTasks;
  readonly #ended = new Map<string, End>();
  /** Keys of ended tasks that have been reported again and whose end markers need an update. */
  readonly #reported = new Set<string>();
  /** Reports that a joining node may be about to deliver, with their monotonic expiry time. */
  readonly #expected = new Map<string, { readonly at: number; readonly task: Task; readonly until: number }>();
  readonly #cancels: Cancel[];
  readonly #pendingUpdate = new Deferred(() => {
    for (const each of this.#reported) this.#updateMarker(each);
    this.#reported.clear();
    this.#options.publisher.flush();
  });

  constructor(options: TaskEndsOptions) {
    this.#options = options;
    const { publisher, view, clock } = options;
    this.#markers = publisher.tasks.newSource();
    this.#cancels = [
      startTimer(clock, "ended-tasks", [SWEEP_MS, WATCHFUL_REST_MS], () => this.#sweep()),
      view.subscribe(({ registrations: tasks }) => {
        for (const { key } of tasks.added) this.#scheduleMarkerUpdate(key);
        for (const { key } of tasks.changed) this.#scheduleMarkerUpdate(key);
      }),
    ];
  }

  stop(): void {
    this.#pendingUpdate.cancel();
    for (const cancel of this.#cancels) cancel();
  }

  /**
   * Arranges for end markers for the tasks that no node reports itself. Their host may be joining with an older task
   * list, which would revive them until a marker arrived. Call this before the source withdraws its own reports.
   */
  expectLateReports(ends: readonly TaskEnd[]): void {
    const { expectsNewNodes, clock } = this.#options;
    if (!expectsNewNodes) return;
    for (const key of ends.map(taskKey)) {
      const reports = [...this.#liveReports(key)];
      const [report] = reports;
      if (report === undefined || reports.some(({ task }) => task.observer === "node")) continue;
      this.#expected.set(key, { ...report, until: clock.monotonic() + FIRST_REPORT_MS });
    }
  }

  /** Records ended tasks. Call this after the source has withdrawn its own reports. */
  ended(ends: readonly TaskEnd[], observer: Observer): void {
    if (ends.length === 0) return;
    for (const end of ends) {
      const key = taskKey(end);
      const last = Math.max(0, ...[...this.#liveReports(key)].map(({ at }) => at));
      this.#end(key, end.at ?? last, observer);
    }
    this.#options.publisher.flush();
  }

  /** Marks tasks as ended if they are missing from the local Mesos agent's complete list at `moment`. */
  endMissing(agent: string, moment: number, has: (key: string) => boolean): void {
    for (const key of this.#options.view.reportedByMasters(agent)) {
      if (has(key)) continue;
      const hasStaleReport = [...this.#liveReports(key)].some(
        ({ at, task }) => at <= moment && task.state !== "preparing",
      );
      if (hasStaleReport) this.#end(key, moment, "node");
    }
    this.#options.publisher.flush();
  }

  /** Takes back the ends that the local Mesos agent has reported for tasks that exist at `moment`. */
  revive(moment: number, exists: (key: string) => boolean): void {
    for (const [key, { at, observer }] of this.#ended) {
      if (observer !== "node" || at >= moment || !exists(key)) continue;
      this.#ended.delete(key);
      this.#updateMarker(key);
    }
    this.#options.publisher.flush();
  }

  /**
   * Ends the tasks that a working stream lacks in two consecutive audits, if their reporter cannot correct itself: a
   * master with a broken stream, or a node that does not arbitrate. One audit is not enough, because an update may be
   * in transit. Checks only Mesos agents for which the stream has every task (`hasAgent`). `before` is the last result.
   */
  audit(before: Suspects, hasAgent: (agent: string) => boolean, has: (key: string) => boolean): Suspects {
    const suspects = new Map<string, number>();
    const { view } = this.#options;
    const { inventory, nodes } = view.snapshot();
    for (const [key, fact] of inventory.registrations) {
      const { agent, at, observer } = fact.body;
      if (at === undefined || has(key) || !hasAgent(agent.id)) continue;
      const correctsItself =
        observer === "node" ? nodes.get(fact.owner)?.fact.body.authority.arbitrates : view.hasMasterStream(fact.owner);
      if (correctsItself) continue;
      if (before.get(key) === at) this.#end(key, at + 1, "master");
      else suspects.set(key, at);
    }
    this.#options.publisher.flush();
    return suspects;
  }

  #end(key: string, at: number, observer: Observer): void {
    const until = this.#options.clock.monotonic() + RETENTION_MS;
    this.#ended.set(key, { at, observer, until });
    this.#updateMarker(key);
  }

  /** Defers the update, because view subscribers must not publish. */
  #scheduleMarkerUpdate(key: string): void {
    if (!this.#ended.has(key)) return;
    this.#reported.add(key);
    this.#pendingUpdate.request(this.#options.clock, 0);
  }

  /** Publishes the end marker if an older report still shows the task as alive. Otherwise withdraws the marker. */
  #updateMarker(key: string): void {
    const end = this.#ended.get(key);
    const reports = [...this.#liveReports(key), this.#expected.get(key)];
    const liveTask = end && reports.find((report) => report !== undefined && report.at <= end.at)?.task;
    if (liveTask === undefined) {
      if (!this.#markers.delete(key)) return;
    } else
      this.#markers.set(key, { ...liveTask, state: "terminal", at: end?.at ?? 0, observer: end?.observer ?? "master" });
    this.#options.publisher.tasks.publish(key);
  }

  /** Yields the reports from other nodes and local sources that show the task as alive. */
  *#liveReports(key: string): Generator<{ readonly at: number; readonly task: Task }> {
    const { owner, view, publisher } = this.#options;
    for (const fact of view.taskReports(key)) {
      if (fact.owner !== owner && !isEndMarker(fact)) yield { at: stateTimestamp(fact), task: fact.body };
    }
    const marker = this.#markers.get(key);
    for (const task of publisher.tasks.of(key))
      if (task !== marker && task.at !== undefined) yield { at: task.at, task };
  }

  #sweep(): void {
    const now = this.#options.clock.monotonic();
    for (const [key, { until }] of this.#expected) if (until <= now) this.#expected.delete(key);
    for (const [key, { until }] of this.#ended) {
      if (this.#markers.has(key)) this.#updateMarker(key);
      else if (until <= now) this.#ended.delete(key);
    }
    this.#options.publisher.flush();
  }
}
