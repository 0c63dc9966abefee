import { reporters } from "mocha";

/** Applies to the message and to the diff separately. */
const MAX_ERROR_LINES = 12;
const MAX_COLUMNS = 400;
const MAX_FRAMES = 3;
const IN_TREE = /^\s*at .*\.ts:\d/;

/** An error, with the fields that chai assertions add. */
interface Failure {
  readonly message?: string;
  readonly stack?: string;
  readonly actual?: unknown;
  readonly expected?: unknown;
  readonly showDiff?: boolean;
}

/** Formats an error's message, diff and innermost project stack frames as bounded plain text. */
export function failureText(thrown: unknown): string {
  const failure: Failure = typeof thrown === "object" && thrown !== null ? thrown : { message: String(thrown) };
  const message = bounded(failure.message ?? String(thrown), MAX_ERROR_LINES);
  const frames = (failure.stack ?? "")
    .split("\n")
    .filter((line) => IN_TREE.test(line) && !line.includes("node_modules"));
  return [message, ...difference(failure), ...frames.slice(0, MAX_FRAMES).map((line) => line.trim())].join("\n");
}

function difference({ actual, expected, showDiff }: Failure): string[] {
  if (expected === undefined || showDiff === false) return [];
  const text = reporters.Base.generateDiff(shown(actual), shown(expected));
  return [bounded(Bun.stripANSI(text).replaceAll(/^ {6}/gm, "").trim(), MAX_ERROR_LINES)];
}

function shown(value: unknown): string {
  return typeof value === "string" ? value : Bun.inspect(value, { depth: 8, sorted: true });
}

/** Truncates a text to `lines` lines of limited width. */
export function bounded(text: string, lines: number): string {
  const all = text.split("\n");
  const kept = all.slice(0, lines).map((line) => (line.length > MAX_COLUMNS ? `${line.slice(0, MAX_COLUMNS)}…` : line));
  return all.length > lines ? [...kept, `… and ${all.length - lines} more lines`].join("\n") : kept.join("\n");
}
