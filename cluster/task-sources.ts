import type { NodeVoice } from "../facts/fact.ts";
import { type PublishingSink, publishingSink } from "../facts/publish-source.ts";
import type { Publisher } from "../facts/publisher.ts";
import type { LocalAgent } from "../facts/sources/agent.ts";
import type { Source, SourceSink, TaskDelta } from "../facts/sources/source.ts";
import { keyOfTask, type Task, taskKey } from "../facts/task.ts";
import { type Suspects, TaskEnds } from "../facts/task-ends.ts";
import type { ViewDelta } from "../facts/view.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import type { NetError } from "../lib/error.ts";
import { every } from "../lib/every.ts";
import type { Files } from "../lib/files.ts";
import type { Log } from "../lib/log.ts";
import { InParts } from "./in-parts.ts";
import type { NodeFacts } from "./node-facts.ts";
import type { TaskSettings } from "./settings.ts";

/** What a source is made of. */
export interface SourceOptions {
  readonly config: TaskSettings;
  /** This node as its tasks name it. */
  readonly agent: LocalAgent;
  readonly files: Files;
  readonly clock: Clock;
  readonly random: () => number;
  /** True while a node of the cluster has the word of a Mesos master. */
  readonly hearsMaster: () => boolean;
}

export interface TaskSourcesOptions {
  readonly sources: readonly Source[];
  readonly member: NodeFacts;
  readonly clock: Clock;
  readonly log: Log;
  /** Publishes what this node claims to know completely; called after the tasks that it is about. */
  readonly claim: (voice: TaskVoice) => void;
  /** Told when something goes wrong with a source, and when that is over. */
  readonly onProblem?: (() => void) | undefined;
}

/** Whose tasks this node knows completely. */
export type TaskVoice = Pick<NodeVoice, "agents" | "masterSince" | "leading">;

/** How a source does. */
export interface SourceReport {
  readonly name: string;
  readonly tasks: number;
  readonly problem: string | undefined;
}

/** Time between two looks through all that this node says, when sources tell of changes only, milliseconds: a look
 *  costs as much as there are tasks. */
const FORGET_GAP_MS = 5000;
/** Time between two comparisons with all that other nodes tell, milliseconds: longer than any news of Mesos takes. */
const AUDIT_MS = 30_000;
/** Tasks that are published at once. With all that names and virtual IPs make of them they take some milliseconds. */
const PART = 32;
/** Time until what gossip refused is tried again, milliseconds. */
const RETRY_MS = 2000;

/** The task sources of this node, publishing what they see. */
export class TaskSources {
  readonly #options: TaskSourcesOptions;
  readonly #running: readonly Running[];
  readonly #ends: TaskEnds;
  readonly #cancels: Cancel[] = [];
  #forgotAt = Number.NEGATIVE_INFINITY;
  /** A source has told its whole set since what the former self told was last looked through. */
  #hasWhole = false;
  #refused: string | undefined;

