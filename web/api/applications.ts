import type { ApiState } from "../../agent/http/state.ts";
import { chooseTaskAt } from "../../inventory/find.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { formatService } from "../../inventory/workload.ts";
import { explainOutage, explainServer, isInService, type ServerEntry } from "../../l7lb/report.ts";
import { formatList } from "../../lib/log.ts";
import { compareText } from "../../lib/text/compare.ts";
import {
  type BalancerNode,
  type Balancers,
  readBalancers,
  type SharedBackend,
  type SharedProblem,
} from "./balancers.ts";
import {
  assessUnserved,
  type LabeledApplication,
  listLabeledApplications,
  listRequestedHosts,
} from "./labeled-applications.ts";
import { buildLink } from "./link.ts";
import { indexTasksById } from "./problems.ts";
import type { OptionalLink } from "./shape.ts";
import {
  type Assessment,
  affectsOwner,
  assessAs,
  assessBackends,
  assessFindings,
  combine,
  OK,
  rankCondition,
  type Verdicts,
} from "./verdicts.ts";

/** Stands for the pool of an application that has no backend. No pool can have this name. */
export const NO_POOL = "-";

export interface Server {
  readonly entry: ServerEntry;
  readonly fact: RegisteredTask | undefined;
  readonly assessment: Assessment;
}

/** A backend of the cluster's load balancers, or a labeled application that has none. */
export interface Application {
  readonly pool: string;
  readonly backend: string;
  /** `SERVICE.GROUP` of the tasks, or else the backend. */
  readonly name: string;
  readonly routes: readonly OptionalLink[];
  readonly assessment: Assessment;
  /** According to the node on which the application is in the worst state. */
  readonly servers: readonly Server[];
  readonly tasks: readonly RegisteredTask[];
  /** The nodes that serve the application, the one in the worst state first. */
  readonly nodes: readonly BalancerNode[];
  readonly problems: readonly SharedProblem[];
}

export interface Applications {
  readonly balancers: Balancers;
  /** Failing applications first. */
  readonly applications: readonly Application[];
  /** The problems that concern no application. */
  readonly otherProblems: readonly SharedProblem[];
}

/** Joins the reports of all load balancers with the labels of all tasks. */
export async function listApplications(state: ApiState, verdicts: Verdicts): Promise<Applications> {
  const balancers = await readBalancers(state);
  const labeled = listLabeledApplications(state.facts().inventory.registrations);
  const byObject = Map.groupBy(balancers.problems, ({ object }) => object);
  const labelProblems = new Map<string, readonly SharedProblem[]>();
  const namesakes = Map.groupBy(labeled, ({ id }) => id);
  for (const application of labeled) {
    const all = byObject.get(application.id) ?? [];
    const problems = all.filter((problem) => concerns(problem, application, namesakes.get(application.id) ?? []));
    if (problems.length > 0) for (const { key } of application.tasks) labelProblems.set(key, problems);
  }
  const variants = Map.groupBy(balancers.backends, ({ pool, backend }) => `${pool}\n${backend.name}`);
  // A service keeps its backend after all of its routes have been refused.
  const isCutOff = ({ pool, routes, tasks }: Application): boolean =>
    routes.length === 0 &&
    tasks.some(({ key }) => labelProblems.get(key)?.some((each) => each.pool === pool && !each.isNote));
  const served = [...variants.values()]
    .flatMap((group) => mergeVariants(group, state, verdicts) ?? [])
    .filter((each) => !isCutOff(each));
  const servedTasks = new Set(served.flatMap(({ tasks }) => tasks.map(({ key }) => key)));
  const unserved = labeled.filter(({ tasks }) => !tasks.some(({ key }) => servedTasks.has(key)));
  const applications = [...served, ...unserved.map((each) => describeUnserved(each, balancers))].map((each) => {
    const own = each.pool === NO_POOL ? [] : (byObject.get(each.backend) ?? []);
    const all = new Set([...own, ...each.tasks.flatMap(({ key }) => labelProblems.get(key) ?? [])]);
    return addProblems(
      each,
      [...all].filter(({ pool }) => each.pool === NO_POOL || pool === each.pool),
    );
  });
  const assigned = new Set(applications.flatMap(({ problems }) => problems));
  applications.sort(
    (a, b) =>
      rankCondition(a.assessment) - rankCondition(b.assessment) ||
      compareText(a.name, b.name) ||
      compareText(a.backend, b.backend),
  );
  return { balancers, applications, otherProblems: balancers.problems.filter((problem) => !assigned.has(problem)) };
}

export function linkApplication({ pool, backend }: Application): string {
  return buildLink("l7", pool, backend);
}

/** Returns the application's first hostname, or else its name. */
export function labelApplication({ routes, name }: Application): string {
  return routes.find(({ link }) => link !== undefined)?.text ?? name;
}

export function formatProblem({ at, problem }: SharedProblem): string {
  return at === undefined ? problem : `${at} ${problem}`;
}

export function isServing(server: ServerEntry): boolean {
  return isInService(server) && server.haproxy !== "unknown";
}

