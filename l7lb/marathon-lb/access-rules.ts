import type { L7Labels } from "../../inventory/l7-labels.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import type { Candidate } from "./admission.ts";
import { type Labels, readTaskLabels, UNREADABLE } from "./port.ts";

// A backend has one set of access rules, but during a deployment, its tasks can have different access labels. A task
// serves only under rules that include all of its own.

/** The labels that admit only some clients. */
export const ACCESS_LABEL: RegExp = /^HAPROXY_\d+_(?:AUTH|CLIENT_CERTIFICATE|BACKEND_NETWORK_ALLOWED_ACL)$/;

const NO_RULES: Labels = {};

export interface AccessRules {
  readonly labels: Labels;
  /** Returns false for a task that has an access label which `labels` lacks. */
  readonly covers: (candidate: Candidate) => boolean;
}

/**
 * Gives `labels` the access labels under which the most ready tasks can serve. A new password therefore applies as soon
 * as one task has it, and a removed password applies until the last task that has it stops.
 */
export function chooseAccessRules(
  labels: Labels,
  candidates: readonly Candidate[],
  isReady: (candidate: Candidate) => boolean,
): AccessRules {
  const preferred = selectRules(labels);
  const versions = Map.groupBy(candidates, rulesOf);
  if (versions.keys().every((own) => includes(preferred, own))) return { labels, covers: () => true };
  const counts = [...versions].map(([own, tasks]) => ({ own, ready: tasks.filter(isReady).length }));
  const countServing = (rules: Labels): number =>
    counts.reduce((sum, { own, ready }) => sum + (includes(rules, own) ? ready : 0), 0);
  const best = versions.keys().reduce((a, b) => (countServing(b) > countServing(a) ? b : a), preferred);
  const others = Object.entries(labels).filter(([name]) => !(name in preferred));
  return { labels: { ...Object.fromEntries(others), ...best }, covers: (each) => includes(best, rulesOf(each)) };
}

function rulesOf({ fact: { body } }: Candidate): Labels {
  return body.l7 === undefined ? NO_RULES : readRules(body.l7);
}

const readRules = memoWeak((l7: L7Labels): Labels => selectRules(readTaskLabels(l7)));

function selectRules(labels: Labels): Labels {
  const isOff = (name: string, value: string): boolean =>
    name.endsWith("_ACL")
      ? value.trim() === ""
      : name.endsWith("_CERTIFICATE") && /^(?:false|f|no|n|off|0)$/i.test(value);
  const rules = Object.entries(labels).filter(([name, value]) => ACCESS_LABEL.test(name) && !isOff(name, value));
  return rules.length === 0 ? NO_RULES : Object.fromEntries(rules);
}

/** Marathon's definition supplies a label that is too long for the task's report. */
function includes(rules: Labels, own: Labels): boolean {
  return Object.entries(own).every(([name, value]) => rules[name] === value || (value === UNREADABLE && name in rules));
}
