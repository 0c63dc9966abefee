import { messageOf, NetError } from "../lib/error.ts";
import { asInteger, asText, type ConfigObject, optional, required } from "../lib/formats/go-json.ts";
import type { Files } from "../lib/storage/files.ts";
import { parseObject } from "./config.ts";
import { CNI_ERROR, CniError, OWN_ERROR } from "./error.ts";
import type { Call, Host } from "./protocol.ts";
import type { Result } from "./result.ts";
import { readResult } from "./result-reader.ts";
import type { Verb } from "./version.ts";

export interface DelegateOptions {
  /** The plugin's stdin. Defaults to the caller's unmodified configuration. */
  readonly stdin?: string;
  /** Defaults to {@link TIME_LIMIT_MS}. */
  readonly timeLimitMs?: number;
  /** Treats an ADD result without addresses as a failure. */
  readonly requiresAddress?: boolean;
}

/** Leaves time to roll back a failed ADD and report the error. The kubelet waits two minutes; Mesos waits forever. */
const TIME_LIMIT_MS = 55_000;

/** Maximum bytes per output stream. A typical result takes a few hundred bytes. */
const OUTPUT_LIMIT = 1 << 20;

/** Maximum characters of a plugin's stderr to quote in an error. */
const QUOTE_LIMIT = 1000;

const utf8 = new TextDecoder();

/**
 * Runs ADD on a delegated plugin (CNI specification, section 4) and returns its result. On failure, runs DEL to clean
 * up, as the specification requires, and rethrows the error with the plugin's code.
 */
export function delegateAdd(call: Call, host: Host, type: string, options: DelegateOptions = {}): Result {
  const program = findPlugin(host.files, type, call.path);
  try {
    const output = run(program, "ADD", call, host, options);
    const document: ConfigObject = {
      at: `the result of ${type}`,
      fields: parseObject(output, `the result of ${type}`),
    };
    const result = readResult(document, call.version);
    if (options.requiresAddress === true && result.ips.length === 0) {
      throw new CniError(CNI_ERROR.invalidConfig, "IPAM plugin returned missing IP config");
    }
    return result;
  } catch (error) {
    try {
      run(program, "DEL", call, host, options);
    } catch (cause) {
      call.note(`DEL of ${type} failed while rolling back its ADD: ${messageOf(cause)}`);
    }
    throw error;
  }
}

/** Runs a verb that produces no result. */
export function delegate(
  verb: Exclude<Verb, "ADD" | "VERSION">,
  call: Call,
  host: Host,
  type: string,
  options: DelegateOptions = {},
): void {
  run(findPlugin(host.files, type, call.path), verb, call, host, options);
}

/**
 * Searches CNI_PATH in order for a file or symlink named `type`. Like the reference implementation, ignores the execute
 * permission, so a non-executable match fails later instead of being skipped.
 */
export function findPlugin(files: Files, type: string, path: readonly string[]): string {
  if (type === "") throw new CniError(CNI_ERROR.invalidConfig, "no plugin name provided");
  if (/[/\0]/.test(type)) throw new CniError(CNI_ERROR.invalidConfig, `invalid plugin name: ${JSON.stringify(type)}`);
  for (const directory of path) {
    const candidate = `${directory}/${type}`;
    const kind = files.stat(candidate)?.type;
    if (kind === "file" || kind === "symlink") return candidate;
  }
  const message = `failed to find plugin ${JSON.stringify(type)} in path [${path.join(" ")}]`;
  throw new CniError(OWN_ERROR.notFound, message, "install the plugin in a directory listed in CNI_PATH");
}

/**
 * Runs a plugin and returns its stdout. The plugin must not inherit our output streams: Mesos waits until every process
 * has closed them, and a plugin may leave children running. A separate process group lets us kill those children if the
 * plugin exceeds the time or output limit.
 */
function run(program: string, verb: Verb, call: Call, host: Host, options: DelegateOptions): string {
  const { stdin = call.stdin, timeLimitMs = TIME_LIMIT_MS } = options;
  const child = spawn([program], { ...host.env, CNI_COMMAND: verb }, stdin, timeLimitMs);
  const stdout = utf8.decode(child.stdout);
  const stderr = utf8.decode(child.stderr);
  if (stderr !== "") host.writeStderr(stderr);
  // A plugin that exceeds the output limit can notice the closed pipe and exit before the signal arrives.
  if (child.exitCode !== null && !child.exitedDueToMaxBuffer) {
    if (child.exitCode === 0) return stdout;
    throw pluginError(program, stdout, stderr);
  }
  killGroup(child.pid);
  const tried = `run ${verb} of the plugin ${program}`;
  if (child.exitedDueToTimeout) {
    throw new NetError("timeout", {
      tried,
      reason: `the plugin did not exit within ${timeLimitMs / 1000} s and was killed`,
    });
  }
  if (child.exitedDueToMaxBuffer) {
    throw new NetError("io", { tried, reason: `the plugin printed more than ${OUTPUT_LIMIT} bytes and was killed` });
  }
  throw new NetError("io", { tried, reason: `the plugin was killed by ${child.signalCode}` });
}

/** Runs a system program with an empty environment. The status is null if the program was killed. */
export function runTool(
  command: readonly string[],
  timeLimitMs: number,
): { readonly status: number | null; readonly stdout: string; readonly stderr: string } {
  const { exitCode, stdout, stderr } = spawn(command, {}, "", timeLimitMs);
  return { status: exitCode, stdout: utf8.decode(stdout), stderr: utf8.decode(stderr) };
}

function spawn(
  command: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
  stdin: string,
  timeLimitMs: number,
): Bun.SyncSubprocess<"pipe", "pipe"> {
  try {
    return Bun.spawnSync([...command], {
      env,
      stdin: new TextEncoder().encode(stdin),
      stdout: "pipe",
      stderr: "pipe",
      detached: true,
      timeout: timeLimitMs,
      maxBuffer: OUTPUT_LIMIT,
      killSignal: "SIGKILL",
    });
  } catch (error) {
    throw new NetError("io", { tried: `run the plugin ${command[0]}`, reason: messageOf(error), cause: error });
  }
}

function killGroup(leader: number): void {
  try {
    process.kill(-leader, "SIGKILL");
  } catch {
    // The group is empty: the plugin had no children.
  }
}

/** Builds an error from a failed plugin's error document. Like libcni, falls back to stderr. */
function pluginError(program: string, stdout: string, stderr: string): CniError {
  const quote = JSON.stringify(stderr.trim().slice(0, QUOTE_LIMIT));
  if (stdout.trim() === "") {
    const reason = stderr.trim() === "" ? "failed with no error message" : `failed: ${quote}`;
    return new CniError(OWN_ERROR.plugin, `plugin ${program} ${reason}`);
  }
  try {
    const document: ConfigObject = { at: "the error", fields: parseObject(stdout, "the error") };
    const code = required(document, "code", asInteger(0, 0xffffffff));
    return new CniError(code, optional(document, "msg", asText) ?? "", optional(document, "details", asText));
  } catch (error) {
    return new CniError(OWN_ERROR.plugin, `plugin ${program} failed: ${messageOf(error)}`);
  }
}
