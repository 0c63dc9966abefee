import { removeUnused } from "../host/cleanup/resource.ts";
import { isDcosMode } from "../host/settings/dcos-mode.ts";
import { keepsResources } from "../host/settings/node.ts";
import type { Cancel } from "../lib/clock.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { withTimeLimit } from "../lib/time-limit.ts";
import { createApiState } from "./api-state.ts";
import { checkFeatures } from "./check.ts";
import { clusterFeature } from "./cluster/feature.ts";
import type {
  AgentEnvironment,
  AppliedOverlay,
  Feature,
  FeatureContext,
  RunningFeature,
  StopReason,
} from "./feature.ts";
import { startTableSweeper } from "./table-sweeper.ts";

/**
 * Time limit for stopping one feature. A hung feature must not prevent the other features from stopping. In particular,
 * the DNS feature must get the chance to start its standby responder.
 */
const STOP_TIMEOUT_MS = 30_000;

/** Starts, disables, reloads and stops an ordered list of features. */
export class Lifecycle {
  readonly #context: FeatureContext;
  readonly #running = new Map<Feature, RunningFeature>();
  /** The latest attempt to disable each disabled feature. */
  readonly #disabling = new Map<Feature, Promise<void>>();
  /** The disabled features whose resources have been removed. */
  readonly #removed = new Set<Feature>();
  #stopSweeper: Cancel | undefined;
  #reloading: Promise<void> = Promise.resolve();
  #overlay: AppliedOverlay | undefined;

  constructor(features: readonly Feature[], environment: AgentEnvironment) {
    this.#context = {
      ...environment,
      features,
      state: createApiState(() => this.#get(clusterFeature).source, environment.retries),
      find: (feature) => this.#find(feature),
      get: (feature) => this.#get(feature),
      notifyOverlayApplied: (overlay) => {
        this.#overlay = overlay;
        for (const running of this.#running.values()) running.overlayApplied?.(overlay);
      },
      notifySettingsChanged: () => this.#reloadFeatures(),
      notifyStateChanged: () => {
        for (const running of this.#running.values()) running.stateChanged?.();
      },
    };
  }

  /** Starts the enabled features. If a feature fails to start, stops the running features and rethrows the error. */
  async start(): Promise<void> {
    const { features, config } = this.#context;
    const enabled = features.filter((feature) => feature.isEnabled?.(config) ?? true);
    try {
      for (const feature of enabled) await this.#start(feature);
      for (const running of this.#running.values()) running.ready?.();
    } catch (error) {
      await this.stop("failed");
      throw error;
    }
    // Disable features last, so that nothing is removed if an invalid setting makes startup fail.
    for (const feature of features) if (!enabled.includes(feature)) this.#disable(feature);
    if (!isDcosMode(config)) this.#stopSweeper = startTableSweeper(this.#context, () => this.#listUnusedTables());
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
    const { retries, log } = this.#context;
    retries.stop();
    this.#stopSweeper?.();
    for (const [feature, running] of [...this.#running].reverse()) {
      // A feature must not receive notifications once it begins to stop.
      this.#running.delete(feature);
      try {
        await this.#withStopTimeout(`stop feature ${feature.name}`, running.stop(reason));
      } catch (error) {
        log.error("feature failed to stop", { feature: feature.name, problem: messageOf(error) });
      }
    }
    // Wait for disabled features to remove their resources. A late removal could delete objects that the next agent
    // creates.
    await this.#withStopTimeout("finish disabling features", Promise.allSettled(this.#disabling.values()));
  }

  #withStopTimeout(tried: string, work: unknown): Promise<unknown> {
    return withTimeLimit(STOP_TIMEOUT_MS, Promise.resolve(work), this.#context.clock, () =>
      Promise.reject(new NetError("timeout", { tried, said: `timed out after ${STOP_TIMEOUT_MS / 1000} s` })),
    );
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

  /** Reloads each running feature. A failed reload is reported and retried, and does not affect the other features. */
  #reloadFeatures(): void {
    const { retries, config, notifyStateChanged } = this.#context;
    for (const [{ name }, running] of this.#running) {
      void retries.attempt(`reload ${name}`, () => running.reload?.(config));
    }
    notifyStateChanged();
  }

  async #start(feature: Feature): Promise<void> {
    const running = await feature.start(this.#context);
    this.#running.set(feature, running);
    Object.assign(this.#context.state, running.state);
    if (this.#overlay !== undefined) running.overlayApplied?.(this.#overlay);
  }

  /**
   * Disables a feature in the background, because removing its resources can wait for another program, such as Docker.
   */
  #disable(feature: Feature): void {
    const context = this.#context;
    void context.retries.attempt(`disable ${feature.name}`, async () => {
      const attempt = feature.disable?.(context) ?? removeResources(feature, context);
      this.#disabling.set(feature, attempt);
      await attempt;
      if (!keepsResources(context.config, feature.name)) this.#removed.add(feature);
    });
  }

  #listUnusedTables(): string[] {
    return this.#context.features.flatMap((feature) =>
      (feature.tables ?? []).filter(
        (name) => this.#removed.has(feature) || this.#find(feature)?.usesTable?.(name) === false,
      ),
    );
  }

  #find<Running extends RunningFeature>(feature: Feature<Running>): Running | undefined {
    return this.#running.get(feature) as Running | undefined;
  }

  #get<Running extends RunningFeature>(feature: Feature<Running>): Running {
    const running = this.#find(feature);
    if (running === undefined) throw new Error(`feature ${feature.name} is not running`);
    return running;
  }
}

async function removeResources(feature: Feature, context: FeatureContext): Promise<void> {
  if (keepsResources(context.config, feature.name)) return;
  await removeUnused((await feature.resources?.(context, context.log)) ?? [], context.log);
}
