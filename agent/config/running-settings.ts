import { messageOf } from "../../lib/error.ts";
import type { Config, Settings } from "./config.ts";
import { type Key, listKeys, needsRestart } from "./schema.ts";
import { type ClusterValues, withClusterValues } from "./scope.ts";

/** The settings of a running agent: the values in effect, and the changes that are waiting for a restart. */
export class RunningSettings {
  /**
   * The values in effect. All features share this object. A change that needs no restart updates the object in place.
   */
  readonly config: Config;
  readonly origins: Record<Key, string>;
  readonly #load: () => Settings;
  #local: Settings;
  #clusterValues: ClusterValues;
  #pendingRestart: readonly Key[] = [];
  #problem: string | undefined;

  /** `load` reads this node's settings and throws if they are invalid. */
  constructor(load: () => Settings, loadClusterValues?: (config: Config) => ClusterValues) {
    this.#load = load;
    this.#local = load();
    this.#clusterValues = loadClusterValues?.(this.#local.config) ?? new Map();
    const { config, origins } = withClusterValues(this.#local, this.#clusterValues);
    this.config = config;
    this.origins = origins;
  }

  /** The last valid settings from this node's file, environment and command line. */
  get local(): Settings {
    return this.#local;
  }

  get pendingRestart(): readonly Key[] {
    return this.#pendingRestart;
  }

  /** The reason that the last reload was rejected, if it was. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Rereads the settings and returns the keys that took effect. If loading or `validate` fails, nothing changes. */
  async reload(validate: (config: Config) => Promise<void>): Promise<Key[]> {
    try {
      const local = this.#load();
      if (!Bun.deepEquals(local.config, this.#local.config)) await validate(local.config);
      this.#local = local;
      this.#problem = undefined;
    } catch (error) {
      this.#problem = messageOf(error);
    }
    return this.#apply();
  }

  /** Replaces the cluster-wide values and returns the keys that took effect. */
  setClusterValues(values: ClusterValues): Key[] {
    this.#clusterValues = values;
    return this.#apply();
  }

  #apply(): Key[] {
    const { config: next, origins, schema } = withClusterValues(this.#local, this.#clusterValues);
    const changed = listKeys(schema).filter((key) => next[key] !== this.config[key]);
    this.#pendingRestart = changed.filter((key) => needsRestart(schema[key], this.config, next));
    const applied = changed.filter((key) => !this.#pendingRestart.includes(key));
    for (const key of applied) Object.assign(this.config, { [key]: next[key] });
    for (const key of listKeys(schema)) if (!this.#pendingRestart.includes(key)) this.origins[key] = origins[key];
    return applied;
  }
}
