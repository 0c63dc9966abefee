import { isSynced } from "../../cluster/change-support.ts";
import { listClusterValues, settingKind } from "../../cluster/definition/kinds/setting.ts";
import { LocalEdits } from "../../cluster/local-edits.ts";
import { parseVipSettings } from "../../l4lb/settings.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { isSetLocally, type SettingValue, UNIFORM_KEYS, type UniformKey } from "../config/scope.ts";
import type { FeatureContext, RunningFeature } from "../feature.ts";
import type { SettingsObservation } from "../health/rules/settings.ts";
import type { FeatureState } from "../http/state.ts";
import { type ChangeContext, changeSetting } from "./change.ts";
import { CHECK_SETTING, checkOnHost } from "./host-check.ts";
import { PoolMismatches } from "./pool-mismatches.ts";

export type SharedSettingsOptions = ChangeContext &
  Pick<FeatureContext, "kernel" | "files" | "clock" | "retries" | "notifySettingsChanged">;

/** Applies the cluster-wide settings to this node. On the leader, also imports edits of the local settings. */
export class SharedSettings implements RunningFeature {
  readonly state: Pick<FeatureState, "settings">;
  readonly #options: SharedSettingsOptions;
  /** Undefined in a static cluster, whose nodes share no settings. */
  readonly #edits: LocalEdits | undefined;
  readonly #mismatches: PoolMismatches;
  readonly #cancels: Cancel[] = [];
  #ignored: NonNullable<SettingsObservation["ignored"]> = [];

  constructor(options: SharedSettingsOptions) {
    const { source, settings, clock, isStatic } = options;
    const { definition, rpc } = source;
    this.#options = options;
    this.#mismatches = new PoolMismatches(clock);
    this.state = {
      settings: () => ({ observe: () => this.#observe(), change: (request) => changeSetting(options, request) }),
    };
    if (isStatic) return;
    // Validate the local virtual IP pools, because this node could import them as the leader. If cluster-wide values
    // override the local pools, no other feature validates them.
    parseVipSettings(settings.local.config);
    this.#edits = new LocalEdits({ ...options, definition, path: `${settings.config.state_dir}/local-settings.json` });
    this.#cancels.push(
      definition.subscribe(settingKind, () => this.#applyClusterValues()),
      definition.onSyncState(() => this.stateChanged()),
      rpc.handle(CHECK_SETTING, (request) => checkOnHost(options, request)),
    );
    this.#applyClusterValues();
  }

  stateChanged(): void {
    if (this.#edits === undefined) return;
    const operation = "update the cluster-wide settings";
    try {
      this.#reconcile(this.#edits);
      this.#options.retries.note(operation, undefined);
    } catch (error) {
      this.#options.retries.note(operation, messageOf(error));
    }
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    await this.#edits?.flush();
  }

  #applyClusterValues(): void {
    const { settings, source, log, notifySettingsChanged } = this.#options;
    const applied = settings.setClusterValues(listClusterValues(source.definition));
    if (applied.length > 0) {
      log.info("cluster-wide settings applied", { applied });
      notifySettingsChanged();
    }
    this.stateChanged();
  }

  #reconcile(edits: LocalEdits): void {
    const { source, settings } = this.#options;
    const { local } = settings;
    const keys = UNIFORM_KEYS.filter((key) => isSetLocally(local, key));
    edits.observe(new Map(keys.map((key) => [key, local.config[key]])), source.self.role === "master");
    if (!isSynced(source)) return;
    if (source.master()?.leading !== undefined) {
      this.#seed();
      this.#importEdits(edits);
    }
    const values = listClusterValues(source.definition);
    const differing = edits.compare(values);
    this.#ignored = keys.flatMap((key) => {
      const cluster = values.get(key);
      if (cluster === undefined || !differing.has(key)) return [];
      return { key, origin: local.origins[key], local: local.config[key], cluster };
    });
  }

  /**
   * Seeds the cluster definition with the settings that must match on all nodes. If no operator has set such a setting
   * cluster-wide, the value that is currently in effect is stored.
   */
  #seed(): void {
    const { source, settings, clock } = this.#options;
    const tunnel = source.facts.view.snapshot().assignments.get(source.self.id)?.body.vtep;
    if (tunnel === undefined) return;
    const { definition } = source;
    const pool = (key: UniformKey) => definition.get(settingKind, key)?.value ?? settings.config[key];
    const inEffect: Record<UniformKey, SettingValue> = {
      vxlan_vni: tunnel.vni,
      vxlan_port: tunnel.port,
      l4lb_pool: pool("l4lb_pool"),
      l4lb_pool6: pool("l4lb_pool6"),
      l4lb_label_ranges: pool("l4lb_label_ranges"),
    };
    for (const key of UNIFORM_KEYS) {
      const { seededAt } = definition.get(settingKind, key) ?? { seededAt: Math.floor(clock.now()) };
      if (seededAt !== undefined) definition.put(settingKind, key, { value: inEffect[key], seededAt });
    }
  }

  #importEdits(edits: LocalEdits): void {
    const { source, settings, log } = this.#options;
    const differing = edits.compare(listClusterValues(source.definition));
    for (const key of UNIFORM_KEYS) {
      const entry = differing.get(key);
      if (entry?.state !== "edited") continue;
      const value = settings.local.config[key];
      // If the operator removed a local value, the cluster returns to the default. But if the removed value already
      // differed from the cluster's value, the cluster keeps its value.
      if (entry.value !== null || entry.previous === entry.replaces) {
        source.definition.put(settingKind, key, { value });
        log.info("cluster-wide setting changed", { key, value, by: "the leader's configuration" });
      }
      if (entry.value === null) edits.forget(key);
    }
  }

  #observe(): SettingsObservation {
    const { settings, source } = this.#options;
    return {
      problem: settings.problem,
      pendingRestart: settings.pendingRestart,
      ignored: this.#ignored,
      mismatches: this.#mismatches.find(source.facts.view.snapshot(), settings.config),
    };
  }
}
