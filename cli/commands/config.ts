import { basename } from "node:path";
import { type Command, Option } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { show, table } from "../../agent/cli/output.ts";
import { environmentVariable } from "../../agent/config/config.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import { isKey, type Key, suggestKey } from "../../agent/config/schema.ts";
import type { Scope } from "../../agent/config/scope.ts";
import { withoutPassword } from "../../agent/config/settings-status.ts";
import type { App } from "../../agent/feature.ts";
import { KEYS, SCHEMA } from "../features.ts";
import { addConfigCheck } from "./config-check.ts";
import { addConfigSet } from "./config-set.ts";

const SCOPES: Readonly<Record<Scope, string>> = {
  node: "this node",
  cluster: "the whole cluster (dcos-net config set)",
  "cluster-default": "all nodes (dcos-net config set), unless a node has its own value (--local)",
};

export function addConfig(program: Command, app: App): void {
  const config = program.command("config").description("show, validate and change settings");
  config
    .command("show")
    .description("list the settings with their values and sources")
    .addOption(new Option("--all").hideHelp())
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => {
      // Tolerate invalid settings, because users run this command to diagnose them.
      const { config: values, origins, problems, warnings } = readEffectiveSettings(app.files, app.inspectSettings());
      for (const problem of [...problems, ...warnings]) app.out.note(`! ${problem}`);
      const settings = KEYS.map((key) => ({
        key,
        value: withoutPassword(values[key]),
        unit: SCHEMA[key].unit,
        origin: origins[key],
      }));
      show(app.out, json, settings, (rows) =>
        table(
          ["KEY", "VALUE", "FROM"],
          rows.map(({ key, value, unit, origin }) => [
            key,
            formatValue(value, unit),
            { text: origin, short: basename(origin) },
          ]),
        ),
      );
      if (problems.length > 0) app.exitCode = EXIT.bad;
    });
  config
    .command("get")
    .description("print the value of a setting on this node")
    .argument("<key>", "a key that `config show` lists")
    .option("--json", "print JSON, including the value's source")
    .action((text: string, { json = false }: { json?: boolean }) => {
      const key = requireKey(text, "get");
      const { config: values, origins } = readEffectiveSettings(app.files, app.settings());
      const setting = {
        key,
        value: withoutPassword(values[key]),
        origin: origins[key],
        scope: SCHEMA[key].scope ?? ("node" as const),
      };
      show(app.out, json, setting, ({ value }) => [String(value)]);
    });
  addConfigSet(config, app);
  addConfigCheck(config, app);
  config
    .command("explain")
    .description("show a setting's description, type, unit and default")
    .argument("<key>", "a key that `config show` lists")
    .option("--json", "print JSON")
    .action((key: string, { json = false }: { json?: boolean }) => {
      show(
        app.out,
        json,
        describeSetting(requireKey(key, "explain")),
        ({ doc, type, unit, fallback, variable, scope, reload }) => [
          `${key}: ${doc}`,
          `  type         ${type}${formatUnit(unit) === "" ? "" : `, in ${unit}`}`,
          `  default      ${formatValue(fallback, unit)}`,
          `  environment  ${variable}`,
          `  scope        ${SCOPES[scope]}`,
          `  changes      ${reload === "live" ? "apply without a restart" : "need a restart"}`,
        ],
      );
    });
}

function requireKey(key: string, verb: string): Key {
  if (isKey(SCHEMA, key)) return key;
  throw new UsageError("not-found", {
    tried: `${verb} ${JSON.stringify(key)}`,
    reason: `unknown setting${suggestKey(SCHEMA, key)}`,
    remedy: "run `dcos-net config show` to list the settings",
  });
}

function describeSetting(key: Key) {
  const { doc, type, unit, fallback } = SCHEMA[key];
  return {
    key,
    doc,
    type,
    unit,
    fallback,
    variable: environmentVariable(key),
    scope: SCHEMA[key].scope ?? ("node" as const),
    reload: SCHEMA[key].reload ?? ("restart" as const),
  };
}

/** Returns the unit suffix, or an empty string for ports and counts. */
function formatUnit(unit: string | undefined): string {
  return unit === undefined || unit === "port" || unit === "number" ? "" : ` ${unit}`;
}

/** Formats the raw value followed by a readable equivalent: `300000 ms (5 min)`. */
function formatValue(value: string | number, unit: string | undefined): string {
  if (value === "") return "(empty)";
  const readable = typeof value === "number" ? toLargerUnit(value, unit) : undefined;
  return `${value}${formatUnit(unit)}${readable === undefined ? "" : ` (${readable})`}`;
}

const LARGER_UNITS: Readonly<Record<string, readonly (readonly [size: number, name: string])[]>> = {
  ms: [
    [3_600_000, "h"],
    [60_000, "min"],
    [1000, "s"],
  ],
  bytes: [
    [2 ** 30, "GiB"],
    [2 ** 20, "MiB"],
  ],
};

/** Converts a value to the largest unit that divides it evenly. Returns undefined if there is no such unit. */
function toLargerUnit(value: number, unit = ""): string | undefined {
  const larger = LARGER_UNITS[unit]?.find(([size]) => value >= size && value % size === 0);
  return larger && `${value / larger[0]} ${larger[1]}`;
}
