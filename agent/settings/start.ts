import { isSynced } from "../../cluster/change-support.ts";
import { listClusterValues, settingKind } from "../../cluster/definition/kinds/setting.ts";
import { LocalEdits, type LocalEntry } from "../../cluster/definition/local-edits.ts";
import type { Config } from "../config/config.ts";
import type { Key } from "../config/schema.ts";
import { isSetLocally, listClusterKeys } from "../config/scope.ts";
import type { FeatureContext, RunningFeature } from "../feature.ts";
import type { SettingsObservation } from "../health/rules/settings.ts";
import { SHARED_SETTINGS_STATE } from "../http/settings.ts";
import type { SlotValues } from "../http/state-slot.ts";
import { type ChangeContext, changeSetting } from "./change.ts";
import { CHECK_SETTING, checkOnHost } from "./host-check.ts";

const IMPORT_EDITS = "import the edited cluster-wide settings";

export type SharedSettingsOptions = ChangeContext &
  Pick<FeatureContext, "own" | "kernel" | "files" | "clock" | "retries" | "notifySettingsChanged">;

/** Applies the cluster-wide settings to this node. On the leader, also imports edits of the local settings. */
export class SharedSettings implements RunningFeature {
  readonly state: SlotValues;
  readonly #options: SharedSettingsOptions;
  /** Undefined in a static cluster, whose nodes share no settings. */
  readonly #edits: LocalEdits | undefined;
  readonly #uniformKeys: readonly Key[];
  #ignored: NonNullable<SettingsObservation["ignored"]> = [];

  constructor(options: SharedSettingsOptions) {
    const { source, settings, isStatic } = options;
    const { definition, rpc } = source;
    this.#options = options;
    const { schema } = settings.local;
    this.#uniformKeys = listClusterKeys(schema).filter((key) => schema[key].scope === "cluster");
    this.state = {
      ...SHARED_SETTINGS_STATE.provide(() => ({
        observe: () => this.#observe(),
        change: (request) => changeSetting(options, request),
      })),
    };
    if (isStatic) return;
    // This node could import its local values as the leader, even if cluster-wide values override them now.
    for (const feature of options.features)
      if (feature.isEnabled?.(settings.config) !== false) feature.parseSettings?.(settings.local.config);
    this.#edits = new LocalEdits({ ...options, definition, path: `${settings.config.state_dir}/local-settings.json` });
    options.own(
      definition.subscribe(settingKind, () => this.#applyClusterValues()),
      definition.onSyncState(() => this.stateChanged()),
      rpc.handle(CHECK_SETTING, (request) => checkOnHost(options, request)),
    );
    this.#applyClusterValues();
  }

  stateChanged(): void {
    const edits = this.#edits;
    if (edits === undefined) return;
    this.#options.retries.track("update the cluster-wide settings", () => this.#reconcile(edits));
  }

  async stop(): Promise<void> {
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
    const { source, settings, retries } = this.#options;
    const { local } = settings;
    const keys = this.#uniformKeys.filter((key) => isSetLocally(local, key));
    edits.observe(new Map(keys.map((key) => [key, local.config[key]])), source.self.role === "master");
    if (!isSynced(source)) return;
    if (source.master()?.leading !== undefined) {
      this.#seed();
      if (this.#listEdits(edits).length > 0) void retries.attempt(IMPORT_EDITS, () => this.#importEdits(edits));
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
    const assigned: Partial<Config> = { vxlan_vni: tunnel.vni, vxlan_port: tunnel.port };
    for (const key of this.#uniformKeys) {
      const { seededAt, value } = definition.get(settingKind, key) ?? {
        value: settings.config[key],
        seededAt: Math.floor(clock.now()),
      };
      if (seededAt !== undefined) definition.put(settingKind, key, { value: assigned[key] ?? value, seededAt });
    }
  }

  #listEdits(edits: LocalEdits): (LocalEntry & { readonly key: Key })[] {
    const differing = edits.compare(listClusterValues(this.#options.source.definition));
    return this.#uniformKeys.flatMap((key) => {
      const entry = differing.get(key);
      return entry?.state === "edited" ? { ...entry, key } : [];
    });
  }

  async #importEdits(edits: LocalEdits): Promise<void> {
    const { source, settings, log } = this.#options;
    const { config } = settings.local;
    let removed: Key[] = [];
    let imported: Key[] = [];
    await source.definition.changes.open({ tried: IMPORT_EDITS, force: undefined }).store("setting", () => {
      const edited = this.#listEdits(edits);
      removed = edited.flatMap(({ key, value }) => (value === null ? key : []));
      // If the operator removed a local value, the cluster returns to the default. But if the removed value already
      // differed from the cluster's value, the cluster keeps its value.
      imported = edited.flatMap(({ key, value, previous, replaces }) =>
        value !== null || previous === replaces ? key : [],
      );
      for (const key of imported) source.definition.put(settingKind, key, { value: config[key] });
      return imported;
    });
    for (const key of imported)
      log.info("cluster-wide setting changed", { key, value: config[key], by: "the leader's configuration" });
    for (const key of removed) edits.forget(key);
  }

  #observe(): SettingsObservation {
    const { settings } = this.#options;
    return {
      problem: settings.problem,
      pendingRestart: settings.pendingRestart,
      ignored: this.#ignored,
      retired: settings.local.retired,
    };
  }
}
