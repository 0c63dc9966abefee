import { compareText } from "../../lib/text/compare.ts";
import type { Denial } from "../denials/denial.ts";
import { asEnforced } from "../evaluate.ts";
import { POLICY_LIMIT } from "../fields.ts";
import { toDocument } from "../format.ts";
import type { Policy } from "../model.ts";
import { runTests, type TestResult, type TestTopology } from "../tests.ts";
import { type Flow, listFlows, type OmittedTraffic } from "./flows.ts";
import { buildRules, buildTests, groupSorted, type SuggestedRule } from "./rules.ts";
import type { Service } from "./service.ts";

export interface SuggestInput {
  /** All stored policies. */
  readonly policies: readonly Policy[];
  readonly denials: readonly Denial[];
  /** Whether the result ends the audit. It then contains every audit policy, in the mode `enforce`. */
  readonly enforce: boolean;
  readonly topology: TestTopology;
}

export interface Suggestion {
  /** New policies and replacements, sorted by name. */
  readonly policies: readonly Policy[];
  readonly omitted: readonly OmittedTraffic[];
  /** Tests of the stored policies that fail with the suggestion. */
  readonly failedTests: readonly TestResult[];
}

const MAX_NAME_LENGTH = 56;

/**
 * Suggests one policy per service that allows its audited traffic. The audit policy that recorded the traffic is
 * extended only if it selects just that service, because its rules apply to every task that it selects. Yields after
 * each step; see `runSliced`.
 */
export function* suggestPolicies(input: SuggestInput): Generator<void, Suggestion> {
  const flows: Flow[] = [];
  const omitted: OmittedTraffic[] = [];
  for (const item of listFlows(input.policies, input.denials)) {
    if (item !== undefined && "reason" in item) omitted.push(item);
    else if (item !== undefined) flows.push(item);
    yield;
  }
  const stored = new Map(input.policies.map((policy) => [policy.name, policy]));
  const all = new Map(stored);
  for (const group of groupSorted(flows, ({ subject }) => JSON.stringify(subject.selector))) {
    const [{ subject }] = group;
    const isOwn = ({ mode, tasks }: Policy): boolean => mode === "audit" && Bun.deepEquals(tasks, subject.selector);
    let policy = input.policies.findLast(isOwn) ?? createPolicy(subject, all);
    for (const rule of buildRules(group)) {
      const extended = addRule(policy, rule);
      policy = fits(extended) ? extended : addRule(createPolicy(subject, all), rule);
      all.set(policy.name, policy);
      yield;
    }
  }
  const after = input.enforce ? asEnforced([...all.values()]) : [...all.values()];
  const failed = (yield* runTests(after, input.topology)).filter(({ failure }) => failure !== undefined);
  // A test describes the smallest task that matches its selectors, which other policies can treat differently.
  const isGenerated = ({ policy, index }: TestResult): boolean => index >= (stored.get(policy)?.tests.length ?? 0);
  const dropped = new Set(failed.filter(isGenerated).map(({ policy, index }) => `${policy} ${index}`));
  const policies = after
    .filter((policy) => policy !== stored.get(policy.name))
    .map((policy) => ({ ...policy, tests: policy.tests.filter((_, index) => !dropped.has(`${policy.name} ${index}`)) }))
    .sort((a, b) => compareText(a.name, b.name));
  return { policies, omitted, failedTests: failed.filter((result) => !isGenerated(result)) };
}

function createPolicy({ title, selector }: Service, taken: ReadonlyMap<string, unknown>): Policy {
  const words = title.toLowerCase().replace(/[^a-z0-9]+/g, "-");
  const stem = words.slice(0, MAX_NAME_LENGTH).replace(/^-|-$/g, "") || "suggested";
  let name = stem;
  for (let number = 2; taken.has(name); number++) name = `${stem}-${number}`;
  return { name, mode: "audit", tasks: selector, tests: [] };
}

function addRule(policy: Policy, rule: SuggestedRule): Policy {
  const { direction, peers, ports } = rule;
  const tests = buildTests(rule).filter((test) => !policy.tests.some((other) => Bun.deepEquals(test, other)));
  return {
    ...policy,
    [direction]: [...(policy[direction] ?? []), { ...(peers && { peers }), ports }],
    tests: [...policy.tests, ...tests],
  };
}

function fits(policy: Policy): boolean {
  const { ingress = [], egress = [], tests } = policy;
  // The mode `enforce` is the longer word.
  const bytes = Buffer.byteLength(JSON.stringify(toDocument({ ...policy, mode: "enforce" })));
  return (
    Math.max(ingress.length, egress.length, tests.length) <= POLICY_LIMIT.list && bytes <= POLICY_LIMIT.documentBytes
  );
}
