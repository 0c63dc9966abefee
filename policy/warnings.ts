import { memoLast } from "../lib/collections/memo.ts";
import { EXECUTOR_REMEDY } from "../lib/dcos/mesos-agent-port.ts";
import { formatList } from "../lib/log.ts";
import { findClosestMatch } from "../lib/text/nearest.ts";
import { describeEscape } from "./escapes.ts";
import { evaluate } from "./evaluate.ts";
import { explainVerdict } from "./explain.ts";
import type { Path } from "./fields.ts";
import { formatSelector } from "./format.ts";
import type { ConnectionEnd, Policy, PolicyTest, Selector, Subject } from "./model.ts";
import { listPeerSelectors } from "./peer-selectors.ts";
import { formatPortRule, readProbedPort, resolvePort } from "./port.ts";
import { formatSubject, matchesPeer, RANK, rankSelector, selects } from "./selector.ts";
import { createSubjectFinder } from "./subject-finder.ts";
import { listPoliciesForTests } from "./tests.ts";

const MAX_NAMES_SHOWN = 5;
/** The number of different running tasks per end with which a test is repeated. */
const MAX_TESTED_WORKLOADS = 4;

/** A valid part of a policy that probably does not do what its author expects. */
export interface PolicyWarning {
  readonly policy: string;
  readonly path: Path;
  readonly message: string;
}

export interface RunningTasks {
  readonly workloads: readonly Subject[];
  readonly hostMode: readonly Subject[];
  /** See `listExposures`. */
  readonly exposures: readonly Subject[];
  /** The names of the overlays. Policies are enforced only on those. */
  readonly overlays: ReadonlySet<string>;
  /** Absent if policies do not restrict the connections to Mesos agents. */
  readonly executors?: Executors | undefined;
}

/** The Mesos executors, which connect to their agent from inside the task's container. */
export interface Executors {
  readonly port: number;
  /** The IDs of the workloads that have such an executor. */
  readonly workloads: ReadonlySet<string>;
  /** The address of the Mesos agent by node ID. */
  readonly addresses: ReadonlyMap<string, string>;
  /** True if the cluster uses Mesos, so that tasks that do not run yet may have such an executor. */
  readonly areExpected: boolean;
}

/** The running tasks, prepared for many lookups. */
interface TaskFinder extends Omit<RunningTasks, "workloads"> {
  /** By default, matches as the `tasks` of a policy do. */
  select(selector: Selector, matches?: typeof selects): readonly Subject[];
  hasPeer(selector: Selector): boolean;
  listNames(): ReadonlySet<string>;
  /** Each `SERVICE.GROUP`, with its service. */
  listServices(): ReadonlyMap<string, string | undefined>;
}

/**
 * Reviews the policies in `reviewed`, which are part of `all`. Without `running`, only the documents are examined.
 * Warnings must not delay a change indefinitely, so the review ends once `isLate` returns true. Yields after each step;
 * see `runSliced`.
 */
export function* findWarnings(
  reviewed: readonly Policy[],
  all: readonly Policy[],
  running?: RunningTasks,
  isLate = (): boolean => false,
): Generator<void, PolicyWarning[]> {
  const warnings: PolicyWarning[] = [];
  const tasks = running && createTaskFinder(running);
  const inForce = listPoliciesForTests(all);
  for (const policy of reviewed) {
    const warn = (path: Path, message: string | undefined): void => {
      if (message !== undefined) warnings.push({ policy: policy.name, path, message });
    };
    if (isLate()) {
      warn(["name"], "the time for warnings ran out, so this policy and the following ones were not reviewed");
      break;
    }
    for (const { path, selector } of listPeerSelectors(policy)) warn(path, reviewLabels(selector));
    if (tasks !== undefined) yield* compareWithTasks(inForce[policy.mode], policy, tasks, warn);
    yield;
  }
  return warnings;
}

function* compareWithTasks(
  policies: readonly Policy[],
  policy: Policy,
  tasks: TaskFinder,
  warn: (path: Path, message: string | undefined) => void,
): Generator<void> {
  for (const message of reviewSubject(policy, tasks)) warn(["tasks"], message);
  for (const { path, selector } of listPeerSelectors(policy)) {
    yield;
    warn(path, reviewPeer(selector, tasks));
  }
  for (const { path, message } of reviewPortNames(policy, tasks)) warn(path, message);
  warn(["egress"], yield* reviewExecutors(policies, policy, tasks));
  for (const [index, test] of policy.tests.entries()) {
    warn(["tests", index], yield* reviewTest(policies, policy, test, tasks));
  }
}

