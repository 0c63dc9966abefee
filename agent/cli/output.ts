import { saveStatusFlags } from "../../kernel/system/status-flags.ts";
import { type Line, renderPlain } from "./lines.ts";
import { renderTerminal } from "./terminal.ts";

export { formatAge } from "../../lib/text/age.ts";
export { formatCount } from "../../lib/text/count.ts";
export { type Cell, type Fields, fields, type Line, table, verdict } from "./lines.ts";

/** A command's output streams. Tests substitute an in-memory implementation. */
export interface Output {
  /** Writes a line of the result to standard output. */
  line(text: string): void;
  /** Writes several lines at once. By default, each goes to `line`. */
  readonly lines?: (texts: readonly string[]) => void;
  /** Writes progress or a warning to standard error. */
  note(text: string): void;
  /** Returns true once the output is closed, so that a command that only prints can stop early. */
  readonly isClosed?: () => boolean;
  /** Returns the terminal's width, or undefined if standard output is not a terminal. */
  readonly columns?: () => number | undefined;
  readonly hasColor?: () => boolean;
}

/** The first write error on standard output. */
let writeError: NodeJS.ErrnoException | undefined;
/** Makes the streams non-blocking again until the process exits. */
let restoreNonBlocking: (() => void) | undefined;

/**
 * Handles write errors. If a reader such as `head` closes the pipe, the command continues normally. Any other error,
 * such as a full disk, is a failure.
 */
export function guardOutput(): void {
  // Bun makes a pipe non-blocking when it opens the stream. Other processes share that flag, also after this one has
  // ended, and their writes would fail with EAGAIN.
  const restoreInheritedFlags = saveStatusFlags([1, 2]);
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (writeError === undefined && error.code !== "EPIPE") {
      terminal.note(`dcos-net: cannot write the output: ${error.message}`);
      // The error may arrive after the command has returned.
      process.exitCode = 1;
    }
    writeError ??= error;
  });
  // Ignore write errors on standard error, because they cannot be reported anywhere.
  process.stderr.on("error", () => {});
  const restoreRuntimeFlags = saveStatusFlags([1, 2]);
  restoreInheritedFlags();
  restoreNonBlocking = () => {
    restoreRuntimeFlags();
    process.once("exit", restoreInheritedFlags);
  };
}

/** Returns standard output for a daemon, which must not wait for a stalled reader. */
export function openNonBlockingOutput(): NodeJS.WriteStream {
  restoreNonBlocking?.();
  return process.stdout;
}

/** Returns true if a write failed for any reason other than a closed pipe. */
export function hasLostOutput(): boolean {
  return writeError !== undefined && writeError.code !== "EPIPE";
}

export const terminal: Output = {
  line: (text) => void process.stdout.write(`${text}\n`),
  lines: (texts) => void (texts.length > 0 && process.stdout.write(`${texts.join("\n")}\n`)),
  note: (text) => void process.stderr.write(`${text}\n`),
  isClosed: () => writeError !== undefined,
  columns: () => process.stdout.columns || undefined,
  hasColor: () => !process.env["NO_COLOR"] && process.env["TERM"] !== "dumb",
};

/** Prints `value` as one JSON document, or as the text that `lines` returns. */
export function show<T>(out: Output, json: boolean, value: T, lines: (value: T) => readonly Line[]): void {
  if (json) out.line(JSON.stringify(value, null, 2));
  else print(out, lines(value));
}

export function print(out: Output, lines: readonly Line[]): void {
  const columns = out.columns?.();
  const hasColor = out.hasColor?.() === true;
  const texts = columns === undefined ? renderPlain(lines) : renderTerminal(lines, { columns, hasColor });
  if (out.lines !== undefined) out.lines(texts);
  else for (const text of texts) out.line(text);
}
