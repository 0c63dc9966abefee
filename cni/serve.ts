import { messageOf, stackOf } from "../lib/error.ts";
import type { executeCall } from "./answer.ts";
import { DEFAULT_LOG_FILE, logCall } from "./call-log.ts";
import { type Environment, readEnvironment } from "./environment.ts";
import { type CniError, formatError, OWN_ERROR, toCniError } from "./error.ts";
import { REFERENCE_PLUGINS, REFERENCE_RELEASE } from "./names.ts";
import type { CallRecord, Host, Plugin } from "./protocol.ts";
import { CNI_VERSIONS, formatVersionResponse, NEWEST_VERSION } from "./version.ts";

/** A lazily loaded plugin. VERSION needs neither the plugin's code nor the configuration parser. */
export interface Program {
  /** The executable name that selects this plugin. */
  readonly name: string;
  /** Marks relayed calls in the log. */
  readonly via?: "server";
  load(): { readonly plugin: Plugin; readonly answer: typeof executeCall };
}

/**
 * Serves one call of `program` and returns the exit code: 0 on success, or 1 after printing an error document to
 * standard output. Never throws.
 */
export function serve(program: Program, host: Host): number {
  const record: CallRecord = { startedAt: host.clock.monotonic(), notes: [] };
  let failure: CniError | undefined;
  try {
    const environment = readEnvironment(host.env);
    if (environment === undefined) return printAbout(program, host);
    record.environment = environment;
    const output =
      environment.verb === "VERSION" ? formatVersionResponse() : runPlugin(program, environment, host, record);
    if (output !== "") host.writeStdout(output);
  } catch (error) {
    failure = toCniError(error, record.environment?.verb ?? "");
    reportFailure(host, record, failure, error);
  }
  writeLogLine(program, host, record, failure);
  return failure === undefined ? 0 : 1;
}

function runPlugin(program: Program, environment: Environment, host: Host, record: CallRecord): string {
  const { plugin, answer } = program.load();
  return answer(plugin, environment, host, record);
}

/**
 * A missing CNI_COMMAND means that the plugin was run manually. Like the Go CNI library, this function prints a
 * description of the plugin and succeeds. Nomad takes the first word that is a version number for the plugin's release,
 * and restores networks after a reboot only if that of `bridge` is at least 1.3.0.
 */
function printAbout({ name, load }: Program, host: Host): number {
  const { about } = load().plugin;
  const isReference = REFERENCE_PLUGINS.some((known) => known === name);
  const title = isReference ? `CNI ${name} plugin ${REFERENCE_RELEASE} compatible: ${about}` : about;
  printStderr(host, `${title}\nCNI protocol versions supported: ${CNI_VERSIONS.join(", ")}`);
  return 0;
}

/** Prints the error document, plus a stack trace for internal errors. Tolerates a closed stdout. */
function reportFailure(host: Host, record: CallRecord, failure: CniError, error: unknown): void {
  try {
    host.writeStdout(formatError(failure, record.version ?? NEWEST_VERSION));
  } catch (writeError) {
    record.notes.push(`the error could not be printed: ${messageOf(writeError)}`);
  }
  const isBug = failure !== error && failure.code === OWN_ERROR.internal;
  if (isBug && error instanceof Error) printStderr(host, stackOf(error));
}

/** Logging errors never fail the call. */
function writeLogLine({ name, via }: Program, host: Host, record: CallRecord, failure: CniError | undefined): void {
  const line = {
    plugin: name,
    via,
    verb: host.env["CNI_COMMAND"],
    container: host.env["CNI_CONTAINERID"],
    network: record.network,
    ifname: host.env["CNI_IFNAME"],
    durationUs: Math.round((host.clock.monotonic() - record.startedAt) * 1000),
    notes: record.notes,
  };
  try {
    logCall(host.files, host.clock, record.logFile ?? DEFAULT_LOG_FILE, line, failure);
  } catch (error) {
    printStderr(host, messageOf(error));
  }
}

/** Runtimes treat stderr as free text. Write errors are ignored because they cannot be reported anywhere. */
function printStderr(host: Host, text: string): void {
  try {
    host.writeStderr(`${text}\n`);
  } catch {
    return;
  }
}
