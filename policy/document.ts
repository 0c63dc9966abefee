import { POLICY_NAME } from "../cluster/definition/kinds/policy.ts";
import { explainUnselectable, isSelectableWord } from "../inventory/identity.ts";
import {
  contains,
  formatIp,
  formatPrefix,
  hostPrefix,
  isNetwork,
  networkPrefix,
  type Prefix,
  tryParseIp,
  tryParsePrefix,
} from "../lib/address.ts";
import { tryOr } from "../lib/error.ts";
import { asRecord, isObject } from "../lib/formats/object.ts";
import {
  describe,
  type Mapping,
  type Path,
  POLICY_LIMIT,
  PolicyError,
  quote,
  readChoice,
  readList,
  readMapping,
  readOneOrMore,
  readText,
  sortUnique,
} from "./fields.ts";
import { PEER_KEY, toDocument } from "./format.ts";
import {
  DIRECTIONS,
  type Direction,
  type Match,
  type Peer,
  type Policy,
  type PolicyTest,
  type Rule,
  type Selector,
  type TestEnd,
} from "./model.ts";
import { formatProbedPort, readPortRule, readProbedPort } from "./port.ts";
import { isServiceValue } from "./service-selector.ts";

const POLICY_KEYS = ["name", "description", "mode", "tasks", "ingress", "egress", "tests"];
const POLICY_HINTS = {
  in: 'the key for incoming connections is "ingress"',
  out: 'the key for outgoing connections is "egress"',
  podSelector: 'select tasks with "tasks: { labels: { KEY: VALUE } }"',
  policyTypes: 'a policy affects a direction if it has the key "ingress" or "egress"',
};
const SELECTOR_KEYS = ["service", "framework", "name", "network", "group", "labels"];
const SELECTOR_HINTS = {
  podSelector: 'write "labels: { KEY: VALUE }"',
  matchLabels: 'write "labels: { KEY: VALUE }"',
  namespaceSelector: 'write service: "*.GROUP"',
  project: 'write service: "*.PROJECT"',
  ipBlock: 'write "addresses: PREFIX", optionally with "except"',
  cidr: 'write "addresses: PREFIX"',
  nodes: 'to select the nodes, write the word "nodes" as a list entry, without a colon',
  ports: '"ports" belongs to the rule; indent it like "from" or "to"',
};
const KUBERNETES =
  'this is a Kubernetes manifest, not a dcos-net policy; write "name" for metadata.name, ' +
  '"tasks: { framework, labels }" for the namespace and podSelector, "addresses" for ipBlock, ' +
  "and ports as tcp/80 (see docs/reference/policy-format.md)";

/** Validates a document and returns the policy in canonical form. Throws a {@link PolicyError}. */
export function parsePolicy(value: unknown): Policy {
  if (isObject(value) && ("apiVersion" in value || value["kind"] === "NetworkPolicy")) {
    throw new PolicyError([], KUBERNETES);
  }
  const { name, description, mode, tasks, ingress, egress, tests } = readMapping(value, [], POLICY_KEYS, POLICY_HINTS);
  const policy: Policy = {
    name: readName(name),
    ...(description !== undefined && { description: readText(description, ["description"]) }),
    mode: mode === undefined ? "enforce" : readChoice(mode, ["mode"], ["enforce", "audit"]),
    tasks: readSubject(tasks),
    ...(ingress !== undefined && { ingress: readRules(ingress, "ingress") }),
    ...(egress !== undefined && { egress: readRules(egress, "egress") }),
    tests: tests === undefined ? [] : readList(tests, ["tests"], readTest),
  };
  if (ingress === undefined && egress === undefined) {
    throw new PolicyError([], 'the policy has no effect; add "ingress" or "egress"');
  }
  if (Buffer.byteLength(JSON.stringify(toDocument(policy))) > POLICY_LIMIT.documentBytes) {
    throw new PolicyError([], `the policy is larger than ${POLICY_LIMIT.documentBytes / 1024} KiB; split it`);
  }
  return policy;
}

/**
 * Returns the readable part of a stored policy that is invalid, for example because a newer release wrote it. Rules
 * only allow traffic, so the selected tasks stay closed without the other rules.
 */
export function salvagePolicy(name: string, value: unknown): Policy | undefined {
  const attempt = <T>(read: () => T): T[] => tryOr(() => [read()], []);
  const { mode, tasks, ...rest } = asRecord(value);
  const rules = DIRECTIONS.filter((direction) => rest[direction] !== undefined).map((direction) => {
    const all = [rest[direction]].flat().slice(0, POLICY_LIMIT.list);
    return [direction, all.filter((rule) => attempt(() => readRule(rule, [], direction)).length > 0)];
  });
  return attempt(() => parsePolicy({ name, mode, tasks, ...Object.fromEntries(rules) }))[0];
}