/** A problem names no framework, so its label decides between the applications that have one ID. */
function concerns({ at = "" }: SharedProblem, own: LabeledApplication, all: readonly LabeledApplication[]): boolean {
  const hasLabel = ({ tasks }: LabeledApplication): boolean =>
    tasks.some(({ body }) => Object.hasOwn(body.l7?.values ?? {}, at));
  return hasLabel(own) || !all.some(hasLabel);
}

function addProblems(application: Application, problems: readonly SharedProblem[]): Application {
  const [first] = problems;
  if (first === undefined) return application;
  const assessment =
    application.pool === NO_POOL
      ? assessAs("failing", `not served: ${formatProblem(first)}`)
      : combine(application.assessment, assessAs("degraded", formatProblem(first)));
  return { ...application, assessment, problems };
}

function describeUnserved(application: LabeledApplication, balancers: Balancers): Application {
  const { group, id, tasks } = application;
  return {
    pool: NO_POOL,
    backend: `${group}:${id}`,
    name: formatService(tasks[0]),
    routes: listRequestedHosts(tasks[0]).map(toRoute),
    assessment: assessUnserved(application, balancers),
    servers: [],
    tasks,
    nodes: [],
    problems: [],
  };
}

/** If the nodes disagree about a backend, the worst state is shown with the names of its nodes. */
function mergeVariants(group: readonly SharedBackend[], state: ApiState, verdicts: Verdicts): Application | undefined {
  const variants = group
    .map((variant) => ({ ...variant, ...assessVariant(variant, state, verdicts) }))
    .sort((a, b) => rankCondition(a.assessment) - rankCondition(b.assessment));
  const [worst] = variants;
  if (worst === undefined) return undefined;
  const affected = variants.filter(({ assessment }) => assessment.condition === worst.assessment.condition);
  const names = affected.flatMap(({ nodes }) => nodes.map(({ name }) => name)).sort(compareText);
  const where = affected.length < variants.length ? `on ${formatList(names, 3)}: ` : "";
  const tasks = [...new Set(variants.flatMap(({ servers }) => servers.flatMap(({ fact }) => fact ?? [])))];
  return {
    pool: worst.pool,
    backend: worst.backend.name,
    name: tasks[0] === undefined ? worst.backend.name : formatService(tasks[0]),
    routes: [...new Set(variants.flatMap(({ backend }) => backend.reachedBy))].map(toRoute),
    assessment: { ...worst.assessment, state: where + worst.assessment.state },
    servers: worst.servers,
    tasks,
    nodes: variants.flatMap(({ nodes }) => nodes),
    problems: [],
  };
}

function assessVariant(
  variant: SharedBackend,
  state: ApiState,
  verdicts: Verdicts,
): Pick<Application, "servers" | "assessment"> {
  const { backend, nodes } = variant;
  const isLocal = nodes[0]?.id === state.self.id;
  const servers = backend.servers.map((entry): Server => {
    const candidates = indexTasksById(state.facts().inventory.registrations).get(entry.task) ?? [];
    const fact = chooseTaskAt(candidates, entry.ip);
    // Another node's requests do not take this node's path to the task.
    const task = fact === undefined ? OK : verdicts.assessBackend(fact, isLocal);
    return { entry, fact, assessment: combine(task, assessServer(entry)) };
  });
  const hostnames = backend.reachedBy.map(toRoute).flatMap(({ text, link }) => (link && text.split("/")[0]) ?? []);
  // A server that HAProxy has marked down still counts, unlike one that was taken out of service on purpose.
  const wanted = servers.filter(({ entry }) => isServing(entry) || (entry.weight > 0 && entry.health === "down"));
  const assessment = combine(
    assessBackends(wanted.map((server) => server.assessment)),
    assessHaproxy(variant),
    assessFindings(isLocal ? verdicts.about("hostname", ...hostnames).filter(affectsOwner) : []),
  );
  return { servers, assessment };
}

function assessServer(entry: ServerEntry): Assessment {
  if (!isServing(entry)) return assessAs(entry.health === "down" ? "failing" : "degraded", explainServer(entry));
  return entry.connectError === undefined ? OK : assessAs("failing", `HAProxy cannot connect: ${entry.connectError}`);
}

function assessHaproxy({ failure, backend }: SharedBackend): Assessment {
  const { servers } = backend;
  if (servers.length === 0) return assessAs("failing", "no running tasks");
  if (!servers.some(isServing)) return assessAs("failing", explainOutage(backend) ?? "not configured in HAProxy");
  if (failure !== undefined) return assessAs("degraded", failure);
  const isUpdatePending = servers.some(({ haproxy }) => haproxy === "missing" || haproxy === "differs");
  return isUpdatePending ? assessAs("degraded", "HAProxy update pending") : OK;
}

/** Links a route that has a hostname. A route of a pool definition starts with its listener: `:80 shop.example`. */
function toRoute(route: string): OptionalLink {
  const text = route.split(" ").at(-1) ?? route;
  return /^[\w.-]+(?:\/|$)/.test(text) ? { text, link: buildLink("l7", text) } : { text: route };
}
