import { interned, maybe, object, type Parser, text, textRecord, textSet } from "../lib/shape.ts";
import { LIMIT } from "./limit.ts";

/** A task's marathon-lb and Edge-LB labels. Values stay unparsed so that the load balancer can report errors. */
export interface L7Labels {
  /** Values by label name, such as `HAPROXY_GROUP`, `HAPROXY_0_VHOST`, `edgelb.expose`. */
  readonly values: Readonly<Record<string, string>>;
  /** Names of labels that exceeded a size or count limit, or were not plain text. */
  readonly omitted?: readonly string[];
}

const NAME = /^(?:HAPROXY_[A-Z0-9_]+|edgelb\.[\w.-]+)$/;
/** Labels that hold credentials (`realm:user:hash`). */
const SECRET = /^HAPROXY_(?:\d+_)?AUTH$/;

/** marathon-lb backend templates, which can span multiple lines. */
const TEMPLATE = /^HAPROXY_\d+_BACKEND_\w*(?:HEAD|OPTIONS)$/;

const name = text(LIMIT.l7Name);

export const l7Labels: Parser<L7Labels> = interned(
  object<L7Labels>({
    values: textRecord(text(LIMIT.l7Value, 0), LIMIT.l7Labels),
    omitted: maybe(textSet(name, LIMIT.l7Labels)),
  }),
);

/** Extracts layer 7 labels in name order, up to the limits. Returns undefined if the task has none. */
export function extractL7Labels(labels: Iterable<readonly [name: string, value: string]>): L7Labels | undefined {
  const matching = [...new Map(labels)].filter(([key]) => NAME.test(key) && key.length <= LIMIT.l7Name);
  if (matching.length === 0) return undefined;
  const values: Record<string, string> = {};
  const omitted: string[] = [];
  let [remainingLabels, remainingCharacters]: [number, number] = [LIMIT.l7Labels, LIMIT.l7Characters];
  for (const [key, rawValue] of matching.sort(([a], [b]) => (a < b ? -1 : 1))) {
    // Facts cannot contain control characters. Escape line breaks as marathon-lb's variables do.
    const value = TEMPLATE.test(key) ? rawValue.replace(/\r?\n/g, "\\n").replaceAll("\t", " ") : rawValue;
    const size = key.length + value.length;
    if (remainingLabels > 0 && size <= remainingCharacters && isPlain(value)) {
      values[key] = value;
      remainingLabels -= 1;
      remainingCharacters -= size;
    } else omitted.push(key);
  }
  return omitted.length === 0 ? { values } : { values, omitted: omitted.slice(0, LIMIT.l7Labels) };
}

function isPlain(value: string): boolean {
  return value.length <= LIMIT.l7Value && !/\p{Cc}/u.test(value) && value.isWellFormed();
}

/** Returns the labels with credentials redacted. */
export function withoutSecrets({ values, ...rest }: L7Labels): L7Labels {
  const redacted = Object.entries(values).map(([key, value]) => [key, SECRET.test(key) ? "(hidden)" : value]);
  return { values: Object.fromEntries(redacted), ...rest };
}