function readName(value: unknown): string {
  if (value === undefined) throw new PolicyError([], 'the key "name" is missing');
  const name = readText(value, ["name"]);
  if (POLICY_NAME.test(name)) return name;
  const rule = 'use up to 63 lowercase letters, digits, ".", "_" and "-", and start and end with a letter or digit';
  throw new PolicyError(["name"], `${quote(name)} is not a valid name; ${rule}`);
}

function readSubject(value: unknown): Selector {
  const hint = 'to select every task, write "tasks: {}"';
  if (value === undefined) throw new PolicyError([], `the key "tasks" is missing; ${hint}`);
  if (value === null) throw new PolicyError(["tasks"], `empty; ${hint}`);
  return readSelector(value, ["tasks"]);
}

function readSelector(value: unknown, path: Path): Selector {
  const { labels: rawLabels, ...fields } = readMapping(value, path, SELECTOR_KEYS, SELECTOR_HINTS);
  const conditions = SELECTOR_KEYS.flatMap((key) => {
    if (fields[key] === undefined) return [];
    const match = readMatch(fields[key], [...path, key]);
    if (match.values.includes("")) throw new PolicyError([...path, key], "empty; specify a value or remove the key");
    const invalid = key === "group" ? match.values.find((group) => !isSelectableWord(group)) : undefined;
    if (invalid !== undefined) throw new PolicyError([...path, key], `no task can have the group ${quote(invalid)}`);
    const malformed = key === "service" ? match.values.find((each) => !isServiceValue(each)) : undefined;
    if (malformed !== undefined)
      throw new PolicyError([...path, key], `${quote(malformed)} is not SERVICE, SERVICE.GROUP or "*.GROUP"`);
    return [[key, match] as const];
  });
  const labels = rawLabels === undefined ? [] : readLabels(rawLabels, [...path, "labels"]);
  return { ...Object.fromEntries(conditions), ...(labels.length > 0 && { labels: Object.fromEntries(labels) }) };
}

function readLabels(value: unknown, path: Path): (readonly [string, Match])[] {
  if (!isObject(value)) {
    throw new PolicyError(path, `expected a mapping such as { role: web }, but found ${describe(value)}`);
  }
  const keys = Object.keys(value).sort();
  if (keys.length > POLICY_LIMIT.labels) throw new PolicyError(path, `more than ${POLICY_LIMIT.labels} labels`);
  return keys.map((key) => {
    const at = [...path, key];
    if (value[key] === null && /[:=]/.test(key)) throw new PolicyError(at, 'write a label as "KEY: VALUE"');
    const match = readMatch(value[key], at);
    const [reason] = match.values.flatMap((each) => explainUnselectable(key, each) ?? []);
    if (reason !== undefined) throw new PolicyError(at, `policies cannot select this label: ${reason}`);
    return [key, match];
  });
}

function readMatch(value: unknown, path: Path): Match {
  const negated = isObject(value);
  const [raw, at] = negated ? [readMapping(value, path, ["not"])["not"], [...path, "not"]] : [value, path];
  return { values: sortUnique(readOneOrMore(raw, at, readSelectorText, "specify at least one value")), negated };
}

/** Rejects characters that are pasted by accident. A value with one of them would silently match no task. */
function readSelectorText(value: unknown, path: Path): string {
  const text = readText(value, path);
  if (/^[\u2018-\u201f]|[\u2018-\u201f]$/.test(text)) {
    throw new PolicyError(path, `${quote(text)} has typographic quotes; replace them with "`);
  }
  if (/[\p{Cc}\p{Cf}\u00a0]|^\s|\s$/u.test(text)) {
    throw new PolicyError(path, `${quote(text)} has an invisible character, or a space at its start or end; remove it`);
  }
  return text;
}

function readRules(value: unknown, direction: Direction): Rule[] {
  if (value === null) {
    const remedy = `write "${direction}: []" to allow nothing, or remove the key to leave this direction unchanged`;
    throw new PolicyError([direction], `empty; ${remedy}`);
  }
  return readList(value, [direction], (rule, path) => readRule(rule, path, direction));
}

function readRule(value: unknown, path: Path, direction: Direction): Rule {
  const key = PEER_KEY[direction];
  const hints = { [key === "from" ? "to" : "from"]: `an ${direction} rule lists its peers under "${key}"` };
  const { [key]: peers, ports } = readMapping(value, path, [key, "ports"], hints);
  const ifEmpty = (noun: string): string => `remove the key to allow every ${noun}, or remove the rule to allow none`;
  return {
    ...(peers !== undefined && { peers: readOneOrMore(peers, [...path, key], readPeer, ifEmpty("peer")) }),
    ...(ports !== undefined && { ports: readOneOrMore(ports, [...path, "ports"], readPortRule, ifEmpty("port")) }),
  };
}

