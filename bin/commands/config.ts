import type { Command } from "commander";
import { isKey, KEYS, type Key, SCHEMA, suggestKey, variableOf } from "../../host/config.ts";
import { show, table } from "../../host/output.ts";
import { redactPasswords } from "../../lib/zookeeper-url.ts";
import { type App, EXIT } from "../app.ts";
import { UsageError } from "../checked.ts";

export function addConfig(program: Command, app: App): void {
  const config = program.command("config").description("show and explain settings");
  config
    .command("show")
    .description("list all settings with their values and sources")
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => {
      // Tolerate invalid settings, because users run this command to diagnose them.
      const { config: values, origins, problems, warnings } = app.inspectSettings();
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
          rows.map(({ key, value, unit, origin }) => [key, formatValue(value, unit), origin]),
        ),
      );
      if (problems.length > 0) app.exitCode = EXIT.bad;
    });
  config
    .command("explain")
    .description("show a setting's description, type, unit and default")
    .argument("<key>", "a key that `config show` lists")
    .option("--json", "print JSON")
    .action((key: string, { json = false }: { json?: boolean }) => {
      if (!isKey(key)) {
        throw new UsageError("not-found", {
          tried: `explain ${JSON.stringify(key)}`,
          said: `unknown setting${suggestKey(key)}`,
          remedy: "run `dcos-net config show` to list the settings",
        });
      }
      show(app.out, json, describeSetting(key), ({ doc, type, unit, fallback, variable }) => [
        `${key}: ${doc}`,
        `  type         ${type}${formatUnit(unit) === "" ? "" : `, in ${unit}`}`,
        `  default      ${formatValue(fallback, unit)}`,
        `  environment  ${variable}`,
      ]);
    });
}

/** Redacts the password in a URL such as `zk://user:…@host`, because output may be pasted into a bug report. */
export function withoutPassword(value: string | number): string | number {
  return typeof value === "string" ? redactPasswords(value) : value;
}

function describeSetting(key: Key) {
  const { doc, type, unit, fallback } = SCHEMA[key];
  return { key, doc, type, unit, fallback, variable: variableOf(key) };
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
