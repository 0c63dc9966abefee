import { NetError } from "../../../lib/error.ts";
import { formatTextPosition } from "../../../lib/formats/encoding.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import type { Services } from "../../../lib/services.ts";
import type { FileStat } from "../../../lib/storage/files.ts";
import { keyOfTask, type Task, taskKey } from "../../task.ts";
import type { LocalAgent } from "../agent.ts";
import { Problems } from "../problems.ts";
import { isEmptyDelta, type Source, type SourceSink } from "../source.ts";
import { DefinedTasks } from "./defined.ts";
import { isPreviousBootFile } from "./podman-files.ts";
import { type FileProblem, readDefinitions, type TaskProblem } from "./text.ts";

/** Maximum file size. */
const MAX_FILE_BYTES = 4 * 1024 * 1024;
/** Maximum files per directory. */
const MAX_FILES = 4096;
/** How long a file must be unchanged before it is read, to avoid reading a partial write. */
const DEBOUNCE_MS = 30;
/** Maximum number of invalid tasks that are reported individually per file. Further errors are only counted. */
const MAX_REPORTED_TASKS = 8;
/** Matches task files, but not editor backup and swap files. */
const DEFINITION = /^[^.#].*\.(?:ya?ml|json)$/i;

/**
 * Calls `onChange` when a directory may have changed, and returns a function that stops watching. Throws if the
 * directory cannot be watched. Spurious calls are allowed, and polling catches missed changes.
 */
export type WatchDirectory = (path: string, onChange: () => void) => () => void;

export interface FileSourceOptions extends Pick<Services, "files" | "clock" | "random"> {
  readonly directory: string;
  readonly agent: LocalAgent;
  /** The kernel's boot ID. Podman task files from other boots are ignored. */
  readonly bootId: string;
  readonly watch: WatchDirectory;
  /** The tasks of this source before the agent restarted. A file that is invalid at the start keeps its share. */
  readonly previous?: readonly Task[];
  /** Polling interval when no events arrive. Default: 10 s. */
  readonly pollIntervalMs?: number;
}

/** Watches a directory of YAML and JSON task files. */
export class FileSource implements Source {
  readonly name = "file";
  readonly #options: FileSourceOptions;
  /** File metadata at the last read. A file that becomes invalid keeps its last valid tasks. */
  readonly #fileStats = new Map<string, FileStat>();
  readonly #defined = new DefinedTasks();
  #sink: SourceSink | undefined;
  #problems = new Problems(() => {});
  #controller: Controller | undefined;
  #hasReported = false;
  /** The previous run's tasks by key, until the first report. */
  readonly #previous: Map<string, Task>;
  readonly #invalidAtStart: string[] = [];
  #unwatch = () => {};
  #watched: string | undefined;

  constructor(options: FileSourceOptions) {
    const { previous, ...rest } = options;
    this.#options = rest;
    this.#previous = new Map(previous?.map((task) => [keyOfTask(task), task]));
  }

  start(sink: SourceSink): void {
    const { clock, random, pollIntervalMs = 10_000 } = this.#options;
    this.#sink = sink;
    this.#problems = new Problems(
      (error) => this.#sink?.problem(error),
      (rest) => this.#sink?.problemResolved?.(rest),
    );
    this.#controller = startController(clock, {
      name: "file-tasks",
      run: () => this.#scan(),
      pace: [pollIntervalMs, REST_MS],
      minGapMs: 5,
      backoff: { first: 100, max: pollIntervalMs },
      random,
      onFailure: (error) => this.#problems.note("directory", this.#toNetError(error)),
    });
  }

  /** Reads the directory once, instead of `start`, and returns the problems that a running source would report. */
  check(): NetError[] {
    try {
      this.#scan();
    } catch (error) {
      this.#problems.note("directory", this.#toNetError(error));
    }
    return this.#problems.list(() => true);
  }

  listTaskProblems(): readonly NetError[] {
    return this.#problems.list((subject) => subject !== "directory");
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#unwatch();
    await this.#controller?.stop();
  }

  #toNetError(error: unknown): NetError {
    if (error instanceof NetError) return error;
    const tried = `read task definitions in ${this.#options.directory}`;
    const remedy = "check that the directory is readable; tasks keep their last valid definitions";
    return new NetError("io", { tried, reason: String(error), remedy, cause: error });
  }

  /** Reads new and modified files and reports the resulting changes. */
  #scan(): void {
    this.#watchDirectory();
    const names = this.#listFiles();
    for (const name of new Set(this.#fileStats.keys()).difference(new Set(names))) this.#forget(name);
    for (const name of names) this.#readIfChanged(name);
    this.#problems.clear("directory");
    if (!this.#hasReported) this.#inherit();
    this.#report();
  }

  /** A task does not name its file, so the invalid files get the tasks that no other file defines. */
  #inherit(): void {
    const [first] = this.#invalidAtStart;
    if (first !== undefined) {
      for (const name of this.#fileStats.keys())
        for (const task of this.#defined.definedIn(name)) this.#previous.delete(keyOfTask(task));
      const findFile = ({ id }: Task) => this.#invalidAtStart.find((name) => id.startsWith(`${stemOf(name)}.`));
      for (const [name, tasks] of Map.groupBy(this.#previous.values(), (task) => findFile(task) ?? first))
        this.#defined.set(name, tasks);
    }
    this.#previous.clear();
  }

  /** Renews the watch if the directory was replaced, because inotify follows the old inode. */
  #watchDirectory(): void {
    const { directory, files, watch } = this.#options;
    const stat = files.stat(directory);
    if (stat?.type !== "directory") {
      this.#watched = undefined;
      throw new NetError("not-found", {
        tried: `read task definitions in ${directory}`,
        reason: stat === undefined ? "no such directory" : `the path is a ${stat.type}`,
        remedy: "create the directory; previously loaded tasks remain registered",
      });
    }
    const identity = `${stat.device}:${stat.inode}`;
    if (identity === this.#watched) return;
    this.#unwatch();
    this.#unwatch = watch(directory, () => this.#controller?.request());
    this.#watched = identity;
  }

  #listFiles(): string[] {
    const { directory, files, bootId } = this.#options;
    const names = files.list(directory).filter((name) => DEFINITION.test(name) && !isPreviousBootFile(name, bootId));
    if (names.length > MAX_FILES)
      throw new NetError("exhausted", {
        tried: `read task definitions in ${directory}`,
        reason: `the directory has ${names.length} files, more than ${MAX_FILES}`,
        remedy: "put several tasks into one file",
      });
    return names.sort();
  }

  #forget(name: string): void {
    this.#fileStats.delete(name);
    this.#defined.set(name, []);
    this.#problems.clear(name);
    this.#problems.clear(`${name} twice`);
    this.#reportInvalidTasks(name, []);
  }

  #readIfChanged(name: string): void {
    const { clock, files } = this.#options;
    const stat = files.stat(this.#pathOf(name));
    if (stat === undefined || stat.type === "directory") return;
    if (sameFile(this.#fileStats.get(name), stat)) return;
    const unchangedMs = clock.now() - Number(stat.modifiedNs / 1_000_000n);
    if (unchangedMs >= 0 && unchangedMs < DEBOUNCE_MS)
      clock.schedule(DEBOUNCE_MS - unchangedMs, () => this.#controller?.request());
    else this.#reload(name, stat);
  }

  #reload(name: string, stat: FileStat): void {
    const tasks = this.#read(name, stat);
    this.#fileStats.set(name, stat);
    if (tasks !== undefined) this.#defined.set(name, tasks);
    else if (!this.#hasReported) this.#invalidAtStart.push(name);
  }

  /** Returns a file's tasks, or undefined if the file has disappeared or is invalid. Reports any error. */
  #read(name: string, stat: FileStat): readonly Task[] | undefined {
    try {
      if (stat.type !== "file") throw this.#invalidFileError(name, `the path is a ${stat.type}`, "use a regular file");
      const bytes = this.#options.files.read(this.#pathOf(name), MAX_FILE_BYTES);
      if (bytes === undefined) return undefined;
      const tasks = this.#parseTasks(name, bytes);
      this.#problems.clear(name);
      return tasks;
    } catch (error) {
      this.#problems.note(name, this.#toNetError(error));
      return undefined;
    }
  }

  #parseTasks(name: string, bytes: Uint8Array): readonly Task[] {
    const content = readDefinitions(bytes, stemOf(name), this.#options.agent);
    this.#reportInvalidTasks(name, "problem" in content ? [] : content.refused);
    if ("problem" in content) {
      const remedy = "correct the file; its tasks keep their last valid definitions";
      throw this.#invalidFileError(formatLocation(name, content.problem), content.problem.reason, remedy);
    }
    const ids = new Set(content.tasks.map(({ id }) => id));
    const retained = this.#findLastValidTasks(name, content.refused).filter(({ id }) => !ids.has(id));
    return [...content.tasks, ...retained];
  }

  #reportInvalidTasks(name: string, refused: readonly TaskProblem[]): void {
    const remedy = "correct the task; it keeps its last valid definition, and the file's other tasks are loaded";
    for (let index = 0; index < MAX_REPORTED_TASKS; index++) {
      const problem = refused[index];
      const error = problem && this.#invalidFileError(formatLocation(name, problem), problem.reason, remedy);
      this.#problems.set(`${name} task ${index}`, error);
    }
    const more = refused.length - MAX_REPORTED_TASKS;
    const reason = `${more} more tasks in the file are invalid`;
    const rest = more > 0 ? this.#invalidFileError(name, reason, "correct the reported tasks first") : undefined;
    this.#problems.set(`${name} more`, rest);
  }

  /**
   * Returns the last valid definitions of rejected tasks. Compares names too, because an index-based ID may now belong
   * to a different task.
   */
  #findLastValidTasks(name: string, refused: readonly TaskProblem[]): Task[] {
    if (refused.length === 0) return [];
    const before = new Map(this.#defined.definedIn(name).map((task) => [task.id, task]));
    return refused.flatMap((problem) => {
      const { id, frameworkId } = problem;
      const task = before.get(id) ?? this.#previous.get(taskKey({ frameworkId, taskId: id }));
      return task === undefined || (problem.name ?? task.name) !== task.name ? [] : task;
    });
  }

  #invalidFileError(location: string, reason: string, remedy: string): NetError {
    return new NetError("invalid", {
      tried: `read task definitions in ${this.#pathOf(location)}`,
      reason,
      remedy,
    });
  }

  #report(): void {
    const duplicates = this.#defined.duplicates();
    for (const name of this.#fileStats.keys()) this.#reportDuplicate(name, duplicates.get(name));
    const delta = this.#defined.settle();
    if (!this.#hasReported) this.#sink?.replace(delta.put);
    else if (!isEmptyDelta(delta)) this.#sink?.change(delta);
    this.#hasReported = true;
  }

  #reportDuplicate(name: string, duplicate: { readonly id: string; readonly other: string } | undefined): void {
    if (duplicate === undefined) {
      this.#problems.clear(`${name} twice`);
      return;
    }
    const reason = `the task ${JSON.stringify(duplicate.id)} is also defined in ${duplicate.other}, which takes precedence`;
    this.#problems.note(
      `${name} twice`,
      this.#invalidFileError(name, reason, "change the task's id or remove one definition"),
    );
  }

  #pathOf(name: string): string {
    return `${this.#options.directory}/${name}`;
  }
}

function stemOf(name: string): string {
  return name.replace(/\.[^.]+$/, "");
}

function formatLocation(name: string, problem: FileProblem): string {
  return `${name}, ${formatTextPosition(problem)}${problem.key === "" ? "" : `, ${problem.key}`}`;
}

function sameFile(a: FileStat | undefined, b: FileStat): boolean {
  return a?.inode === b.inode && a.size === b.size && a.modifiedNs === b.modifiedNs && a.type === b.type;
}

export function isTaskFileName(name: string): boolean {
  return DEFINITION.test(name);
}