function createTaskFinder({ workloads, ...rest }: RunningTasks): TaskFinder {
  const find = createSubjectFinder(workloads);
  const keys = new Map<Subject, string>();
  return {
    ...rest,
    select: (selector, matches = selects) =>
      withoutReplicas(
        find(selector).filter((each) => matches(selector, each)),
        keys,
      ),
    hasPeer: (selector) => find(selector).some((each) => matchesPeer(selector, each)),
    listServices: memoLast(() => new Map(workloads.map((workload) => [formatSubject(workload), workload.service]))),
    listNames: memoLast(() => new Set(workloads.flatMap(({ name }) => name ?? []))),
  };
}

/** Keeps one of the workloads that no selector or port name can distinguish. `keys` is a cache. */
function withoutReplicas(workloads: readonly Subject[], keys: Map<Subject, string>): Subject[] {
  const keyOf = (subject: Subject): string => {
    const { framework, name, network, groups, labels, origin } = subject;
    const ports = subject.ports.map(({ host: _, ...port }) => port);
    return JSON.stringify([formatSubject(subject), framework, name, network, groups, labels, origin, ports]);
  };
  return [...new Map(workloads.map((workload) => [keys.getOrInsertComputed(workload, keyOf), workload])).values()];
}

function* reviewSubject(policy: Policy, tasks: TaskFinder): Generator<string> {
  const selector = policy.tasks;
  const selected = tasks.select(selector);
  const escaped = describeEscape(policy, tasks.exposures);
  if (selected.length === 0 && escaped === undefined) yield describeUnmatched(selector, tasks);
  // For an enforced policy, this is an error.
  if (escaped !== undefined && policy.mode === "audit") yield `the policy ${escaped}`;
  const fallbacks = selected.filter((subject) => rankSelector(selector, subject) !== RANK.firm);
  if (fallbacks.length > 0) {
    yield `because of image labels or dcos.framework, the policy is only a fallback, which other policies replace, for: ${listNames(fallbacks)}`;
  }
}

function reviewPortNames({ tasks, ingress = [] }: Policy, { select }: TaskFinder) {
  const servers = select(tasks);
  return ingress.flatMap(({ ports = [] }, rule) =>
    ports.flatMap((port, index) => {
      if (port.kind !== "name" || servers.length === 0) return [];
      if (servers.some((server) => resolvePort(port, server.ports) !== undefined)) return [];
      return {
        path: ["ingress", rule, "ports", index],
        message: `no selected task has the port ${formatPortRule(port)}`,
      };
    }),
  );
}

function* reviewExecutors(
  policies: readonly Policy[],
  policy: Policy,
  { select, overlays, executors }: TaskFinder,
): Generator<void, string | undefined> {
  if (policy.egress === undefined || !executors?.areExpected) return undefined;
  const { port, workloads, addresses } = executors;
  const isRefused = (deciding: readonly Policy[], workload: Subject): boolean => {
    const address = addresses.get(workload.node);
    const server: ConnectionEnd = { kind: "node", node: workload.node, ...(address !== undefined && { address }) };
    return !evaluate(deciding, { client: { kind: "workload", workload }, server, protocol: "tcp", port }).allowed;
  };
  const explain = (tasks: string): string =>
    `no rule lets the executors of ${tasks} reach their Mesos agent; unless they already use domain sockets, allow "nodes" on tcp/${port}, ${EXECUTOR_REMEDY}`;
  const selected = select(policy.tasks);
  if (selected.length === 0) {
    const [node = ""] = addresses.keys();
    const future: Subject = { id: "", node, groups: [], labels: {}, addresses: [], ports: [] };
    return isRefused([...policies, { ...policy, mode: "enforce", tasks: {} }], future)
      ? explain("Mesos tasks")
      : undefined;
  }
  const refused: Subject[] = [];
  for (const workload of selected.filter(({ id, network = "" }) => workloads.has(id) && overlays.has(network))) {
    if (isRefused(policies, workload)) refused.push(workload);
    yield;
  }
  return refused.length === 0 ? undefined : explain(listNames(refused));
}

