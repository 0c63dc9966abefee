import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import type { Command } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { NetError } from "../../lib/error.ts";
import { splitWords } from "../../lib/text/words.ts";
import { MODES } from "../agent/standalone/compatibility.ts";
import { addOptions, type GivenFlags, readFlags } from "../agent/standalone/flags.ts";
import { type MarathonLbOptions, readOptions } from "../agent/standalone/options.ts";
import { hasDifferences } from "../check/report.ts";
import { formatReport } from "./check/format.ts";

/** The marathon-lb options that also apply to the agent. The agent has settings instead of the other options. */
const AGENT_FLAGS: ReadonlySet<string> = new Set([
  ...["--marathon", "--group", "--auth-credentials", "--marathon-auth-credential-file"],
  ...["--dcos-auth-credentials", "--marathon-ca-cert"],
]);
const OWN_FLAGS: ReadonlySet<string> = new Set(["--standalone", "--json", "--output"]);
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

interface CheckOptions {
  readonly standalone?: boolean;
  readonly json?: boolean;
}

export function addL7Check(l7: Command, app: App): void {
  const command = l7
    .command("check")
    .description(
      "list the differences from marathon-lb and Edge-LB without changing anything; exits 1 if there are any",
    )
    .argument("[paths...]", "JSON or YAML files or directories with applications and pools, or - for standard input")
    .option("--standalone", "check for `l7 marathon-lb` and its options instead of the agent's settings")
    .option("--json", "print JSON");
  addOptions(command).action((words: string[], options: CheckOptions) => check(app, command, words, options));
  // The check reads Marathon only on request, so the default URL does not apply.
  for (const option of command.options) {
    if (option.long === "--marathon") option.description = "Marathon URLs to read the applications from";
    if (option.long === "--dry") option.hideHelp();
  }
}

async function check(app: App, command: Command, words: readonly string[], given: CheckOptions): Promise<void> {
  const isStandalone = given.standalone === true;
  const mode = isStandalone ? MODES.find(({ name }) => name === words[0])?.name : undefined;
  const paths = words.slice(mode === undefined ? 0 : 1);
  const flags = new Map([...readFlags(command)].filter(([name]) => !OWN_FLAGS.has(name)));
  const options = parseOptions(command, () => readOptions(mode, flags, app.env));
  checkUsage(command, flags, isStandalone);
  const settings = app.settings();
  const configured = paths.length === 0 ? splitWords(settings.config.l7_marathon) : [];
  const marathon = flags.has("--marathon") ? options.marathon : configured;
  if (paths.length + marathon.length === 0) command.error("error: specify files, directories or --marathon URL");

  const [{ readInputs }, { runCheck }] = await Promise.all([import("./check/inputs.ts"), import("./check/run.ts")]);
  const inputs = await readInputs(paths);
  if (marathon.length + inputs.definitions.length + inputs.errors.length === 0) {
    throw new NetError("not-found", {
      tried: `check ${paths.join(" ")}`,
      reason: "no application, pod or pool was found",
    });
  }
  const report = await withTemporaryDirectory((directory) =>
    runCheck({ settings, files: app.files, directory, isStandalone, options, marathon, inputs }),
  );
  show(app.out, given.json === true, report, formatReport);
  if (hasDifferences(report)) app.exitCode = EXIT.bad;
}

function parseOptions(command: Command, parse: () => MarathonLbOptions): MarathonLbOptions {
  try {
    return parse();
  } catch (error) {
    if (error instanceof NetError) command.error(`error: ${error.message}`);
    throw error;
  }
}

function checkUsage(command: Command, flags: GivenFlags, isStandalone: boolean): void {
  const unsupported = isStandalone ? undefined : [...flags.keys()].find((name) => !AGENT_FLAGS.has(name));
  if (unsupported !== undefined) command.error(`error: option '${unsupported}' requires --standalone`);
  // These options take several values, so they also consume the paths that follow them.
  const hasPath =
    flags
      .get("--group")
      ?.slice(1)
      .some((word) => /\/|^-$|\.(?:json|ya?ml)$/i.test(word) || existsSync(word)) ||
    flags
      .get("--marathon")
      ?.slice(1)
      .some((word) => !word.includes("://"));
  if (hasPath)
    command.error(
      "error: specify files and directories before --group and --marathon, and separate groups with commas",
    );
}

/** The directory holds copies of private keys, so it is also removed if the user interrupts the command. */
export async function withTemporaryDirectory<T>(use: (directory: string) => Promise<T>): Promise<T> {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-l7-check-"));
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  const onSignal = (signal: (typeof SIGNALS)[number]): void => {
    remove();
    process.exit(128 + constants.signals[signal]);
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  try {
    return await use(directory);
  } finally {
    for (const signal of SIGNALS) process.off(signal, onSignal);
    remove();
  }
}
