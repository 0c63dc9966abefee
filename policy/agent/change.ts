import type { Config } from "../../agent/config/config.ts";
import { requireSynced } from "../../cluster/change-support.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import { listDnsAddresses } from "../../cluster/networks/name-servers.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { formatIp } from "../../lib/address.ts";
import { DEFAULT_MESOS_AGENT_PORT, findMesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";
import { NetError } from "../../lib/error.ts";
import { truncateList } from "../../lib/log.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import type { Services } from "../../lib/services.ts";
import { compareText } from "../../lib/text/compare.ts";
import { formatCount } from "../../lib/text/count.ts";
import type { ChangedPolicy, PolicyChangeBody, PolicyRequest, PolicyReview } from "../api/policies.ts";
import { diffPolicy, unknownPolicyError } from "../change.ts";
import { parsePolicy } from "../document.ts";
import { ESCAPE_REMEDY, type Escape, findEscapes, formatEscape } from "../escapes.ts";
import { PolicyError } from "../fields.ts";
import type { Policy } from "../model.ts";
import type { IndexedSubject } from "../subjects.ts";
import { runTests, type TestResult, type TestTopology } from "../tests.ts";
import { type Executors, findWarnings } from "../warnings.ts";
import type { PolicyChange, PolicyStore } from "./policy-store.ts";
import type { SharedSubjects } from "./subjects.ts";

export interface ChangeContext extends Pick<Services, "log" | "clock"> {
  readonly source: ClusterSource;
  readonly store: PolicyStore;
  readonly workloads: SharedSubjects;
  readonly config: Pick<Config, "dns_addresses" | "mesos_agent" | "mesos_agent_access" | "mesos_master">;
}

const TRIED = "change the policies";
const MAX_NAMES_LOGGED = 20;
/** A review must end early enough that a change is not stored after its request has timed out. */
const REVIEW_LIMIT_MS = 20_000;
const WARNINGS_LIMIT_MS = 3000;

/** Validates, tests and stores a change as a whole. A dry run returns failed tests and escapes instead of throwing. */
export async function changePolicies(context: ChangeContext, request: PolicyRequest): Promise<PolicyChangeBody> {
  const { source, store, clock, log } = context;
  const deadline = clock.monotonic() + REVIEW_LIMIT_MS;
  const applied = await runSliced(parseAll(request.apply), clock);
  requireAllPolicies(source);
  const operation = source.definition.changes.open({ tried: TRIED, force: request.force });
  await operation.admit();
  for (;;) {
    const before = store.current();
    const { change, changes, after } = planChange(store, applied, request);
    const review = await reviewPolicies(context, applied, after, deadline);
    // The tests must cover the policies that the change is combined with.
    if (store.current() !== before) continue;
    if (request.dryRun) {
      store.prepare(change);
      return { dryRun: true, revision: store.current().revision, changes, ...review };
    }
    requirePassed(review.tests);
    requireEnforceable(review.escapes ?? [], applied);
    let isOutdated = false;
    await operation.store("policy", () => {
      isOutdated = store.current() !== before;
      if (isOutdated) return [];
      if (change.put.length + change.remove.length > 0) store.write(change);
      // Deployment tools apply the same policies again and again, which needs no records in an undisturbed cluster.
      return changes.flatMap(({ name, action }) =>
        action !== "none" || source.definition.changes.mayBeContested("policy", name) ? name : [],
      );
    });
    if (isOutdated) continue;
    const names = changes.flatMap(({ name, action }) => (action === "none" ? [] : `${action} ${name}`));
    if (names.length > 0) log.info("network policies changed", { changes: truncateList(names, MAX_NAMES_LOGGED) });
    const receipt = await operation.confirm();
    return { dryRun: false, revision: store.current().revision, changes, ...review, receipt };
  }
}

/** Runs the tests and finds the escapes of all policies, and looks for warnings in the `reviewed` policies. */
export async function reviewPolicies(
  { source, workloads, clock, config }: ChangeContext,
  reviewed: readonly Policy[],
  all: readonly Policy[],
  deadline = clock.monotonic() + REVIEW_LIMIT_MS,
): Promise<PolicyReview> {
  const run = <T>(steps: Iterator<unknown, T>): Promise<T> => {
    const next = (): IteratorResult<unknown, T> => {
      if (clock.monotonic() <= deadline) return steps.next();
      const reason = `the tests took longer than ${REVIEW_LIMIT_MS / 1000} s`;
      throw new NetError("timeout", {
        tried: "test the policies",
        reason,
        remedy: "nothing was changed; use fewer tests",
      });
    };
    return runSliced({ next }, clock);
  };
  const cluster = source.current()?.cluster;
  const tests = await run(runTests(all, toTopology(cluster, config)));
  const overlays = new Set(cluster?.overlays.map(({ name }) => name));
  return workloads.use(async (index) => {
    const [indexed, exposures] = [[...index.all()], index.exposures()];
    const escapes = await run(findEscapes(all, exposures));
    const executors = describeExecutors(source, config, indexed);
    const running = { workloads: indexed, hostMode: [...index.hostModeTasks()], exposures, overlays, executors };
    const until = Math.min(deadline, clock.monotonic() + WARNINGS_LIMIT_MS);
    const warnings = await runSliced(
      findWarnings(reviewed, all, running, () => clock.monotonic() > until),
      clock,
    );
    return { tests, warnings, ...(escapes.length > 0 && { escapes }) };
  });
}

/** Assumes that all nodes have this node's Mesos port and `mesos_agent_access`. */
function describeExecutors(
  source: ClusterSource,
  config: ChangeContext["config"],
  all: readonly IndexedSubject[],
): Executors | undefined {
  if (config.mesos_agent_access === "open") return undefined;
  const agent = findMesosAgentPort(config);
  const tasks = source.facts.view.snapshot().inventory.registrations;
  // The executor of the Docker containerizer runs on the host.
  const withExecutor = all.filter(({ workloadId }) => tasks.get(workloadId)?.body.runtime === "mesos");
  return {
    port: agent?.port ?? DEFAULT_MESOS_AGENT_PORT,
    workloads: new Set(withExecutor.map(({ id }) => id)),
    addresses: new Map(source.current()?.cluster.nodes.map(({ name, address }) => [name, formatIp(address)])),
    areExpected: withExecutor.length > 0 || agent !== undefined || config.mesos_master !== "",
  };
}

function* parseAll(documents: readonly unknown[]): Generator<void, Policy[]> {
  const policies = new Map<string, Policy>();
  for (const [index, document] of documents.entries()) {
    try {
      const policy = parsePolicy(document);
      if (policies.has(policy.name)) throw new PolicyError(["name"], `${policy.name} is defined twice`);
      policies.set(policy.name, policy);
    } catch (error) {
      if (!(error instanceof PolicyError)) throw error;
      throw new NetError("invalid", { tried: TRIED, reason: `apply[${index}]: ${error.message}` });
    }
    yield;
  }
  return [...policies.values()];
}

function requireAllPolicies(source: ClusterSource): void {
  requireSynced(source, TRIED);
  if (source.definition.storage.unrecoveredFile() === undefined) return;
  const reason = "this node's copy of the cluster definition is damaged";
  throw new NetError("unavailable", { tried: TRIED, reason, remedy: "follow `dcos-net status`, or use another node" });
}

interface Plan {
  readonly change: PolicyChange;
  readonly changes: readonly ChangedPolicy[];
  /** All policies after the change, sorted by name. */
  readonly after: readonly Policy[];
}

function planChange(store: PolicyStore, applied: readonly Policy[], request: PolicyRequest): Plan {
  const names = store.names();
  const remove = listRemovals(names, new Set(applied.map(({ name }) => name)), request);
  const policies = new Map(store.current().policies.map((policy) => [policy.name, policy]));
  // A policy that was read only in part can equal the new version and still differ in storage.
  const isReadable = store.problems().length === 0;
  const put: Policy[] = [];
  const changes = applied.map((policy): ChangedPolicy => {
    const { name } = policy;
    const before = policies.get(name);
    if (isReadable && Bun.deepEquals(before, policy)) return { name, action: "none", diff: [] };
    put.push(policy);
    policies.set(name, policy);
    return { name, action: before === undefined ? "create" : "update", diff: diffPolicy(before, policy) };
  });
  for (const name of remove) {
    changes.push({ name, action: "remove", diff: diffPolicy(policies.get(name), undefined) });
    policies.delete(name);
  }
  const after = [...policies.values()].sort((a, b) => compareText(a.name, b.name));
  return { change: { put, remove }, changes, after };
}

function listRemovals(stored: readonly string[], applied: ReadonlySet<string>, request: PolicyRequest): string[] {
  const invalid = (reason: string): NetError => new NetError("invalid", { tried: TRIED, reason });
  if (applied.size === 0 && request.prune) throw invalid("prune needs at least one policy to apply");
  if (applied.size + request.remove.length === 0) throw invalid("the request names no policy");
  const known = new Set(stored);
  for (const name of request.remove) {
    if (applied.has(name)) throw invalid(`the request both applies and removes policy ${name}`);
    if (!known.has(name)) throw unknownPolicyError(TRIED, name, stored);
  }
  return request.prune ? stored.filter((name) => !applied.has(name)) : [...new Set(request.remove)];
}

function requirePassed(tests: readonly TestResult[]): void {
  const failed = tests.filter(({ failure }) => failure !== undefined);
  const [first] = failed;
  if (first === undefined) return;
  const example = `test ${first.index + 1} of policy ${first.policy}: ${first.failure}`;
  const reason = `${formatCount(failed.length, "test")} would fail, starting with ${example}`;
  throw new NetError("conflict", {
    tried: TRIED,
    reason,
    remedy: "correct the rules or the tests; nothing was changed",
  });
}

/** A workload that escapes one policy must not keep the others from being changed. */
function requireEnforceable(escapes: readonly Escape[], applied: readonly Policy[]): void {
  const names = new Set(applied.map(({ name }) => name));
  const first = escapes.find(({ policy }) => names.has(policy));
  if (first === undefined) return;
  const remedy = `${ESCAPE_REMEDY}; nothing was changed`;
  throw new NetError("conflict", { tried: TRIED, reason: formatEscape(first), remedy });
}

export function toTopology(cluster: Cluster | undefined, config: ChangeContext["config"]): TestTopology {
  const { overlays = [], nodes = [] } = cluster ?? {};
  return {
    networks: overlays.flatMap(({ name, v4, v6 }) =>
      [v4, v6].flatMap((range) => (range ? { name, prefix: range.subnet } : [])),
    ),
    dns: listDnsAddresses(config).map(formatIp),
    nodeAddresses: {
      client: nodes.map(({ vtep }) => formatIp(vtep.ip.ip)),
      server: nodes.map(({ address }) => formatIp(address)),
    },
  };
}
