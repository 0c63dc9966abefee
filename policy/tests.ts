import {
  contains,
  firstAddress,
  formatIp,
  type Ip,
  lastAddress,
  offsetIp,
  type Prefix,
  parsePrefix,
} from "../lib/address.ts";
import { asEnforced, evaluate } from "./evaluate.ts";
import { explainVerdict } from "./explain.ts";
import { formatTest } from "./format.ts";
import type { Connection, ConnectionEnd, Direction, Identity, Policy, PolicyTest, TestEnd } from "./model.ts";
import { type ProbedPort, readProbedPort } from "./port.ts";
import { formatIdentity, listExamples, selects } from "./selector.ts";

/** The addresses that hypothetical tasks and nodes can have. Only rules with `addresses` depend on them. */
export interface TestTopology {
  readonly networks: readonly { readonly name: string; readonly prefix: Prefix }[];
  /** A node has its tunnel address as a client, and its underlay address as a server. */
  readonly nodeAddresses: { readonly client: readonly string[]; readonly server: readonly string[] };
  /** The addresses of the nodes' DNS servers. */
  readonly dns: readonly string[];
}

export interface TestResult {
  readonly policy: string;
  /** The position in the policy's list of tests, starting at 0. */
  readonly index: number;
  readonly test: string;
  /** Absent if the test passed. */
  readonly failure?: string;
}

/** One end of a tested connection, before it has an address. */
type Example = { readonly kind: "task"; readonly identity: Identity } | Exclude<TestEnd, { kind: "task" }>;

/**
 * Runs the tests of all policies against hypothetical tasks, so the results do not depend on the running tasks. Yields
 * after each step; see `runSliced`.
 */
export function* runTests(policies: readonly Policy[], topology: TestTopology): Generator<void, TestResult[]> {
  const results: TestResult[] = [];
  const inForce = listPoliciesForTests(policies);
  for (const policy of policies) {
    for (const [index, test] of policy.tests.entries()) {
      const failure = yield* runTest(inForce[policy.mode], policy, test, topology);
      results.push({ policy: policy.name, index, test: formatTest(test), ...(failure !== undefined && { failure }) });
    }
  }
  return results;
}

/**
 * Returns the policies that a test sees, by the mode of the test's own policy. The tests of an enforced policy describe
 * the present, and the tests of an audit policy describe the time after the audit.
 */
export function listPoliciesForTests(policies: readonly Policy[]): Record<Policy["mode"], readonly Policy[]> {
  return { enforce: policies.filter(({ mode }) => mode === "enforce"), audit: asEnforced(policies) };
}

function* runTest(
  policies: readonly Policy[],
  owner: Policy,
  test: PolicyTest,
  topology: TestTopology,
): Generator<void, string | undefined> {
  const port = readProbedPort(test.port, []);
  const [clients, servers] = [listEnds(test.from, owner), listEnds(test.to, owner)];
  if (clients === undefined || servers === undefined) {
    return "a selector has too many combinations of values; name fewer values in the test's from and to";
  }
  const serverPolicies = new Map<Example, Policy[]>();
  for (const client of clients) {
    const egress = listSelecting(policies, "egress", client);
    for (const server of servers) {
      yield;
      const ingress = serverPolicies.getOrInsertComputed(server, () => listSelecting(policies, "ingress", server));
      const failure = yield* judgePair({ client, server, egress, ingress, port, expect: test.expect, topology });
      if (failure !== undefined) return failure;
    }
  }
  return undefined;
}

interface Pair {
  readonly client: Example;
  readonly server: Example;
  /** The policies that select the client for egress, and the server for ingress. */
  readonly egress: readonly Policy[];
  readonly ingress: readonly Policy[];
  readonly port: ProbedPort;
  readonly expect: PolicyTest["expect"];
  readonly topology: TestTopology;
}

