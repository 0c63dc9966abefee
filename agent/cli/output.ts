import { saveStatusFlags } from "../../kernel/system/status-flags.ts";

export { formatAge } from "../../lib/text/age.ts";
export { formatCount } from "../../lib/text/count.ts";

/** A command's output streams. Tests substitute an in-memory implementation. */
export interface Output {
  /** Writes a line of the result to standard output. */
  line(text: string): void;
  /** Writes progress or a warning to standard error. */
  note(text: string): void;
  /** Returns true once the output is closed, so that a command that only prints can stop early. */
  readonly isClosed?: () => boolean;
  /** Returns the terminal's width, or undefined if standard output is not a terminal. */
  readonly columns?: () => number | undefined;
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
  note: (text) => void process.stderr.write(`${text}\n`),
  isClosed: () => writeError !== undefined,
  columns: () => process.stdout.columns || undefined,
};

/** Prints `value` as one JSON document, or as the text that `lines` returns. */
export function show<T>(out: Output, json: boolean, value: T, lines: (value: T) => readonly string[]): void {
  if (json) out.line(JSON.stringify(value, null, 2));
  else for (const line of lines(value)) out.line(line);
}

export type Fields = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Formats aligned `  name  value` lines, omitting empty values. Each item of a list gets its own line. */
export function fields(values: Fields): string[] {
  const rows = Object.entries(values).flatMap(([name, value]) =>
    [value || []].flat().map((item, index) => [index === 0 ? name : "", item] as const),
  );
  const width = Math.max(...rows.map(([name]) => name.length));
  return rows.map(([name, value]) => `  ${name.padEnd(width)}  ${value}`);
}

/** Formats a table with two spaces between columns. `right` lists the indexes of right-aligned columns. */
export function table(header: readonly string[], rows: readonly (readonly string[])[], right: readonly number[] = []) {
  const all = [header, ...rows];
  const widths = header.map((_, column) => Math.max(...all.map((row) => row[column]?.length ?? 0)));
  return all.map((row) =>
    row
      .map((cell, column) => {
        const width = widths[column] ?? 0;
        return right.includes(column) ? cell.padStart(width) : cell.padEnd(width);
      })
      .join("  ")
      .trimEnd(),
  );
}
