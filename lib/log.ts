export type Level = "debug" | "info" | "warn" | "error";

/** Structured log fields, such as names, addresses, counts and durations. Never include secrets. */
export type Fields = Readonly<Record<string, string | number | boolean | null | undefined | readonly string[]>>;

/**
 * `event` is a stable identifier. A line's `message` is free text: the field `message` if the call passes one,
 * otherwise the event's entry in `log-messages.ts`, otherwise the event itself.
 */
export interface Log {
  debug(event: string, fields?: Fields): void;
  info(event: string, fields?: Fields): void;
  warn(event: string, fields?: Fields): void;
  error(event: string, fields?: Fields): void;
}

const RANK: Readonly<Record<Level, number>> = { debug: 0, info: 1, warn: 2, error: 3 };

/**
 * Creates a logger that writes one JSON object per line: `time` (RFC 3339, UTC), `level`, `component`, `event`, the
 * fields and `message`. `write` receives each line with its newline. `messages` is a parameter, so that a plugin call
 * need not load the agent's table.
 */
export function createJsonLog(
  component: string,
  minLevel: Level | (() => Level),
  now: () => Date,
  write: (line: string, level: Level) => void,
  messages: Readonly<Record<string, string>> = {},
): Log {
  return createLog(minLevel, (level, event, fields) => {
    // The message comes last, because scripts can match an event and its first fields as one string.
    const message = selectMessage(event, fields, messages);
    write(`${JSON.stringify({ time: now().toISOString(), level, component, event, ...fields, message })}\n`, level);
  });
}

/** The DNS process is untrusted, so its event can be any text, and its `message` field can have any type. */
function selectMessage(event: string, fields: Fields | undefined, messages: Readonly<Record<string, string>>): string {
  const message = fields?.["message"];
  if (typeof message === "string") return message;
  return (Object.hasOwn(messages, event) ? messages[event] : undefined) ?? event;
}

/** Creates a logger that passes the entries of at least `minLevel` to `write`. */
export function createLog(
  minLevel: Level | (() => Level),
  write: (level: Level, event: string, fields: Fields | undefined) => void,
): Log {
  const createLevelWriter = (level: Level) => (event: string, fields?: Fields) => {
    if (RANK[level] >= RANK[typeof minLevel === "function" ? minLevel() : minLevel]) write(level, event, fields);
  };
  return {
    debug: createLevelWriter("debug"),
    info: createLevelWriter("info"),
    warn: createLevelWriter("warn"),
    error: createLevelWriter("error"),
  };
}

/** Truncates a list to `max` items and appends the number omitted. */
export function truncateList(objects: readonly string[], max: number): string[] {
  const shown = objects.slice(0, max);
  return objects.length > shown.length ? [...shown, `and ${objects.length - shown.length} more`] : shown;
}

/** Joins the first `max` items with commas and appends the number omitted. */
export function formatList(items: readonly string[], max = 10): string {
  return truncateList(items, max).join(", ");
}
