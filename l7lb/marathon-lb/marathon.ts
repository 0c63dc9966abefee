import type { Task } from "../../inventory/task.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { readString } from "../../lib/formats/lenient-json.ts";
import { createCheckInterval } from "../../lib/scheduling/check-interval.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import type { Services } from "../../lib/services.ts";
import type { PoolProblem } from "../report.ts";
import { type Application, applicationOf, type Definition, type TaskVerdict } from "./application.ts";
import { mayCheckReadiness, readDeployingApps } from "./definition.ts";
import { DefinitionCache, type DefinitionCacheOptions } from "./definition-cache.ts";
import { omitOwnApplication, readDefinitions } from "./definitions.ts";
import { type MarathonApi, readApps } from "./marathon-api.ts";
import { MarathonEvents } from "./marathon-events.ts";
import type { StandaloneOptions } from "./standalone-options.ts";
import { findVerdict } from "./verdicts.ts";

/** Minimum time between reads of the applications, unless a task is waiting for a result. */
const MIN_GAP_MS = 300;
/** Maximum time between reads. Marathon does not resend lost events. */
const MAX_GAP_MS = 60_000;
const BACKOFF_MS = { first: 1000, max: 5000 };
/** If a read takes longer, Marathon counts as unreachable until the read succeeds. */
const SLOW_READ_MS = 10_000;
/** Marathon has no event for readiness results. The interval grows to `POLL_FACTOR` times the duration of a read. */
const READINESS_POLL_MS = 500;
const POLL_FACTOR = 5;
const DEFAULT_FRAMEWORK = "marathon";
const DEFAULT_REMEDY = "check that Marathon is running and reachable from this node";

export interface MarathonOptions extends DefinitionCacheOptions, Pick<Services, "log" | "clock" | "random"> {
  readonly api: Pick<MarathonApi, "readJson" | "openStream">;
  /** Set if Marathon is the only task source. */
  readonly standalone?: Pick<StandaloneOptions, "assignedPorts" | "ownApplication"> | undefined;
  /**
   * Receives the applications after each read. The returned function publishes their tasks. It is called together with
   * `onChange`, so that HAProxy never gets the tasks of one read and the results of another.
   */
  readonly prepareTasks?: (apps: readonly unknown[]) => Promise<() => void>;
  /** Called with the IDs of the changed applications, or without IDs if every application may be affected. */
  readonly onChange: (ids?: ReadonlySet<string>) => void;
}

/** Watches Marathon's applications for service ports, health checks and the results of those checks. */
export class Marathon {
  readonly #options: MarathonOptions;
  readonly #controller: Controller;
  readonly #events: MarathonEvents;
  readonly #cache: DefinitionCache;
  readonly #stopController = new AbortController();
  #problem: PoolProblem | undefined;
  #hasRead = false;
  /** True if a running task is waiting for a health or readiness result. */
  #isWaiting = false;
  readonly #pollInterval = createCheckInterval(READINESS_POLL_MS, POLL_FACTOR);
  #pollTimer: Cancel | undefined;
  #pods: unknown;
  #nextPodReadAt = 0;

