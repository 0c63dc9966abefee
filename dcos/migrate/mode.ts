import type { Settings } from "../../agent/config/config.ts";
import type { MigrationMode } from "../../agent/config/dcos.ts";
import { findDcosModeConflict } from "../../agent/config/dcos-mode.ts";
import { listKeys } from "../../agent/config/schema.ts";
import { isSetLocally } from "../../agent/config/scope.ts";

/** A blocker or limitation with its suggested fix. */
export interface PlanIssue {
  readonly what: string;
  readonly remedy: string;
}

export interface ModeChoice {
  readonly mode: MigrationMode;
  readonly reason: string;
  /** The chosen mode's requirements that the host does not meet. */
  readonly unmet: readonly PlanIssue[];
}

export interface ModeRequest {
  /** The value of `--mode`. */
  readonly requested: MigrationMode | "auto";
  /** The operator's own settings. */
  readonly settings: Settings;
  /** Tests the host, which takes about a second. */
  readonly findUnmet: (mode: MigrationMode) => readonly PlanIssue[];
}

export const MODE_NAMES: Readonly<Record<MigrationMode, string>> = { dcos: "DC/OS mode", full: "full mode" };

/** Prefers the DC/OS mode, because it changes less. */
export function chooseMode({ requested, settings, findUnmet }: ModeRequest): ModeChoice {
  const check = (mode: MigrationMode): PlanIssue[] => [...findUnsupportedSettings(settings, mode), ...findUnmet(mode)];
  const configured = settings.config.migration_mode;
  if (requested !== "auto") {
    const conflict = {
      what: `migration_mode is set to ${configured}`,
      remedy: "remove the setting or the --mode option",
    };
    const conflicts = configured === "none" || configured === requested ? [] : [conflict];
    return { mode: requested, reason: "--mode selects it", unmet: [...conflicts, ...check(requested)] };
  }
  if (configured !== "none") return { mode: configured, reason: "migration_mode selects it", unmet: check(configured) };
  const dcos = check("dcos");
  if (dcos.length === 0) {
    return { mode: "dcos", reason: "this host supports it, and it replaces only the DC/OS daemon", unmet: [] };
  }
  const full = check("full");
  const summarize = (issues: readonly PlanIssue[]): string => issues.map(({ what }) => what).join("; ");
  if (full.length === 0)
    return { mode: "full", reason: `the DC/OS mode is not possible: ${summarize(dcos)}`, unmet: [] };
  return {
    mode: "dcos",
    reason: `the full mode is not possible either: ${summarize(full)}`,
    unmet: dcos,
  };
}

function findUnsupportedSettings(settings: Settings, mode: MigrationMode): PlanIssue[] {
  const { config } = settings;
  const keys = listKeys(settings.schema).filter(
    (key) => isSetLocally(settings, key) && findDcosModeConflict(settings.schema[key], config[key]),
  );
  return keys.flatMap((key) => {
    const setting = `the setting ${key}=${config[key]}`;
    if (key === "vxlan_vni" || key === "vxlan_port")
      return { what: `${setting} does not match the DC/OS tunnel`, remedy: "remove the setting" };
    if (mode === "full") return [];
    return { what: `${setting} requires the full mode`, remedy: "remove the setting, or pass --mode full" };
  });
}
