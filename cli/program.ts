import { Command, CommanderError } from "commander";
import { createApp, EXIT } from "../agent/cli/app.ts";
import { UsageError } from "../agent/cli/checked.ts";
import { guardOutput, hasLostOutput, terminal } from "../agent/cli/output.ts";
import type { App } from "../agent/feature.ts";
import { VERSION } from "../lib/version.ts";
import { formatFailure, toErrorJson } from "./failure.ts";
import { FEATURES } from "./features.ts";
import { withoutGlobalOptions } from "./global-options.ts";
import { wantsFullHelp } from "./help.ts";
import { findUsageError, wantsJson, withSuggestion } from "./usage.ts";

/** Creates the root command with the global options, but without subcommands. */
export function createProgram(app: App, args: readonly string[]): Command {
  const isJson = wantsJson(args);
  return new Command("dcos-net")
    .description("Container networking across Linux hosts, for Docker, Podman, Nomad and Mesos.")
    .version(VERSION, "-v, --version", "print the version")
    .helpOption("-h, --help", "show help")
    .option("--config <file>", "read settings from this file")
    .on("option:config", (file: string) => {
      app.configFile = file;
    })
    .option("--wide", "print all columns and full names, even if the terminal is too narrow")
    .on("option:wide", () => {
      app.out = { ...app.out, columns: () => undefined };
    })
    .exitOverride()
    .configureOutput({
      writeOut: (text) => app.out.line(text.trimEnd()),
      // In JSON mode, runProgram prints the thrown error as a single document instead.
      writeErr: (text) => (isJson ? undefined : app.out.note(text.trimEnd())),
      outputError: (text, write) => write(withSuggestion(text, args)),
    })
    .showHelpAfterError("(add --help for usage information)");
}

/** Runs one command line (without the program's name) and returns its exit status. */
export async function runProgram(program: Command, args: readonly string[], app: App): Promise<number> {
  try {
    const usageError = findUsageError(program, args);
    if (usageError !== undefined) program.error(usageError);
    await program.parseAsync(rewriteHelpRequest(args), { from: "user" });
    return app.exitCode;
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return EXIT.good;
    const isUsage = error instanceof CommanderError || error instanceof UsageError;
    if (wantsJson(args)) app.out.note(JSON.stringify(toErrorJson(error, args)));
    // Commander has already printed its own errors.
    else if (!(error instanceof CommanderError)) app.out.note(formatFailure(error));
    return isUsage ? EXIT.usage : EXIT.bad;
  }
}

/** Commander's `help` command has no options, and ignores all words after the first. */
function rewriteHelpRequest(args: readonly string[]): readonly string[] {
  if (wantsFullHelp(withoutGlobalOptions(args))) return ["--help"];
  const namesSubcommand = args[0] === "help" && args.length > 2 && args.every((word) => !word.startsWith("-"));
  return namesSubcommand ? [...args.slice(1), "--help"] : args;
}

/** Builds a command tree and runs it with this process's arguments and environment. */
export async function runProcess(build: (app: App, args: readonly string[]) => Command): Promise<void> {
  guardOutput();
  const [args, app] = [process.argv.slice(2), createApp(FEATURES, terminal, process.env)];
  const status = await runProgram(build(app, args), args, app);
  process.exitCode = hasLostOutput() && status === EXIT.good ? EXIT.bad : status;
}