function* judgePair(pair: Pair): Generator<void, string | undefined> {
  const { client, server, egress, ingress, port, expect } = pair;
  if (egress.length + ingress.length === 0) {
    const connection = `the connection from ${describeExample(client)} to ${describeExample(server)}`;
    const effect = expect === "allowed" ? "the test checks nothing" : "it is allowed";
    return `no policy applies to ${connection}, so ${effect}`;
  }
  const policies = [...new Set([...egress, ...ingress])];
  const clientAddresses = listAddresses(pair, "client", listPrefixes(ingress, "ingress"));
  const serverAddresses = listAddresses(pair, "server", listPrefixes(egress, "egress"));
  // Ingress depends only on the client's address and egress only on the server's, but both must allow a connection.
  for (const from of clientAddresses) {
    for (const to of serverAddresses) {
      yield;
      const connection: Connection = {
        client: toConnectionEnd(client, "client", from, port),
        server: toConnectionEnd(server, "server", to, port),
        protocol: port.protocol,
        // A named port has no known number. Port 0 matches its name and a whole protocol, but no numbered rule.
        port: "name" in port ? 0 : port.port,
      };
      const verdict = evaluate(policies, connection, pair.topology.dns);
      if (verdict.allowed === (expect === "allowed")) continue;
      const ends = `${describeExample(client, from)} to ${describeExample(server, to)}`;
      const outcome = verdict.allowed ? "allowed" : "refused";
      return `the connection from ${ends} is ${outcome}: ${explainVerdict(policies, verdict)}`;
    }
  }
  return undefined;
}

function listEnds(end: TestEnd | undefined, owner: Policy): Example[] | undefined {
  if (end !== undefined && end.kind !== "task") return [end];
  return listExamples(end?.selector ?? owner.tasks)?.map((identity) => ({ kind: "task", identity }));
}

function listSelecting(policies: readonly Policy[], direction: Direction, end: Example): Policy[] {
  if (end.kind !== "task") return [];
  return policies.filter((policy) => policy[direction] !== undefined && selects(policy.tasks, end.identity));
}

function listPrefixes(policies: readonly Policy[], direction: Direction): Prefix[] {
  const peers = policies.flatMap((policy) => policy[direction] ?? []).flatMap((rule) => rule.peers ?? []);
  const texts = peers.flatMap((peer) => (peer.kind === "addresses" ? [...peer.ranges, ...peer.except] : []));
  return [...new Set(texts)].map(parsePrefix);
}

/**
 * Returns one address for each case that the prefixes distinguish. A refusal must hold in both address families. For
 * an allowed connection IPv4 suffices, because clients fall back to it.
 */
function listAddresses(pair: Pair, role: "client" | "server", prefixes: readonly Prefix[]): (string | undefined)[] {
  const end = pair[role];
  if (end.kind === "address") return [end.address];
  if (prefixes.length === 0) return [undefined];
  const { networks, nodeAddresses } = pair.topology;
  const all =
    end.kind === "nodes"
      ? nodeAddresses[role]
      : networks
          .filter(({ name }) => name === (end.identity.network ?? name))
          .flatMap(({ prefix }) => listBoundaries(prefix, prefixes).map(formatIp));
  const ipv4 = all.filter((address) => !address.includes(":"));
  const addresses = pair.expect === "allowed" && ipv4.length > 0 ? ipv4 : all;
  return addresses.length === 0 ? [undefined] : [...new Set(addresses)];
}

/** Returns the first address of each part into which the prefixes divide a range. */
function listBoundaries(range: Prefix, prefixes: readonly Prefix[]): Ip[] {
  const edges = prefixes.flatMap((prefix) => [firstAddress(prefix), offsetIp(lastAddress(prefix), 1) ?? []].flat());
  return [firstAddress(range), ...edges.filter((ip) => contains(range, ip))];
}

/** The two ends are on different nodes, so that the exemption for a task's own node does not apply. */
function toConnectionEnd(end: Example, role: string, address: string | undefined, port: ProbedPort): ConnectionEnd {
  if (end.kind === "address") return { kind: "external", address: end.address };
  const at = address === undefined ? {} : { address };
  if (end.kind === "nodes") return { kind: "node", node: role, ...at };
  const ports = "name" in port ? [{ ...port, container: 0 }] : [];
  return { kind: "workload", workload: { ...end.identity, id: role, node: role, addresses: [], ports }, ...at };
}

function describeExample(end: Example, address?: string): string {
  if (end.kind === "address") return end.address;
  const name = end.kind === "nodes" ? "a node" : `a task ${formatIdentity(end.identity)}`;
  return address === undefined ? name : `${name} at ${address}`;
}
