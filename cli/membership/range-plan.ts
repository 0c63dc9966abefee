import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { type OverlayNetwork, parseOverlayNetworkText } from "../../cluster/allocation/network.ts";
import { isPrivateRange, listUsedRanges, type UsedRange } from "../../cluster/networks/free-range.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import { loadOverlayNetwork } from "../../cluster/prepare.ts";
import { listConfiguredUpstreams } from "../../dns/host-upstreams.ts";
import { parseDnsSettings } from "../../dns/settings.ts";
import { formatPrefix, hostPrefix, type Prefix } from "../../lib/address.ts";
import { createLog, formatList } from "../../lib/log.ts";
import type { NewHost } from "./new-host.ts";
import { chooseRanges, describeRanges, formatPool, type RangePurpose, renderOverlayNetwork } from "./ranges.ts";
import { type PlannedFile, planFile, type Settings } from "./settings-file.ts";
import type { SetupPlan } from "./start.ts";

/** The settings that define address ranges. */
const RANGE_SETTINGS = {
  overlay_network_file: {
    purposes: ["overlay", "endpoints"],
    read: (config: Config): Prefix[] => listRanges(loadNetwork(config, () => {})),
  },
  l4lb_pool: { purposes: ["pool"], read: (config: Config): Prefix[] => vipRanges(parseVipSettings(config)) },
} as const satisfies Record<string, { purposes: readonly RangePurpose[]; read: unknown }>;
type RangeKey = keyof typeof RANGE_SETTINGS;

/** The settings and files that give a new cluster its address ranges. */
export interface RangePlan {
  readonly settings: Settings;
  /** The operator's settings that take the place of private ranges. */
  readonly kept: Settings;
  readonly files: readonly PlannedFile[];
  readonly reasons: readonly string[];
}

/** Selects private ranges for a new cluster, wherever the operator has configured none. */
export function planRanges(app: App, { config, dir }: NewHost, avoid: readonly Prefix[]): RangePlan {
  const kept = listConfiguredKeys(app);
  const used = [
    ...avoid.map((prefix) => ({ prefix, by: "another host (--avoid)" })),
    ...listUsedRanges(app.kernel),
    ...listResolvers(config),
    ...kept.flatMap((key) => RANGE_SETTINGS[key].read(config).map((prefix) => ({ prefix, by: key }))),
  ];
  const configured = kept.flatMap((key): readonly RangePurpose[] => RANGE_SETTINGS[key].purposes);
  const ranges = chooseRanges(used, configured);
  const content = renderOverlayNetwork(ranges);
  const path = `${dir}/overlay.json`;
  const conflict = "the file already defines different overlays";
  return {
    settings: {
      ...(ranges.pool && { l4lb_pool: formatPool(ranges.pool) }),
      ...(content !== undefined && { overlay_network_file: path }),
    },
    kept: Object.fromEntries(kept.map((key) => [key, config[key]])),
    files: content === undefined ? [] : [planFile(app.files, { path, content, mode: 0o644 }, conflict)],
    reasons: describeRanges(ranges),
  };
}

/** Returns the warnings about the ranges that the cluster will use once the plan is applied. */
export function listRangeWarnings(current: Config, plan: SetupPlan | undefined): string[] {
  const config = { ...current, ...plan?.settings.added } as Config;
  const planned = plan?.others.find(({ path }) => path === config.overlay_network_file);
  const warnings: string[] = [];
  const network = planned
    ? parseOverlayNetworkText(planned.content, planned.path)
    : loadNetwork(config, (problem) => warnings.push(problem));
  const ranges = [...listRanges(network), ...RANGE_SETTINGS.l4lb_pool.read(config)];
  const listed = formatList(ranges.filter((range) => !isPrivateRange(range)).map(formatPrefix));
  if (listed !== "") warnings.push(`the cluster uses public address ranges, which can hide Internet hosts: ${listed}`);
  return warnings;
}

function loadNetwork(config: Config, warn: (problem: string) => void): OverlayNetwork {
  return loadOverlayNetwork(
    config,
    createLog("warn", (_level, _event, fields) => warn(String(fields?.["problem"]))),
  );
}

/** A value in the environment would override the selected range, so the settings file alone does not decide. */
function listConfiguredKeys(app: App): RangeKey[] {
  const { config, origins } = app.settings();
  const keys = Object.keys(RANGE_SETTINGS) as RangeKey[];
  return keys.filter((key) => origins[key] !== "default" && (key === "l4lb_pool" || config[key] !== ""));
}

function listRanges({ overlays, vtepSubnet }: OverlayNetwork): Prefix[] {
  return [...overlays.flatMap(({ v4, v6 }) => [v4, v6].flatMap((range) => range?.subnet ?? [])), vtepSubnet];
}

/** A name server is often the only sign of a site network behind the default route. */
function listResolvers(config: Config): UsedRange[] {
  return listConfiguredUpstreams(parseDnsSettings(config)).map(({ ip }) => ({ prefix: hostPrefix(ip), by: "DNS" }));
}
