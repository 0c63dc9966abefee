import {
  type ChangeSource,
  nodeName,
  queryLiveNodes,
  requireLeader,
  requireSynced,
} from "../../cluster/change-support.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../../cluster/definition/kinds/encryption.ts";
import { settingKind } from "../../cluster/definition/kinds/setting.ts";
import { requireSupport, supportsDefinition } from "../../cluster/definition/support.ts";
import { MIN_MTU, MIN_MTU_IPV6 } from "../../cluster/networks/mtu.ts";
import { checkReservedOverlap } from "../../cluster/networks/subnet.ts";
import { overlaps } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { truncateList } from "../../lib/log.ts";
import { listNetworkRanges } from "../../overlay/agent/networks/plan.ts";
import { networkInEffect } from "../../overlay/agent/networks/report.ts";
import { describeType, type Key, readConfigFromEnv, SCHEMA } from "../config/config.ts";
import { requireClusterKey, type SettingValue, settingScope } from "../config/scope.ts";
import type { FeatureContext } from "../feature.ts";
import type { SettingChange, SettingRequest } from "../http/settings.ts";
import { CHECK_SETTING, listPoolRanges } from "./host-check.ts";
import { validateUpstreams } from "./upstream-check.ts";

const MAX_PROBLEMS_SHOWN = 5;

export type ChangeContext = Pick<FeatureContext, "settings" | "log" | "isStatic"> & { readonly source: ChangeSource };

/** Validates a cluster-wide value on all reachable nodes and then stores it. A rejected value changes nothing. */
export async function changeSetting(context: ChangeContext, request: SettingRequest): Promise<SettingChange> {
  const { source, log } = context;
  const { definition } = source;
  const { action, dryRun, force } = request;
  const tried = `${action} ${request.key} for the cluster`;
  const key = requireClusterKey(request.key, tried);
  const value = request.action === "set" ? parseValue(key, request.value, tried) : SCHEMA[key].fallback;
  requireChangeable(context, key, tried);
  validateValue(source, key, value, tried);
  const checks = [...(await queryLiveNodes(source, CHECK_SETTING, { key, value }))];
  const problems = [
    ...findSideEffects(source, key, value),
    ...checks.flatMap(([id, { problem }]) => (problem === undefined ? [] : `on ${nodeName(source, id)}, ${problem}`)),
  ];
  if (problems.length > 0 && !force) {
    const reason = truncateList(problems, MAX_PROBLEMS_SHOWN).join("; ");
    throw new NetError("conflict", { tried, said: reason, remedy: "choose another value, or pass --force" });
  }
  if (!force) requireAllChecked(source, new Set(checks.map(([id]) => id)), tried);
  const before = definition.get(settingKind, key)?.value ?? SCHEMA[key].fallback;
  let reached = new Set(checks.map(([id]) => id));
  if (!dryRun) {
    // Without a record, each node would fall back to its own file, and the nodes could disagree.
    if (action === "set" || settingScope(key) === "cluster") definition.put(settingKind, key, { value });
    else definition.delete(settingKind, key);
    log.info("cluster-wide setting changed", { key, value, by: `config ${action}` });
    reached = new Set((await definition.replicate()).stored);
    requireStillSet(source, key, value, tried);
  }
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
  };
}

function parseValue(key: Key, given: SettingValue, tried: string): SettingValue {
  const value = SCHEMA[key].accept(given);
  if (value !== undefined) return value;
  const reason = `the value must be ${describeType(SCHEMA[key])}, not ${JSON.stringify(given).slice(0, 80)}`;
  throw new NetError("invalid", { tried, said: reason, remedy: `see \`dcos-net config explain ${key}\`` });
}

function requireChangeable({ source, isStatic }: ChangeContext, key: Key, tried: string): void {
  if (isStatic) {
    const remedy = "edit the configuration file or the nodes file on each node";
    throw new NetError("unsupported", { tried, said: "the nodes of a static cluster share no settings", remedy });
  }
  requireSynced(source, tried);
  // The leader publishes the tunnel settings in the assignments, which older nodes also follow.
  if (key === "vxlan_port" || key === "vxlan_vni") requireLeader(source, tried);
  else requireSupport(source.facts.view.snapshot(), tried);
}

/** Throws if the value is unusable on any host. */
function validateValue(source: ChangeSource, key: Key, value: SettingValue, tried: string): void {
  const next = { ...readConfigFromEnv({}), [key]: value };
  validateUpstreams(next);
  if (next.overlay_mtu !== 0 && next.overlay_mtu < MIN_MTU) {
    throw new NetError("invalid", {
      tried,
      said: `the MTU must be at least ${MIN_MTU}, or 0 to derive it from the link`,
    });
  }
  const encryption = source.definition.get(encryptionKind, ENCRYPTION_KEY);
  if (key === "vxlan_port" && encryption?.port === value && encryption.mode !== "off")
    throw new NetError("conflict", { tried, said: "WireGuard uses this port", remedy: "choose another port" });
  const network = networkInEffect(source);
  const usedRanges = network === undefined ? [] : listNetworkRanges(network);
  for (const range of listPoolRanges(key, next)) {
    const conflict = usedRanges.find(({ prefix }) => overlaps(prefix, range));
    const reason = checkReservedOverlap(range) ?? (conflict && `the pool overlaps ${conflict.by}`);
    if (reason !== undefined) throw new NetError("conflict", { tried, said: reason, remedy: "choose another range" });
  }
}

function findSideEffects(source: ChangeSource, key: Key, value: SettingValue): string[] {
  if (key === "overlay_mtu" && value !== 0 && Number(value) < MIN_MTU_IPV6) {
    const overlays = networkInEffect(source)?.overlays ?? [];
    return overlays.flatMap(({ name, v6 }) =>
      v6 ? `an MTU below ${MIN_MTU_IPV6} disables IPv6 on network ${name}` : [],
    );
  }
  return key === "l4lb_pool" && value === ""
    ? ["an empty pool removes the IPv4 addresses of all named virtual IPs"]
    : [];
}

/** A live node that failed to check the value would still receive it. */
function requireAllChecked(source: ChangeSource, checked: ReadonlySet<string>, tried: string): void {
  const { nodes } = source.facts.view.snapshot();
  const names = [...source.members()].flatMap(({ id, status }) => {
    const body = nodes.get(id)?.fact.body;
    return status === "alive" && body !== undefined && supportsDefinition(body) && !checked.has(id) ? body.name : [];
  });
  if (names.length === 0) return;
  const said = `these live nodes did not check the value: ${truncateList(names.sort(), MAX_PROBLEMS_SHOWN).join(", ")}`;
  const remedy = "run `dcos-net status` on these nodes and try again, or pass --force";
  throw new NetError("unavailable", { tried, said, remedy });
}

/** Replication also fetches records, so a concurrent write on another node may have replaced the value. */
function requireStillSet({ definition }: ChangeSource, key: Key, value: SettingValue, tried: string): void {
  const stored = definition.get(settingKind, key)?.value ?? SCHEMA[key].fallback;
  if (stored === value) return;
  const reason = `a concurrent change set the value to ${JSON.stringify(stored)}`;
  throw new NetError("conflict", { tried, said: reason, remedy: "run the command again to replace that value" });
}
