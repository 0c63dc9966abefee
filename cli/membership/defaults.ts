import { fields, type Line } from "../../agent/cli/output.ts";
import type { Config } from "../../agent/config/config.ts";
import type { SettingValue } from "../../agent/config/kinds.ts";
import type { Key } from "../../agent/config/schema.ts";
import { isSetLocally } from "../../agent/config/scope.ts";
import { withoutPassword } from "../../agent/config/settings-status.ts";
import type { App } from "../../agent/feature.ts";
import { listBoundSockets } from "../../agent/host/socket-table.ts";
import { alreadyMemberError } from "./existing.ts";
import { checkMesosSettings, deriveMesosUrls } from "./mesos.ts";
import type { NewHost } from "./new-host.ts";
import type { Settings } from "./settings-file.ts";

/** A setting that a preset, the cluster or an option provides, with the value that applies. */
export interface ReportedSetting {
  readonly key: Key;
  readonly value: SettingValue;
  /** The option, file or environment variable whose value takes the place of the default. */
  readonly setBy?: string;
}

export interface DefaultsPlan {
  /** The defaults that the operator has not overridden. */
  readonly settings: Settings;
  readonly report: readonly ReportedSetting[];
}

/**
 * Adapts the defaults of a preset or a cluster to this host. `explicit` holds the values of command-line options.
 * Throws a NetError `invalid` if the agent could not start with the result.
 */
export function planDefaults(app: App, address: string, defaults: Settings, explicit: Settings): DefaultsPlan {
  const local = app.settings();
  const keys = Object.keys({ ...defaults, ...explicit }) as Key[];
  if (keys.length === 0) return { settings: {}, report: [] };
  const findOverride = (key: Key): string | undefined => {
    if (key in explicit) return formatOption(key);
    return isSetLocally(local, key) ? local.origins[key] : undefined;
  };
  const open = Object.fromEntries(Object.entries(defaults).filter(([key]) => findOverride(key as Key) === undefined));
  const given = { ...local.config, ...explicit } as Config;
  const host = { address, listeners: listBoundSockets(app.files, "tcp") };
  const settings = deriveMesosUrls(open, given.mesos_master, host, app.out.note);
  const config = { ...given, ...settings } as Config;
  checkMesosSettings(config);
  const report = keys.map((key) => {
    const setBy = findOverride(key);
    return { key, value: withoutPassword(config[key]), ...(setBy !== undefined && { setBy }) };
  });
  return { settings, report };
}

/** Reports the current values of the settings that an earlier run of the command has handled. */
export function reportCurrent({ config }: NewHost, settings: Settings): ReportedSetting[] {
  return (Object.keys(settings) as Key[]).map((key) => ({ key, value: withoutPassword(config[key]) }));
}

/** Throws a NetError if an option of a repeated command differs from the existing setting. */
export function checkSameSettings({ config, configFile }: NewHost, explicit: Settings, tried: string): void {
  const key = (Object.keys(explicit) as Key[]).find((each) => explicit[each] !== config[each]);
  if (key === undefined) return;
  const difference = `its ${key} is ${JSON.stringify(withoutPassword(config[key]))}`;
  throw alreadyMemberError(tried, difference, `change ${key} in ${configFile} with \`dcos-net config set\``);
}

/** A brief report lists only the values that differ from the preset. */
export function formatReport({ configFile }: NewHost, report: readonly ReportedSetting[], isBrief = false): Line[] {
  if (report.length === 0) return [];
  const listed = report.filter(({ setBy }) => !isBrief || setBy !== undefined);
  const rows = listed.map(({ key, value, setBy }) => {
    const origin = setBy === undefined ? "" : `  (${setBy.startsWith("--") ? "from" : "kept from"} ${setBy})`;
    return [key, `${value === "" ? "(empty)" : value}${origin}`];
  });
  const heading = isBrief
    ? `The settings are in ${configFile}; see \`dcos-net config show\`.`
    : `Settings in ${configFile}:`;
  return [heading, ...fields(Object.fromEntries(rows))];
}

function formatOption(key: Key): string {
  return `--${key.replaceAll("_", "-")}`;
}