function readPeer(value: unknown, path: Path): Peer {
  if (value === "nodes") return { kind: "nodes" };
  if (!isObject(value)) {
    const isAddress = typeof value === "string" && (tryParsePrefix(value) ?? tryParseIp(value)) !== undefined;
    const expected = `expected a selector, "nodes" or { addresses: PREFIX }, but found ${describe(value)}`;
    throw new PolicyError(path, isAddress ? `write { addresses: ${value} }` : expected);
  }
  readMapping(value, path, [...SELECTOR_KEYS, "addresses", "except"], SELECTOR_HINTS);
  if ("addresses" in value || "except" in value) return readAddresses(value, path);
  return { kind: "tasks", selector: readSelector(value, path) };
}

function readAddresses(value: Mapping, path: Path): Peer {
  const separate = "a peer has either addresses or a selector; write two list entries";
  const hints = Object.fromEntries(SELECTOR_KEYS.map((key) => [key, separate]));
  if (!("addresses" in value)) {
    throw new PolicyError([...path, "except"], 'requires "addresses"; to exclude tasks, write { not: VALUE }');
  }
  const { addresses, except = [] } = readMapping(value, path, ["addresses", "except"], hints);
  const ifEmpty = "specify at least one prefix";
  const ranges = readOneOrMore(addresses, [...path, "addresses"], readPrefix, ifEmpty);
  const readException = (item: unknown, at: Path): Prefix => {
    const prefix = readPrefix(item, at);
    if (ranges.some((range) => range.length < prefix.length && contains(range, prefix.ip))) return prefix;
    throw new PolicyError(at, `${formatPrefix(prefix)} is not a smaller part of a prefix in "addresses"`);
  };
  const isEmpty = Array.isArray(except) && except.length === 0;
  const exceptions = isEmpty ? [] : readOneOrMore(except, [...path, "except"], readException, ifEmpty);
  const canonical = (prefixes: readonly Prefix[]): string[] => sortUnique(prefixes.map(formatPrefix));
  return { kind: "addresses", ranges: canonical(ranges), except: canonical(exceptions) };
}

function readPrefix(value: unknown, path: Path): Prefix {
  const text = readText(value, path);
  const ip = tryParseIp(text);
  const prefix = ip === undefined ? tryParsePrefix(text) : hostPrefix(ip);
  if (prefix === undefined) {
    const hint = /^[^:]*[a-z][^:]*$/i.test(text) ? "DNS names are not supported" : "write a prefix such as 10.0.0.0/8";
    throw new PolicyError(path, `${quote(text)} is not an IP address or prefix; ${hint}`);
  }
  if (isNetwork(prefix)) return prefix;
  const [network, host] = [formatPrefix(networkPrefix(prefix)), formatIp(prefix.ip)];
  throw new PolicyError(path, `${text} has host bits set; write ${network} for the network, or ${host} for the host`);
}

function readTest(value: unknown, path: Path): PolicyTest {
  const fields = readMapping(value, path, ["from", "to", "port", "expect"]);
  const missing = ["port", "expect"].find((key) => fields[key] === undefined);
  if (missing !== undefined) throw new PolicyError(path, `the key "${missing}" is missing`);
  const [from, to] = ["from", "to"].map((key) =>
    fields[key] === undefined ? undefined : readTestEnd(fields[key], [...path, key]),
  );
  if (from === undefined && to === undefined) throw new PolicyError(path, 'a test needs "from", "to" or both');
  const isTask = (end: TestEnd | undefined): boolean => end === undefined || end.kind === "task";
  if (!isTask(from) && !isTask(to)) throw new PolicyError(path, "policies apply to tasks, so one end must be a task");
  const port = readProbedPort(fields["port"], [...path, "port"]);
  if ("name" in port && !isTask(to)) throw new PolicyError([...path, "port"], "only tasks have named ports");
  return {
    ...(from !== undefined && { from }),
    ...(to !== undefined && { to }),
    port: formatProbedPort(port),
    expect: readChoice(fields["expect"], [...path, "expect"], ["allowed", "refused"]),
  };
}

function readTestEnd(value: unknown, path: Path): TestEnd {
  if (value === "nodes") return { kind: "nodes" };
  const isPeerForm = isObject(value) && "addresses" in value;
  if (isObject(value) && !isPeerForm) return { kind: "task", selector: readSelector(value, path) };
  const address = isPeerForm ? readMapping(value, path, ["addresses"])["addresses"] : value;
  const ip = typeof address === "string" ? tryParseIp(address) : undefined;
  if (ip !== undefined) return { kind: "address", address: formatIp(ip) };
  throw new PolicyError(path, `expected a selector, "nodes" or one IP address, but found ${describe(address)}`);
}
