import type { Direction, Match, Peer, Policy, PolicyTest, Rule, Selector, TestEnd } from "./model.ts";
import { formatPortRule } from "./port.ts";

export const PEER_KEY = { ingress: "from", egress: "to" } as const;

/** A policy in the format that users write. */
export interface PolicyDocument {
  readonly name: string;
  readonly [key: string]: unknown;
}

/** The inverse of `parsePolicy`. Equal policies have documents with equal JSON. */
export function toDocument({ name, description, mode, tasks, ingress, egress, tests }: Policy): PolicyDocument {
  return {
    name,
    ...(description !== undefined && { description }),
    mode,
    tasks: selectorValue(tasks),
    ...(ingress !== undefined && { ingress: ingress.map((rule) => ruleValue(rule, "ingress")) }),
    ...(egress !== undefined && { egress: egress.map((rule) => ruleValue(rule, "egress")) }),
    ...(tests.length > 0 && { tests: tests.map(testValue) }),
  };
}

export function formatSelector(selector: Selector): string {
  return formatInline(selectorValue(selector));
}

export function formatRule(rule: Rule, direction: Direction): string {
  return formatInline(ruleValue(rule, direction));
}

export function formatTest(test: PolicyTest): string {
  return formatInline(testValue(test));
}

/** Formats a policy as YAML with one line per rule and per test. */
export function formatPolicy(policy: Policy): string[] {
  return Object.entries(toDocument(policy)).flatMap(([key, value]) =>
    Array.isArray(value) && value.length > 0
      ? [`${key}:`, ...value.map((item) => `  - ${formatInline(item)}`)]
      : [`${key}: ${formatInline(value)}`],
  );
}

/** Formats a value in the flow style of YAML. */
export function formatInline(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(formatInline).join(", ")}]`;
  if (typeof value !== "object" || value === null) return formatScalar(String(value));
  const entries = Object.entries(value).map(([key, each]) => `${formatScalar(key)}: ${formatInline(each)}`);
  return entries.length === 0 ? "{}" : `{ ${entries.join(", ")} }`;
}

/** Quotes all text that any version of YAML could read as another type. */
function formatScalar(text: string): string {
  const isWord = /^[A-Za-z/][\w./-]*$/.test(text) && !/^(?:null|true|false|yes|no|on|off|y|n)$/i.test(text);
  return isWord || /^\d+(?:\.\d+){3}(?:\/\d+)?$/.test(text) ? text : JSON.stringify(text);
}

function selectorValue({ labels, ...fields }: Selector): object {
  const convert = (matches: Readonly<Record<string, Match>>): object =>
    Object.fromEntries(Object.entries(matches).map(([key, match]) => [key, matchValue(match)]));
  return { ...convert(fields), ...(labels !== undefined && { labels: convert(labels) }) };
}

function matchValue({ values, negated }: Match): unknown {
  return negated ? { not: oneOrMore(values) } : oneOrMore(values);
}

function oneOrMore(values: readonly string[]): unknown {
  return values.length === 1 ? values[0] : values;
}

function ruleValue({ peers, ports }: Rule, direction: Direction): object {
  return {
    ...(peers !== undefined && { [PEER_KEY[direction]]: peers.map(peerValue) }),
    ...(ports !== undefined && { ports: ports.map(formatPortRule) }),
  };
}

function peerValue(peer: Peer): unknown {
  if (peer.kind === "nodes") return "nodes";
  if (peer.kind === "tasks") return selectorValue(peer.selector);
  return { addresses: oneOrMore(peer.ranges), ...(peer.except.length > 0 && { except: peer.except }) };
}

function testValue({ from, to, port, expect }: PolicyTest): object {
  return { ...(from && { from: testEndValue(from) }), ...(to && { to: testEndValue(to) }), port, expect };
}

function testEndValue(end: TestEnd): unknown {
  if (end.kind === "nodes") return "nodes";
  return end.kind === "task" ? selectorValue(end.selector) : end.address;
}
