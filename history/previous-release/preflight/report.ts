import type { CheckResult } from "../../../agent/cli/preflight-check.ts";
import { messageOf } from "../../../lib/error.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

/** Has the fields of a kernel check, because `preflight --json` prints both in one array. */
export interface UpgradeResult extends CheckResult {
  readonly upgradeFrom: string;
  /** Set for a check that completed. */
  readonly objects?: readonly string[];
}

export async function assessUpgrade(
  context: UpgradeContext,
  checks: readonly UpgradeCheck[],
): Promise<UpgradeResult[]> {
  const results: UpgradeResult[] = [];
  for (const check of checks) results.push(await runCheck(check, context));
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
  return results.flatMap((result) => {
    const { name, needed, works, objects, problem, remedy } = result;
    const details = works ? [] : [...(objects ?? [problem]), remedy];
    return [`${selectLabel(result).padEnd(8)} ${name}: ${needed}`, ...details.map((line) => `           ${line}`)];
  });
}

function selectLabel({ works, objects, required }: UpgradeResult): string {
  if (works) return "ok";
  if (objects === undefined) return "UNKNOWN";
  return required ? "STOPS" : "changes";
}
