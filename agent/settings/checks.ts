import type { ChangeSource } from "../../cluster/change-support.ts";
import type { Config } from "../config/config.ts";
import type { Key } from "../config/schema.ts";
import { type Contributors, ExtensionPoint } from "../extension-point.ts";
import type { FeatureContext } from "../feature.ts";

export type HostContext = Pick<FeatureContext, "settings" | "kernel" | "files" | "clock"> & {
  readonly source: ChangeSource;
};

/** The checks that precede a cluster-wide change of a setting. `next` contains the new value. */
export interface SettingCheck {
  /** Set if the leader publishes the value in the assignments. */
  readonly needsLeader?: true;
  /** Set if two nodes with different values cannot reach each other. */
  readonly breaksTunnel?: true;
  /** Throws if the value is unusable on any host. */
  validate?(source: ChangeSource, next: Config, tried: string): void;
  /** Lists the consequences that require `--force`. */
  listSideEffects?(source: ChangeSource, next: Config): string[];
  /** Runs on each live node. */
  findHostProblem?(context: HostContext, next: Config): string | undefined | Promise<string | undefined>;
}

export type SettingChecks = { readonly [K in Key]?: SettingCheck };

export const SETTING_CHECKS = new ExtensionPoint<() => Promise<{ readonly CHECKS: SettingChecks }>>();

export async function loadSettingCheck(features: Contributors, key: Key): Promise<SettingCheck> {
  const modules = await Promise.all(SETTING_CHECKS.list(features).map((load) => load()));
  return modules.find(({ CHECKS }) => key in CHECKS)?.CHECKS[key] ?? {};
}