  constructor(options: MarathonOptions) {
    this.#options = options;
    const { api, clock, random } = options;
    this.#cache = new DefinitionCache(options);
    this.#controller = startController(clock, {
      name: "marathon",
      run: () => this.#read(),
      pace: MAX_GAP_MS,
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random,
      onFailure: (error) => this.#handleFailure(error),
    });
    this.#events = new MarathonEvents({
      api,
      clock,
      random,
      onEvent: (text) => {
        if (/pod_\w+_event/.test(text)) this.#nextPodReadAt = 0;
        // Marathon kills an old task as soon as its replacement passes, so the result must not wait.
        if (this.#isWaiting) this.#controller.requestUrgently();
        else this.#controller.request();
      },
    });
  }

  definitionOf({ framework, id }: Application): Definition | undefined {
    return framework === this.#cache.framework ? this.#cache.definitions.get(id) : undefined;
  }

  /** True once definitions have been loaded from Marathon or from the cache. */
  get isKnown(): boolean {
    return this.#cache.framework !== "";
  }

  /** True once this process has read the applications. */
  get hasRead(): boolean {
    return this.#hasRead;
  }

  /** False if the definitions and results may be missing or stale. */
  get isCurrent(): boolean {
    return this.#hasRead && this.#problem === undefined;
  }

  /** The reason why the last read failed. */
  get problem(): PoolProblem | undefined {
    return this.#problem;
  }

  /** The last response to `GET /v2/pods`, if any. */
  get pods(): unknown {
    return this.#pods;
  }

  /** Reads the applications and pods again. */
  refresh(): void {
    this.#nextPodReadAt = 0;
    this.#controller.requestUrgently();
  }

  /** Reads the applications again if another source reports a task that Marathon has not listed, as events get lost. */
  noticeTask(task: Task): void {
    const definition = task.state === "running" ? this.definitionOf(applicationOf(task)) : undefined;
    if (definition?.tasks !== undefined && findVerdict(definition, task.id) === undefined) this.#controller.request();
  }

  async stop(): Promise<void> {
    this.#stopController.abort();
    this.#events.stop();
    await this.#controller.stop();
    this.#pollTimer?.();
    this.#cache.stop();
  }

  async #read(): Promise<void> {
    const { clock, log, standalone, prepareTasks, onChange } = this.#options;
    const startedAt = clock.monotonic();
    const { framework, apps, deploying } = await this.#fetch();
    const publishTasks = await prepareTasks?.(apps);
    const previous = this.#cache.definitions;
    const definitions = readDefinitions(apps, { previous, deploying, assignedPorts: standalone?.assignedPorts });
    const isContinuous = this.isCurrent && framework === this.#cache.framework;
    if (this.#problem !== undefined) log.info("Marathon answers", { applications: definitions.size });
    this.#problem = undefined;
    const changed = this.#cache.replace(framework, definitions);
    publishTasks?.();
    this.#hasRead = true;
    if (!isContinuous) onChange();
    else if (changed.size > 0) onChange(changed);
    this.#watchResults(clock.monotonic() - startedAt);
    void this.#readPods();
  }

  async #fetch() {
    const { api, clock, standalone } = this.#options;
    const { signal } = this.#stopController;
    const cancel = clock.schedule(SLOW_READ_MS, () => {
      const reason = `no response within ${SLOW_READ_MS / 1000} s`;
      this.#handleFailure(new NetError("timeout", { tried: "read Marathon's applications", reason }));
    });
    try {
      const framework = await this.#fetchFramework();
      const apps = omitOwnApplication(await readApps(api, signal), standalone?.ownApplication);
      // A deployment can continue with other applications after the readiness results of this one are deleted.
      const deployments = apps.some(mayCheckReadiness)
        ? await api.readJson("/v2/deployments", signal).catch(() => undefined)
        : undefined;
      return { framework, apps, deploying: readDeployingApps(deployments) };
    } finally {
      cancel();
    }
  }

  /** The standalone load balancer uses marathon-lb's backend names, regardless of the framework name. */
  async #fetchFramework(): Promise<string> {
    const { api, standalone } = this.#options;
    if (standalone !== undefined) return DEFAULT_FRAMEWORK;
    if (this.isCurrent) return this.#cache.framework;
    return readString(await api.readJson("/v2/info", this.#stopController.signal), "name") || DEFAULT_FRAMEWORK;
  }

  #watchResults(readMs: number): void {
    const verdicts = [...this.#cache.definitions.values()].flatMap(listRunningLabeledTasks);
    const needsPoll = verdicts.some(({ readiness }) => readiness !== "ready");
    this.#isWaiting = needsPoll || verdicts.some(({ health }) => health === "starting");
    this.#pollTimer?.();
    if (!needsPoll) return;
    const delayMs = this.#pollInterval(readMs);
    this.#pollTimer = this.#options.clock.schedule(delayMs, () => this.#controller.request());
  }

  /** Pods are only reported, so a failure is not a problem. Marathon 1.3 and earlier have no pods. */
  async #readPods(): Promise<void> {
    const { api, clock, log } = this.#options;
    if (clock.monotonic() < this.#nextPodReadAt) return;
    this.#nextPodReadAt = clock.monotonic() + MAX_GAP_MS;
    try {
      this.#pods = await api.readJson("/v2/pods", this.#stopController.signal);
    } catch (error) {
      log.debug("Marathon's pods not read", { problem: messageOf(error) });
    }
  }

  #handleFailure(error: unknown): void {
    if (this.#stopController.signal.aborted) return;
    const { log, onChange } = this.#options;
    const isNetError = error instanceof NetError && error.reason !== undefined;
    const problem = isNetError ? `cannot ${error.tried}: ${error.reason}` : messageOf(error);
    const remedy = (isNetError ? error.remedy : undefined) ?? DEFAULT_REMEDY;
    if (problem !== this.#problem?.problem) log.warn("Marathon's applications not read", { problem, remedy });
    const wasCurrent = this.isCurrent;
    this.#problem = { object: "Marathon", problem, remedy };
    if (wasCurrent) onChange();
  }
}

function listRunningLabeledTasks({ labels, tasks = {} }: Definition): TaskVerdict[] {
  const isLabeled = Object.keys(labels).some((name) => /^(?:HAPROXY_|edgelb\.)/.test(name));
  return isLabeled ? Object.values(tasks).filter(({ state }) => state === "running") : [];
}
