import * as v from "valibot";
import { messageOf } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { isEndMarker } from "../report-order.ts";
import { findSource, type Task } from "../task.ts";
import type { Reporter } from "./reporter.ts";

/** An overlay address that is in use on this node. */
export interface AttachedAddress {
  /** The host end of the container's veth pair. */
  readonly link: string;
  /** The container's name or ID, which survives its restart. Undefined until its runtime has reported it. */
  readonly container: string | undefined;
}

const TIE = v.object({
  task: v.string(),
  address: v.string(),
  link: v.string(),
  container: v.optional(v.string()),
  /** When the container lost the address, as Unix time in milliseconds. */
  lostAt: v.optional(v.number()),
});
type Tie = v.InferOutput<typeof TIE>;

const SCHEMA = v.object({ version: v.literal(1), ties: v.array(TIE) });
/** The sources that can be absent or outdated while a container ends. The others follow the attachments themselves. */
const INDIRECT_SOURCES: ReadonlySet<string> = new Set(["mesos", "nomad", "file"]);
/** An end reaches all nodes well within this time. */
const SPREAD_MS = 500;

export interface TaskLinksOptions extends Pick<Services, "files" | "log" | "clock"> {
  readonly member: Reporter;
  /** The file that keeps the ties across restarts. */
  readonly path: string;
}

/**
 * Ties each local task to the container that holds its overlay address, and ends the task on all nodes when that
 * container loses the address. Otherwise, the next container at the address would get the task's traffic and rights for
 * as long as the task's source is down.
 */
export class TaskLinks {
  readonly #options: TaskLinksOptions;
  readonly #file: StateFile<v.InferOutput<typeof SCHEMA>>;
  #ties: readonly Tie[];
  #saved: readonly Tie[];
  /** The tasks from the file that no source has reported in this run, so that their absence means nothing yet. */
  readonly #awaited: Set<string>;

  /** Call this before the task sources start, so that they cannot revive an ended task. */
  constructor(options: TaskLinksOptions) {
    const { files, path, log } = options;
    this.#options = options;
    this.#file = new StateFile(files, path, { schema: SCHEMA });
    this.#ties = this.#file.tryRead((problem) => void log.warn("task links not read", { problem }))?.ties ?? [];
    this.#saved = this.#ties;
    this.#awaited = new Set(this.#ties.map(({ task }) => task));
    this.#endTasks();
  }

  get isEmpty(): boolean {
    return this.#ties.length === 0;
  }

  /** The time until the latest end has reached all nodes. */
  get spreadingMs(): number {
    const latest = Math.max(...this.#ties.map(({ lostAt = 0 }) => lostAt));
    return Math.min(SPREAD_MS, Math.max(0, latest + SPREAD_MS - this.#options.clock.now()));
  }

  /** Lists the tasks that a task file still has, although their container is gone. Other sources correct themselves. */
  listOutdatedFileTasks(): { readonly name: string; readonly address: string }[] {
    return this.#ties.flatMap(({ task: key, address, lostAt }) => {
      const [task] = lostAt === undefined ? [] : this.#listReports(key);
      return task && findSource(task) === "file" ? { name: `${task.name}.${task.framework.name}`, address } : [];
    });
  }

  /** `hasLink` decides whether a container is gone, because `attached` lacks an engine's containers at startup. */
  update(attached: ReadonlyMap<string, AttachedAddress>, hasLink: (name: string) => boolean): void {
    const { member, clock } = this.#options;
    this.#ties = this.#ties.map(({ lostAt = clock.now(), ...tie }) => {
      const now = attached.get(tie.address);
      if (now?.link === tie.link && now.container !== undefined) return { ...tie, container: now.container };
      const hasRestarted = tie.container !== undefined && now?.container === tie.container;
      return hasRestarted || (now === undefined ? hasLink(tie.link) : now.link === tie.link) ? tie : { ...tie, lostAt };
    });
    const known = new Set(this.#ties.map(({ task, address }) => `${task} ${address}`));
    const { inventory } = member.view.snapshot();
    const added = attached.entries().flatMap(([address, { link, container }]) =>
      inventory
        .claimants(address)
        .flatMap(({ node, tasks }) => (node === member.id ? tasks : []))
        .filter(({ key, body }) => claims(body, address) && !known.has(`${key} ${address}`))
        .filter(({ body }) => INDIRECT_SOURCES.has(findSource(body)))
        .map(({ key }) => ({ task: key, address, link, ...(container !== undefined && { container }) })),
    );
    this.#ties = [...this.#ties, ...added];
    this.#apply();
  }

  /** Call this after a source has changed its tasks. `isComplete` is true once every source has delivered a list. */
  followSources(isComplete: boolean): void {
    const { tasks } = this.#options.member.publisher;
    for (const key of this.#awaited) if (isComplete || !tasks.of(key).next().done) this.#awaited.delete(key);
    if (this.#ties.some(({ lostAt }) => lostAt !== undefined)) this.#apply();
  }

  #apply(): void {
    const isNeeded = ({ task, address, lostAt }: Tie): boolean =>
      lostAt === undefined || this.#awaited.has(task) || this.#listReports(task).some((each) => claims(each, address));
    this.#ties = this.#ties.filter(isNeeded);
    this.#endTasks();
    if (Bun.deepEquals(this.#ties, this.#saved)) return;
    try {
      this.#file.write({ version: 1, ties: [...this.#ties] });
      this.#saved = this.#ties;
    } catch (error) {
      this.#options.log.warn("task links not saved", { problem: messageOf(error) });
    }
  }

  #endTasks(): void {
    const { publisher } = this.#options.member;
    const ends = this.#ties.flatMap(({ task, lostAt }) => {
      if (lostAt === undefined) return [];
      const reports = this.#listReports(task);
      const at = Math.max(lostAt * 1000, ...reports.map((report) => report.at ?? 0));
      return [[task, { at, task: reports[0] }] as const];
    });
    publisher.tasks.setEnds(new Map(ends));
    publisher.flush();
  }

  /** Returns the reports that show a task as alive. The view has those of Mesos masters and of the previous run. */
  #listReports(key: string): Task[] {
    const { view, publisher } = this.#options.member;
    return [...publisher.tasks.of(key), ...view.taskReports(key).map(({ body }) => body)].filter(
      (body) => !isEndMarker({ body }),
    );
  }
}

function claims(task: Task, address: string): boolean {
  return task.addresses.some((each) => each.address === address);
}
