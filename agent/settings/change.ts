import {
  type ChangeSource,
  nodeName,
  queryLiveNodes,
  requireLeader,
  requireNoUnattendedHosts,
  requireSynced,
} from "../../cluster/change-support.ts";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { settingKind } from "../../cluster/definition/kinds/setting.ts";
import { NetError } from "../../lib/error.ts";
import { formatList, truncateList } from "../../lib/log.ts";
import { describeType, readConfigFromEnv } from "../config/config.ts";
import type { SettingValue } from "../config/kinds.ts";
import type { Key, Schema } from "../config/schema.ts";
import { requireClusterKey } from "../config/scope.ts";
import type { FeatureContext } from "../feature.ts";
import type { SettingChange, SettingRequest } from "../http/settings.ts";
import { loadSettingCheck, type SettingCheck } from "./checks.ts";
import { CHECK_SETTING } from "./host-check.ts";

const MAX_PROBLEMS_SHOWN = 5;

export type ChangeContext = Pick<FeatureContext, "settings" | "log" | "isStatic" | "features"> & {
  readonly source: ChangeSource;
};

/** Validates a cluster-wide value on all reachable nodes and then stores it. A rejected value changes nothing. */
export async function changeSetting(context: ChangeContext, request: SettingRequest): Promise<SettingChange> {
  const { source, log } = context;
  const { definition } = source;
  const { action, dryRun, force } = request;
  const tried = `${action} ${request.key} for the cluster`;
  const { schema } = context.settings.local;
  const key = requireClusterKey(schema, request.key, tried);
  const { fallback, scope } = schema[key];
  const readStored = () => definition.get(settingKind, key)?.value ?? fallback;
  const value = request.action === "set" ? parseValue(schema, key, request.value, tried) : fallback;
  const check = await loadSettingCheck(context.features, key);
  const next = { ...readConfigFromEnv(schema, {}), [key]: value };
  requireChangeable(context, check, tried);
  const change = definition.changes.open({ tried, force });
  await change.admit();
  check.validate?.(source, next, tried);
  const checks = [...(await queryLiveNodes(source, CHECK_SETTING, { key, value }))];
  const problems = [
    ...(check.listSideEffects?.(source, next) ?? []),
    ...checks.flatMap(([id, { problem }]) => (problem === undefined ? [] : `on ${nodeName(source, id)}, ${problem}`)),
  ];
  if (problems.length > 0 && !force) {
    const reason = truncateList(problems, MAX_PROBLEMS_SHOWN).join("; ");
    throw new NetError("conflict", { tried, reason, remedy: "choose another value, or pass --force" });
  }
  if (!force) requireAllChecked(source, new Set(checks.map(([id]) => id)), tried);
  if (!force && check.breaksTunnel && readStored() !== value)
    await requireNoUnattendedHosts(source, tried, "start these agents, or pass --force");
  let before = readStored();
  let receipt: Receipt | undefined;
  if (!dryRun) {
    await change.store("setting", () => {
      before = readStored();
      // Without a record, each node would fall back to its own file, and the nodes could disagree.
      if (action === "set" || scope === "cluster") definition.put(settingKind, key, { value });
      else definition.delete(settingKind, key);
      return [key];
    });
    log.info("cluster-wide setting changed", { key, value, by: `config ${action}` });
    receipt = await change.confirm();
  }
  const reached = new Set(receipt?.storedOn ?? checks.map(([id]) => id));
  const names = (ids: readonly string[]) => ids.map((id) => nodeName(source, id)).sort();
  const nodesWith = (wanted: string) => names(checks.flatMap(([id, { effect }]) => (effect === wanted ? id : [])));
  const pendingOn = names([...source.facts.view.snapshot().nodes.keys()].filter((id) => !reached.has(id)));
  return {
    key,
    before,
    value,
    dryRun,
    overriddenOn: nodesWith("overridden"),
    restartOn: nodesWith("restart"),
    pendingOn,
    ...(receipt && { receipt }),
  };
}

function parseValue(schema: Schema, key: Key, given: SettingValue, tried: string): SettingValue {
  const value = schema[key].accept(given);
  if (value !== undefined) return value;
  const reason = `the value must be ${describeType(schema[key])}, not ${JSON.stringify(given).slice(0, 80)}`;
  throw new NetError("invalid", { tried, reason, remedy: `see \`dcos-net config explain ${key}\`` });
}

function requireChangeable({ source, isStatic }: ChangeContext, { needsLeader }: SettingCheck, tried: string): void {
  if (isStatic) {
    const remedy = "pass --local on each node, or edit the nodes file";
    throw new NetError("unsupported", { tried, reason: "the nodes of a static cluster share no settings", remedy });
  }
  requireSynced(source, tried);
  if (needsLeader) requireLeader(source, tried);
}

/** A live node that failed to check the value would still receive it. */
function requireAllChecked(source: ChangeSource, checked: ReadonlySet<string>, tried: string): void {
  const { nodes } = source.facts.view.snapshot();
  const names = [...source.members()].flatMap(({ id, status }) => {
    const body = nodes.get(id)?.fact.body;
    return status === "alive" && body !== undefined && !checked.has(id) ? body.name : [];
  });
  if (names.length === 0) return;
  const reason = `these live nodes did not check the value: ${formatList(names.sort(), MAX_PROBLEMS_SHOWN)}`;
  const remedy = "run `dcos-net status` on these nodes and try again, or pass --force";
  throw new NetError("unavailable", { tried, reason, remedy });
}