  constructor(options: TaskSourcesOptions) {
    this.#options = options;
    const { member, clock, log } = options;
    this.#ends = new TaskEnds({ owner: member.id, publisher: member.publisher, view: member.view, clock });
    const { onProblem = () => {} } = options;
    const parts = { publisher: member.publisher, ends: this.#ends, clock, log, onProblem };
    const onTold = (isWhole: boolean): void => this.#onTold(isWhole);
    this.#running = options.sources.map((source) => new Running({ ...parts, source, onTold }));
  }

  start(): void {
    const { member, clock } = this.#options;
    this.#cancels.push(
      member.view.subscribe((delta) => this.#compare(delta)),
      every(clock, RETRY_MS, () => this.#retry()),
      every(clock, AUDIT_MS, () => {
        for (const running of this.#running) running.audit();
      }),
    );
    for (const running of this.#running) running.start();
    this.#onTold(true);
  }

  reports(): SourceReport[] {
    const refused = this.#options.member.publisher.problem?.message;
    return this.#running.map((running) => {
      const report = running.report();
      return report.tasks === 0 || refused === undefined ? report : { ...report, problem: report.problem ?? refused };
    });
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    this.#ends.stop();
    for (const running of this.#running) running.stop();
    await Promise.all(this.#running.map(({ source }) => source.stop()));
    this.#options.member.publisher.tasks.retire();
  }

  /** When every source has told its whole set, what the former self told beyond that is gone; some of it may come back
   *  later from others. `isWhole`: a source has told its whole set just now. While one is being published, what was
   *  claimed before stays: it is neither complete nor refused. */
  #onTold(isWhole: boolean): void {
    this.#hasWhole ||= isWhole;
    if (this.#running.some(({ isPublishing }) => isPublishing)) return;
    const { claim, clock, member } = this.#options;
    claim(this.#voice());
    const now = clock.monotonic();
    if (!this.#running.every(({ hasBegun }) => hasBegun)) return;
    if (!this.#hasWhole && now - this.#forgotAt < FORGET_GAP_MS) return;
    this.#forgotAt = now;
    this.#hasWhole = false;
    member.publisher.tasks.succeed();
    member.publisher.flush();
    member.forgetUnsaid(["task"]);
  }

  /** Where a master tells of a later state of this node's tasks than their agent did, the agent is asked at once. */
  #compare({ tasks }: ViewDelta): void {
    const later = [...tasks.added.map(({ value }) => value), ...tasks.changed.map(({ after }) => after)];
    const agents = new Set(later.flatMap(({ body }) => (body.observer === "master" ? body.agent.id : [])));
    if (agents.size === 0) return;
    for (const { source } of this.#running) {
      if (source.voice?.().agents?.some((agent) => agents.has(agent))) source.look?.();
    }
  }

  /** Also claims what has become complete without any news of tasks. */
  #retry(): void {
    const { publisher } = this.#options.member;
    if (publisher.waiting > 0) publisher.flush();
    this.#onTold(false);
    const problem = publisher.problem?.message;
    if (problem !== undefined && problem !== this.#refused) {
      this.#options.log.error("facts not published", { waiting: publisher.waiting, problem });
    }
    this.#refused = problem;
  }

  /** Nothing is claimed to be complete while some of it waits to be published. */
  #voice(): TaskVoice {
    const voices = this.#running.flatMap(({ source }) => source.voice?.() ?? []);
    const leading = voices.flatMap((voice) => voice.leading ?? []).at(-1);
    if (this.#options.member.publisher.waiting > 0) return { agents: [], ...(leading && { leading }) };
    const since = voices.flatMap(({ masterSince }) => masterSince ?? []);
    return {
      agents: voices.flatMap(({ agents = [] }) => agents),
      ...(since.length === 0 ? {} : { masterSince: Math.max(...since) }),
      ...(leading && { leading }),
    };
  }
}

interface RunningParts {
  readonly source: Source;
  readonly publisher: Publisher;
  readonly ends: TaskEnds;
  readonly clock: Clock;
  readonly log: Log;
  readonly onProblem: () => void;
  /** Called after the source has told something, and whether that was its whole set. */
  readonly onTold: (isWhole: boolean) => void;
}

/** One source with what it told last. */
class Running implements SourceSink {
  readonly source: Source;
  readonly #parts: RunningParts;
  readonly #sink: PublishingSink;
  readonly #work: InParts;
  #problem: string | undefined;
  /** Why one of its tasks can't be published. */
  #refusal: string | undefined;
  #hasBegun = false;
  #suspects: Suspects = new Map();

  constructor(parts: RunningParts) {
    this.#parts = parts;
    this.source = parts.source;
    this.#work = new InParts(parts.clock);
    this.#sink = publishingSink(
      parts.publisher,
      (error) => this.#unpublishable(error),
      (rest) => {
        this.#refusal = rest?.message;
        this.#parts.onProblem();
      },
    );
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** True while some of what the source has told isn't said yet. */
  get isPublishing(): boolean {
    return this.#work.isBusy;
  }

  report(): SourceReport {
    return { name: this.source.name, tasks: this.#sink.size, problem: this.#problem ?? this.#refusal };
  }

  start(): void {
    this.source.start(this);
  }

  /** Says no more of what the source has told. */
  stop(): void {
    this.#work.stop();
  }

  replace(tasks: readonly Task[]): void {
    this.#work.add(this.#replacing(tasks), () => this.#parts.onTold(true));
  }

  change(delta: TaskDelta): void {
    this.#work.add(this.#changing(delta), () => this.#parts.onTold(false));
  }

  whole(moment: number): void {
    this.#work.add(this.#comparing(moment), () => this.#parts.onTold(false));
  }

  *#replacing(tasks: readonly Task[]): Generator<void> {
    if (tasks.length > PART) yield* this.#putting(tasks);
    this.#sink.replace(tasks);
    this.#hasBegun = true;
  }

  /** Of many tasks the new ones come first, so that no virtual IP is without backends in between. */
  *#changing(delta: TaskDelta): Generator<void> {
    const { put, removed } = delta;
    if (put.length + removed.length <= PART) {
      this.#sink.change(delta);
      this.#ended(removed);
      return;
    }
    yield* this.#putting(put);
    const stays = new Set(put.map(keyOfTask));
    const gone = removed.filter((end) => !stays.has(taskKey(end)));
    for (let at = 0; at < gone.length; at += PART) {
      const part = gone.slice(at, at + PART);
      this.#sink.change({ put: [], removed: part });
      this.#ended(part);
      yield;
    }
  }

  *#putting(tasks: readonly Task[]): Generator<void> {
    for (let at = 0; at < tasks.length; at += PART) {
      this.#sink.change({ put: tasks.slice(at, at + PART), removed: [] });
      yield;
    }
  }

  *#comparing(moment: number): Generator<void> {
    const { agents = [] } = this.source.voice?.() ?? {};
    for (const agent of agents) this.#parts.ends.whole(agent, moment, (key) => this.#sink.has(key));
  }

  /** Of tasks that no master sees, nobody else tells. */
  #ended(ends: TaskDelta["removed"]): void {
    const voice = this.source.voice?.();
    if (voice !== undefined) this.#parts.ends.ended(ends, voice.agents === undefined ? "master" : "node");
  }

  audit(): void {
    const { source } = this;
    if (source.knows === undefined || this.isPublishing) return;
    this.#suspects = this.#parts.ends.audit(
      this.#suspects,
      (agent) => source.knows?.(agent) === true,
      (key) => this.#sink.has(key),
    );
  }

  problem(error: NetError): void {
    this.#problem = error.message;
    this.#warn(error);
  }

  over(rest: NetError | undefined): void {
    this.#problem = rest?.message;
    this.#parts.onProblem();
  }

  #unpublishable(error: NetError): void {
    this.#refusal = error.message;
    this.#warn(error);
  }

  #warn(error: NetError): void {
    this.#parts.log.warn("task source", { source: this.source.name, problem: error.message });
    this.#parts.onProblem();
  }
}