function reviewLabels(selector: Selector): string | undefined {
  const isBound = [selector.framework, selector.network].some((match) => match !== undefined && !match.negated);
  const hasGroup = selector.service?.negated === false && selector.service.values.every((each) => each.includes("."));
  if (isBound || hasGroup || selector.labels === undefined) return undefined;
  return `any task can give itself the labels in ${formatSelector(selector)}; add "framework", "network" or a "service" with its group to this peer`;
}

function reviewPeer(selector: Selector, tasks: TaskFinder): string | undefined {
  const { hostMode } = tasks;
  const isEveryTask = Object.keys(selector).length === 0;
  const onHost = isEveryTask ? [] : hostMode.filter((task) => matchesPeer(selector, task));
  if (onHost.length > 0) {
    return `tasks in host mode count as their node, so only the peer "nodes" matches them: ${listNames(onHost)}`;
  }
  if (isEveryTask || tasks.hasPeer(selector)) return undefined;
  return describeUnmatched(selector, tasks);
}

/** A policy uses a task's discovery name, which frameworks derive from the task's name with other delimiters. */
function describeUnmatched(selector: Selector, tasks: TaskFinder): string {
  const [names, services] = [tasks.listNames(), tasks.listServices()];
  const unmatched = `${formatSelector(selector)} matches no running task`;
  const [wanted] = selector.service?.negated === false ? selector.service.values : [];
  if (wanted !== undefined && !services.has(wanted)) {
    // A service whose name has a dot matches only together with its group.
    const dotted = wanted.includes(".") ? services.entries().find(([, service]) => service === wanted)?.[0] : undefined;
    const closest = dotted ?? findClosestMatch(wanted, new Set(services.keys()));
    if (closest !== undefined) return `${unmatched}; did you mean the service ${closest}?`;
  }
  const toWords = (name: string): string => name.replaceAll(/[^a-z\d]+/gi, " ").trim();
  const unknown = (selector.name?.values ?? []).filter((name) => !names.has(name)).map(toWords);
  const similar = unknown.length === 0 ? undefined : names.values().find((name) => unknown.includes(toWords(name)));
  return similar ? `${unmatched}; did you mean the name ${similar}?` : unmatched;
}

/** Repeats a test with running tasks, which can have more labels and named ports than the test mentions. */
function* reviewTest(
  policies: readonly Policy[],
  owner: Policy,
  test: PolicyTest,
  { select }: TaskFinder,
): Generator<void, string | undefined> {
  const [clients = [], servers = []] = [test.from, test.to].map((end): ConnectionEnd[] => {
    if (end?.kind === "address") return [{ kind: "external", address: end.address }];
    if (end?.kind === "nodes") return [];
    return (end === undefined ? select(owner.tasks) : select(end.selector, matchesPeer))
      .slice(0, MAX_TESTED_WORKLOADS)
      .map((workload) => ({ kind: "workload", workload, address: workload.addresses[0] ?? "" }));
  });
  if (clients.length === 0 || servers.length === 0) return undefined;
  const probed = readProbedPort(test.port, []);
  const ends = [...clients, ...servers].flatMap((end) => (end.kind === "workload" ? end.workload : []));
  const relevant = policies.filter(({ tasks }) => ends.some((workload) => selects(tasks, workload)));
  for (const [client, server] of clients.flatMap((from) => servers.map((to) => [from, to] as const))) {
    yield;
    const port = resolvePort(probed, server.kind === "workload" ? server.workload.ports : []);
    if (port === undefined || client.address === server.address) continue;
    const verdict = evaluate(relevant, { client, server, protocol: probed.protocol, port });
    if (verdict.allowed === (test.expect === "allowed")) continue;
    const route = `${formatEnd(client)} to ${formatEnd(server)}`;
    const outcome = `${verdict.allowed ? "allowed" : "refused"}: ${explainVerdict(policies, verdict)}`;
    return `among the running tasks that match this test, the connection from ${route} is ${outcome}`;
  }
  return undefined;
}

function formatEnd(end: ConnectionEnd): string {
  return end.kind === "workload" ? formatSubject(end.workload) : (end.address ?? "");
}

function listNames(workloads: readonly Subject[]): string {
  return formatList([...new Set(workloads.map(formatSubject))].sort(), MAX_NAMES_SHOWN);
}
