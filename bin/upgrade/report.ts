import type { CheckResult } from "../../agent/cli/preflight-check.ts";
import type { Origins } from "../../agent/config/config.ts";
import { isInheritedOrigin, listInheritedSettings } from "../../agent/config/inherited.ts";
import type { SettingValue } from "../../agent/config/kinds.ts";
import type { Key } from "../../agent/config/schema.ts";
import { messageOf } from "../../lib/error.ts";
import { SCHEMA } from "../features.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

/** Has the fields of a kernel check, because `preflight --json` prints both in one array. */
export interface UpgradeResult extends CheckResult {
  readonly upgradeFrom: string;
  /** Set for an inherited setting. */
  readonly setting?: { readonly key: Key; readonly value: SettingValue };
  /** Set for a check that completed. */
  readonly objects?: readonly string[];
}

/** Lists the settings that the host inherits, and the results of the checks that apply to its release. */
export async function assessUpgrade(
  context: UpgradeContext,
  origins: Origins,
  checks: readonly UpgradeCheck[],
): Promise<UpgradeResult[]> {
  const results = listInheritedSettings(SCHEMA)
    .filter(({ key }) => isInheritedOrigin(origins[key]))
    .map(
      ({ key, value, keeps }): UpgradeResult => ({
        name: `${key} = ${value === "" ? "(empty)" : value}`,
        needed: keeps,
        required: false,
        remedy: `to change the value, set ${key} after the upgrade`,
        works: true,
        problem: undefined,
        upgradeFrom: context.release,
        setting: { key, value },
      }),
    );
  for (const check of checks) {
    if (Bun.semver.order(context.release, check.since) < 0) results.push(await runCheck(check, context));
  }
  return results;
}

async function runCheck(check: UpgradeCheck, context: UpgradeContext): Promise<UpgradeResult> {
  const common = { name: check.name, needed: check.change, required: check.stopsService, upgradeFrom: context.release };
  try {
    const objects = await check.find(context);
    const works = objects.length === 0;
    return { ...common, remedy: check.remedy, works, problem: works ? undefined : objects.join("; "), objects };
  } catch (error) {
    const remedy = "make sure that the old agent is running, and repeat the command";
    return { ...common, remedy, works: false, problem: messageOf(error) };
  }
}

export function formatUpgrade(results: readonly UpgradeResult[]): string[] {
  if (results.length === 0) return ["ok       the upgrade changes no setting and affects no object"];
  return results.flatMap((result) => {
    const { name, needed, works, objects, problem, remedy } = result;
    const details = works ? [] : [...(objects ?? [problem]), remedy];
    return [`${selectLabel(result).padEnd(8)} ${name}: ${needed}`, ...details.map((line) => `           ${line}`)];
  });
}

function selectLabel({ setting, works, objects, required }: UpgradeResult): string {
  if (works) return setting === undefined ? "ok" : "keeps";
  if (objects === undefined) return "UNKNOWN";
  return required ? "STOPS" : "changes";
}
