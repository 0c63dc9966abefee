import { splitLabelName } from "../lib/dcos/l7-label-name.ts";
import { interned, maybe, object, type Parser, text, textRecord, textSet } from "../lib/formats/shape.ts";
import { LIMIT } from "./limit.ts";

/** A task's marathon-lb and Edge-LB labels. Values stay unparsed so that the load balancer can report errors. */
export interface L7Labels {
  /** Values by label name, such as `HAPROXY_GROUP`, `HAPROXY_0_VHOST`, `edgelb.expose`. */
  readonly values: Readonly<Record<string, string>>;
  /** Names of labels that exceeded a size or count limit, were not plain text, or misspell `HAPROXY_`. */
  readonly omitted?: readonly string[];
}

/** Stands for the omitted labels whose names do not fit in a fact either. */
export const MORE_LABELS = "HAPROXY_MORE_LABELS";

/** The group of a task that is served without a group label. */
export const DEFAULT_GROUP = "external";

/** Includes misspelled names, so that the load balancer can report them. */
const NAME = /^(?:HAPROXY_[!-~]+|edgelb\.[\w.-]+)$/;

/** marathon-lb templates, which can span multiple lines. */
const TEMPLATE = /^HAPROXY_.*(?:_HEAD$|(?<!BIND)_OPTIONS$|_GLUE$|FRONTEND_|BACKEND_REDIRECT_|P_BACKEND_NETWORK_)/;
/** The labels that select the load balancer. Without them, the other labels could not even be reported. */
const GROUP = /^HAPROXY_(?:\d+_|DEPLOYMENT_)?GROUP$|^edgelb\.(?:expose|template)$/;

const name = text(LIMIT.l7Name);

export const l7Labels: Parser<L7Labels> = interned(
  object<L7Labels>({
    values: textRecord(text(LIMIT.l7Value, 0), LIMIT.l7Labels),
    omitted: maybe(textSet(name, LIMIT.l7Labels)),
  }),
);

/** Extracts layer 7 labels up to the limits, groups first. Returns undefined if the task has none. */
export function extractL7Labels(labels: Iterable<readonly [name: string, value: string]>): L7Labels | undefined {
  const all = [...new Map(labels)].filter(([key]) => key.length <= LIMIT.l7Name);
  const matching = all.filter(([key]) => NAME.test(key));
  if (matching.length === 0) return undefined;
  const values: Record<string, string> = {};
  // These labels can belong to another program, so their values stay private.
  const omitted = all.flatMap(([key]) => (!NAME.test(key) && isPlain(key) && splitLabelName(key) ? key : []));
  let [remainingLabels, remainingCharacters]: [number, number] = [LIMIT.l7Labels, LIMIT.l7Characters];
  for (const [key, rawValue] of matching.sort(([a], [b]) => rank(a) - rank(b) || (a < b ? -1 : 1))) {
    const value = TEMPLATE.test(key) ? escapeLineBreaks(rawValue) : rawValue;
    const size = key.length + value.length;
    if (remainingLabels > 0 && size <= remainingCharacters && isPlain(value)) {
      values[key] = value;
      remainingLabels -= 1;
      remainingCharacters -= size;
    } else omitted.push(key);
  }
  const sorted = Object.fromEntries(Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1)));
  if (omitted.length > LIMIT.l7Labels) omitted.splice(LIMIT.l7Labels - 1, omitted.length, MORE_LABELS);
  return omitted.length === 0 ? { values: sorted } : { values: sorted, omitted: omitted.sort() };
}

/** Returns true if the label names request a hostname, but select no load balancer. */
export function hasHostnameWithoutGroup(names: readonly string[]): boolean {
  return (
    names.some((name) => /^HAPROXY_\d+_VHOST$/.test(name)) &&
    !names.some((name) => /^HAPROXY_(?:\d+_)?GROUP$|^edgelb\./.test(name))
  );
}

/** Returns true if the label can contain line breaks and tabs. */
export function isTemplateLabel(label: string): boolean {
  return TEMPLATE.test(label);
}

function rank(label: string): number {
  return GROUP.test(label) ? 0 : TEMPLATE.test(label) ? 2 : 1;
}

/**
 * Facts cannot contain control characters, so line breaks become `\n`, as in marathon-lb's variables. An existing `\n`
 * escape within a line becomes the equivalent `\x0a`.
 */
function escapeLineBreaks(text: string): string {
  const kept = text.includes("\n") ? text.replace(/\\./g, (pair) => (pair === "\\n" ? "\\x0a" : pair)) : text;
  return kept.replace(/\r?\n/g, "\\n").replaceAll("\t", " ");
}

function isPlain(value: string): boolean {
  return value.length <= LIMIT.l7Value && !/\p{Cc}/u.test(value) && value.isWellFormed();
}
