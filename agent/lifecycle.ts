import type { Cancel } from "../lib/clock.ts";
import { profileOf } from "../lib/dcos/profile.ts";
import { createApiState } from "./api-state.ts";
import { checkFeatures } from "./check.ts";
import { clusterFeature } from "./cluster/feature.ts";
import type {
  AgentEnvironment,
  AnnouncementHooks,
  Announcements,
  Feature,
  FeatureContext,
  RunningFeature,
  StopReason,
} from "./feature.ts";
import { FeatureRunner } from "./feature-runner.ts";
import { TableInventory } from "./table-inventory.ts";
import { startTableSweeper } from "./table-sweeper.ts";

/** Starts, disables, reloads and stops features. They start in the given order, except that `needs` come first. */
export class Lifecycle {
  readonly #context: Omit<FeatureContext, "own">;
  /** In start order. */
  readonly #runners = new Map<Feature, FeatureRunner>();
  #isReady = false;
  #isStopping = false;
  #stopSweeper: Cancel | undefined;
  #recordTables: (() => void) | undefined;
  #reloading: Promise<void> = Promise.resolve();
  /** Delivers the latest value of each announcement. */
  readonly #deliveries = new Map<keyof Announcements, (running: RunningFeature) => void>();

  constructor(features: readonly Feature[], environment: AgentEnvironment) {
    this.#context = {
      ...environment,
      features,
      state: createApiState(() => this.#get(clusterFeature).source, features, environment),
      find: (feature) => this.#find(feature),
      get: (feature) => this.#get(feature),
      demand: async (feature) => {
        await this.#runners.get(feature)?.demand();
        return this.#get(feature);
      },
      announce: (name, value) => this.#announce(name, value),
      notifySettingsChanged: () => this.#reloadFeatures(),
      notifyStateChanged: () => {
        for (const runner of this.#runners.values()) runner.notify((running) => running.stateChanged?.());
        if (!this.#isStopping) for (const runner of this.#runners.values()) runner.refresh();
      },
    };
    for (const feature of features) this.#addRunner(feature, []);
  }

  #addRunner(feature: Feature, dependents: readonly Feature[]): FeatureRunner {
    return this.#runners.getOrInsertComputed(feature, () => {
      const chain = [...dependents, feature];
      const names = chain.map(({ name }) => name).join(" needs ");
      if (dependents.includes(feature)) throw new Error(`the features form a cycle: ${names}`);
      if (!this.#context.features.includes(feature)) throw new Error(`feature ${names}, which is not in the list`);
      const needs = (feature.needs ?? []).flatMap((need) =>
        typeof need === "string" ? [] : this.#addRunner(need, chain),
      );
      return new FeatureRunner(feature, this.#context, { needs, onStarted: (running) => this.#catchUp(running) });
    });
  }

  /**
   * Starts the enabled features, and calls `beforeReady` before any of them reports that the agent runs. If a feature
   * fails to start, stops the running features and rethrows the error.
   */
  async start(beforeReady?: () => void): Promise<void> {
    const { config } = this.#context;
    try {
      for (const runner of this.#runners.values()) await runner.start();
      beforeReady?.();
      this.#isReady = true;
      for (const running of this.#listRunning()) running.ready?.();
    } catch (error) {
      await this.stop("failed");
      throw error;
    }
    // Disable features last, so that nothing is removed if an invalid setting makes startup fail.
    // A removal runs in the background, because it can wait for another program, such as Docker.
    for (const runner of this.#runners.values()) void runner.follow();
    if (profileOf(config).nftables) this.#watchTables();
  }

  #watchTables(): void {
    const { kernel, files, config, features } = this.#context;
    const inventory = new TableInventory(kernel, files, config.run_dir);
    const declared = features.flatMap(({ tables = [] }) => tables);
    this.#recordTables = () => inventory.record(declared);
    this.#stopSweeper = startTableSweeper(this.#context, () => this.#listUnusedTables(), this.#recordTables);
  }

  /** Rereads the settings and reloads the features. Concurrent calls run in order. Never rejects. */
  reload(): Promise<void> {
    this.#reloading = this.#reloading.then(async () => {
      await this.#reloadSettings();
      // Even if the settings are invalid, the features reread the files that the running settings refer to.
      this.#reloadFeatures();
    });
    return this.#reloading;
  }

  /** Stops every feature, even if some fail to stop. */
  async stop(reason: StopReason): Promise<void> {
    this.#isReady = false;
    this.#isStopping = true;
    this.#context.retries.stop();
    this.#stopSweeper?.();
    const runners = [...this.#runners.values()].reverse();
    for (const runner of runners) await runner.close(reason);
    // A late removal of a disabled feature's resources could delete objects that the next agent creates.
    await Promise.all(runners.map((runner) => runner.settle()));
    // Some features remove their tables when they stop.
    this.#recordTables?.();
  }

  async #reloadSettings(): Promise<void> {
    const { settings, features, log } = this.#context;
    const applied = await settings.reload(async (config) => {
      const isStatic = config.cluster_secret_file === "" || settings.origins.nodes_file === "--nodes";
      const problems = await checkFeatures(features, { ...this.#context, config, isStatic });
      if (problems.length > 0) throw new Error(problems.join("; "));
    });
    if (settings.problem !== undefined) {
      log.error("settings rejected", { problem: settings.problem });
      return;
    }
    for (const problem of settings.local.warnings) log.warn("odd settings", { problem });
    log.info("settings reloaded", { applied });
    if (settings.pendingRestart.length > 0) log.warn("settings need a restart", { settings: settings.pendingRestart });
  }

  #reloadFeatures(): void {
    for (const runner of this.#runners.values()) {
      runner.reload();
      // Start-up and shutdown keep their order.
      if (this.#isReady) void runner.follow();
    }
    this.#context.notifyStateChanged();
  }

  #announce<Name extends keyof Announcements>(name: Name, value: Announcements[Name]): void {
    const deliver = (running: RunningFeature): void => {
      const hooks: AnnouncementHooks = running;
      hooks[name]?.(value);
      running.announced?.();
    };
    this.#deliveries.set(name, deliver);
    for (const runner of this.#runners.values()) runner.notify(deliver);
  }

  /** Tells a feature what happened before it started. */
  #catchUp(running: RunningFeature): void {
    for (const deliver of this.#deliveries.values()) deliver(running);
    if (!this.#isReady) return;
    running.ready?.();
    this.#context.notifyStateChanged();
  }

  *#listRunning(): Generator<RunningFeature> {
    for (const { running } of this.#runners.values()) if (running !== undefined) yield running;
  }

  #listUnusedTables(): string[] {
    return [...this.#runners.values()].flatMap((runner) => runner.listUnusedTables());
  }

  #find<Running extends RunningFeature>(feature: Feature<Running>): Running | undefined {
    return this.#runners.get(feature)?.running as Running | undefined;
  }

  #get<Running extends RunningFeature>(feature: Feature<Running>): Running {
    const running = this.#find(feature);
    if (running === undefined) throw new Error(`feature ${feature.name} is not running`);
    return running;
  }
}
