import type { RetiredValue } from "../../config/retired.ts";
import type { DiagnosisRule } from "../rule.ts";

export interface SettingsObservation {
  /** The reason that the last reload was rejected. */
  readonly problem?: string | undefined;
  readonly pendingRestart?: readonly string[];
  /** Cluster-wide settings whose local value is ignored. The local value has never been in effect on this node. */
  readonly ignored?: readonly { key: string; origin: string; local: string | number; cluster: string | number }[];
  readonly retired?: readonly RetiredValue[];
}

export interface SettingsObservations {
  readonly settings?: SettingsObservation;
}

export const SETTINGS_RULES: readonly DiagnosisRule<SettingsObservations>[] = [
  {
    kind: "settings-invalid",
    severity: "degraded",
    *find({ settings }) {
      if (settings?.problem === undefined) return;
      yield {
        object: "settings",
        cause: `the reload was rejected, so the previous settings remain in effect: ${settings.problem}`,
        remedy: "correct the settings, then run `dcos-net config check` and `systemctl reload dcos-net-agent`",
      };
    },
  },
  {
    kind: "settings-need-restart",
    severity: "notice",
    *find({ settings }) {
      const keys = settings?.pendingRestart ?? [];
      if (keys.length === 0) return;
      yield {
        object: "settings",
        cause: `these changed settings need a restart: ${keys.join(", ")}`,
        remedy: "restart the agent: `systemctl restart dcos-net-agent`",
      };
    },
  },
  {
    kind: "setting-ignored",
    severity: "notice",
    *find({ settings }) {
      for (const { key, origin, local, cluster } of settings?.ignored ?? []) {
        yield {
          object: `setting ${key}`,
          cause: `${origin} sets ${JSON.stringify(local)}, but the cluster's value ${JSON.stringify(cluster)} is in effect`,
          remedy: `remove the local value with \`dcos-net config unset ${key} --local\`, or apply the local value to all nodes: \`dcos-net config set ${key} ${JSON.stringify(local)}\``,
        };
      }
      for (const { key, origin, explanation } of settings?.retired?.filter(({ isHarmless }) => !isHarmless) ?? []) {
        const remedy = `remove the key from ${origin}, for example with \`dcos-net config unset ${key}\``;
        yield { object: `setting ${key}`, cause: explanation, remedy };
      }
    },
  },
];
