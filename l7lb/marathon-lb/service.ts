import type { Task } from "../../inventory/task.ts";
import type { Backend, Check, Frontend, HttpOptions, Mode, Route } from "../pool.ts";
import { type DefinedCheck, type Definition, isMarathonTask, listTaskPorts } from "./application.ts";
import {
  auditLabels,
  describeDifferences,
  describeUnreachablePort,
  findMisspelledAccessLabels,
  findOverflow,
} from "./audit.ts";
import { type PortPlan, planPorts } from "./edge-labels.ts";
import { addDefaultGroup, listHostnameIndexes, reviewHostnamePorts, usesHostnameLabel } from "./hostname-label.ts";
import { preferHttps } from "./https.ts";
import {
  isExposed,
  type LabelProblem,
  type Labels,
  type PortLabels,
  parseGroups,
  readPort,
  readTaskLabels,
} from "./port.ts";
import { buildServers, findUnprotected, type Instance } from "./servers.ts";
import { resolveCertificates } from "./service-tls.ts";
import type { StandaloneOptions } from "./standalone-options.ts";
import { applyTemplates, type TemplateRules } from "./templates/apply.ts";
import { redirectRootOfHosts } from "./templates/root-redirect.ts";
import type { BalancedApplication } from "./unit.ts";

/** The cookie that marathon-lb uses for sticky sessions. */
const COOKIE = "mesosphere_server_id";
const HSTS_SECONDS = 15_768_000;

/** An application with its effective labels and its tasks. */
export interface ApplicationState {
  readonly application: BalancedApplication;
  readonly labels: Readonly<Record<string, string>>;
  readonly definition: Definition | undefined;
  /** Distinguishes the backends of a service while it has several versions. */
  readonly version?: string;
  readonly instances: readonly Instance[];
}

export interface ServiceOptions {
  /** The groups that the load balancer serves. `*` matches all groups. */
  readonly groups: readonly string[];
  /** Serve only ports that a label explicitly enables. */
  readonly strict: boolean;
  /** Allows template labels, which contain raw configuration lines. */
  readonly templates?: boolean;
  /** Reaches a task on a container network at its host port, unlike marathon-lb. */
  readonly usesHostPorts?: boolean;
  /** Set if the load balancer replaces marathon-lb and follows its defaults. */
  readonly standalone?: StandaloneOptions | undefined;
  /** Resolves a certificate's file name to an absolute path. Returns undefined if it does not exist. */
  readonly certificate: (name: string) => string | undefined;
}

/** One load-balanced application port. */
export interface Service extends TemplateRules {
  readonly application: BalancedApplication;
  readonly index: number;
  /** The port's load balancer groups that this load balancer serves. */
  readonly groups: readonly string[];
  readonly backend: Backend;
  /** The frontend that listens on the service port. Absent if there is no service port. */
  readonly frontend?: Frontend;
  readonly routes: readonly Route[];
  /** The labels that also restrict the application ID port if the service has no hostname or no service port. */
  readonly limits: Pick<PortLabels, "address" | "paths" | "ignoreCase">;
  readonly isMarathon: boolean;
  /** True if an earlier port is closed. This port must not replace it on the application ID port. */
  readonly followsClosedPort?: boolean;
  /** The labels that define the service port and the hostnames, for problem reports. */
  readonly labelNames: { readonly port: string; readonly hosts: string };
}

export interface Services {
  readonly services: readonly Service[];
  readonly problems: readonly LabelProblem[];
  readonly closures?: readonly Closure[];
}

/** A port that a problem has disabled or left without routes, with the hostnames that the port would serve. */
interface Closure {
  readonly hosts: readonly string[];
  readonly problem: LabelProblem;
}

/**
 * Builds one service for each application port in the served groups. Invalid labels are reported and do not affect
 * other ports.
 */
export function buildServices(appState: ApplicationState, options: ServiceOptions): Services {
  const built = buildWithHostnameLabel(appState, options);
  const unrouted = listUnroutedPorts(appState.labels, built);
  return unrouted.length === 0 ? built : { ...built, closures: [...(built.closures ?? []), ...unrouted] };
}

/** Finds the ports whose hostnames have no route because of the port, its mode or a missing group. */
function listUnroutedPorts(labels: Labels, { services, problems }: Services): Closure[] {
  if (problems.length === 0) return [];
  return listHostnameIndexes(labels).flatMap((index) => {
    if (services.some((service) => service.index === index && service.routes.length > 0)) return [];
    const causes = ["HAPROXY_GROUP", `HAPROXY_${index}_VHOST`, `HAPROXY_${index}_PORT`];
    const [problem] = causes.flatMap((cause) => problems.filter(({ label }) => label === cause));
    return problem === undefined ? [] : { hosts: readPort(labels, index, ignoreProblem).hosts, problem };
  });
}

function buildWithHostnameLabel(appState: ApplicationState, options: ServiceOptions): Services {
  const { instances } = appState;
  const isOptional = options.standalone === undefined;
  const tasks = instances.map(({ fact }) => fact.body);
  if (!isOptional || !usesHostnameLabel(appState.labels, tasks)) return buildPorts(appState, options);
  const labels = addDefaultGroup(appState.labels);
  const built = buildPorts({ ...appState, labels }, options);
  if (!selectsGroups(labels, options.groups)) return built;
  const isPortServed = (index: number): boolean => isServed(readPort(labels, index, ignoreProblem), options);
  return { ...built, problems: reviewHostnamePorts(labels, instances, built.problems, isPortServed) };
}

/** Returns the valid hostnames that a task's labels request from this load balancer, even if it cannot serve them. */
export function listRequestedHostnames(task: Task, options: Pick<ServiceOptions, "groups" | "strict">): string[] {
  const own = readTaskLabels(task.l7);
  const labels = usesHostnameLabel(own, [task]) ? addDefaultGroup(own) : own;
  const ports = listHostnameIndexes(labels).map((index) => readPort(labels, index, ignoreProblem));
  return ports.flatMap((port) => (isServed(port, options) ? port.hosts : []));
}

function ignoreProblem(): void {}

function buildPorts(appState: ApplicationState, options: ServiceOptions): Services {
  const { labels, definition, instances } = appState;
  const [first] = instances;
  const names = first === undefined ? [] : listTaskPorts(first.fact.body).map((port) => port?.name);
  const count = Math.max(
    definition?.servicePorts.length ?? 0,
    ...instances.map(({ fact }) => listTaskPorts(fact.body).length),
  );
  const services: Service[] = [];
  const problems: LabelProblem[] = [];
  const closures: Closure[] = [];
  for (const plan of planPorts(labels, names, count, options.certificate)) {
    const portProblems = [
      ...plan.problems,
      ...findOverflow(labels),
      ...findMisspelledAccessLabels(labels, plan.index, count),
    ];
    const report = (problem: LabelProblem): void => void portProblems.push(problem);
    const portLabels = readPort(plan.labels, plan.index, report);
    if (!isServed(portLabels, options)) continue;
    const findClosing = (): LabelProblem | undefined => portProblems.find(({ closes }) => closes);
    const service = findClosing() ? undefined : buildPlannedService(appState, plan, portLabels, options, report);
    const closing = findClosing();
    if (closing !== undefined) closures.push({ hosts: portLabels.hosts, problem: plan.rename(closing) });
    else if (service !== undefined)
      services.push({ ...service, ...(closures.length > 0 && { followsClosedPort: true }) });
    problems.push(...portProblems.map(plan.rename));
  }
  const hasNoGroup = listGroups(labels).length === 0;
  if (hasNoGroup || selectsGroups(labels, options.groups)) {
    const isMissingGroup = hasNoGroup && !options.groups.includes("*");
    const reported = new Set(problems.map(({ label }) => label));
    problems.push(...auditLabels(labels, count, isMissingGroup).filter(({ label }) => !reported.has(label)));
  }
  // A template that is used for several hostnames reports the same problem for each.
  const distinct = new Map(problems.map((each) => [`${each.label} ${each.problem}`, each]));
  return { services, problems: [...distinct.values()], ...(closures.length > 0 && { closures }) };
}

/** Returns the load balancer groups that an application's labels name. */
export function listGroups(labels: Labels): string[] {
  const named = Object.entries(labels).flatMap(([label, text]) =>
    /^HAPROXY_(?:\d+_)?GROUP$/.test(label) ? parseGroups(text) : [],
  );
  const template =
    isExposed(labels) && labels["HAPROXY_GROUP"] === undefined ? (labels["edgelb.template"] ?? "default") : "";
  return [...new Set([...named, ...parseGroups(template)])].filter((group) => !/\p{Cc}/u.test(group));
}

/** Returns true if a load balancer that serves `groups` is responsible for the application. */
export function selectsGroups(labels: Labels, groups: readonly string[]): boolean {
  return groups.includes("*") || listGroups(labels).some((group) => groups.includes(group));
}

function isServed({ enabled, groups }: PortLabels, options: Pick<ServiceOptions, "groups" | "strict">): boolean {
  if (!(enabled ?? !options.strict)) return false;
  return options.groups.includes("*") || groups.some((group) => options.groups.includes(group));
}

function buildPlannedService(
  appState: ApplicationState,
  plan: PortPlan,
  portLabels: PortLabels,
  options: ServiceOptions,
  report: (problem: LabelProblem) => void,
): Service | undefined {
  const { index, labels } = plan;
  const checkIndex =
    portLabels.checkIndex === undefined ? index : resolvePortIndex(portLabels.checkIndex, appState.definition, index);
  const check = findCheck(appState.definition?.checks ?? [], checkIndex);
  const service = buildService(appState, plan, { portLabels, check, checkIndex }, options, report);
  if (service === undefined) return undefined;
  const unprotected = findUnprotected(appState.instances, index);
  const entrance = `HAPROXY_${index}_${service.routes.length > 0 ? "VHOST" : "PORT"}`;
  if (unprotected !== undefined) report({ label: entrance, ...unprotected, closes: false });
  const isStandalone = options.standalone !== undefined;
  // Auto pool labels have their own reports.
  const own = { ...portLabels, hosts: `HAPROXY_${index}_VHOST` in appState.labels ? portLabels.hosts : [] };
  for (const note of describeDifferences(
    appState.labels,
    index,
    own,
    service.backend.mode,
    options.standalone !== undefined,
  ))
    report(note);
  const templated = applyTemplates(plan.finish(service), {
    labels,
    index,
    portLabels,
    check,
    applicationId: appState.application.id,
    allowsLabels: options.templates === true,
    defaults: options.standalone?.templates ?? {},
    certificate: options.certificate,
    isStandalone,
    report,
  });
  if (templated === undefined) return undefined;
  if (!appState.application.isMesos && !isStandalone)
    return preferHttps(templated, portLabels, isExposed(appState.labels), report);
  if (options.standalone === undefined) return templated;
  return { ...templated, backend: redirectRootOfHosts(templated.backend, portLabels.hosts) };
}

/** A port's parsed labels and the health check that they select. */
interface PortState {
  readonly portLabels: PortLabels;
  readonly check: DefinedCheck | undefined;
  readonly checkIndex: number;
}

function buildService(
  appState: ApplicationState,
  { index, rename }: PortPlan,
  { portLabels, check, checkIndex }: PortState,
  options: ServiceOptions,
  report: (problem: LabelProblem) => void,
): Service | undefined {
  const { application, definition, instances, labels } = appState;
  const port = portLabels.port ?? (definition?.servicePorts[index] || undefined);
  const servers = buildServers(instances, index, checkIndex, check, options.usesHostPorts !== true);
  const mode = portLabels.mode ?? inferMode(portLabels, check, checkIndex !== index);
  const modeConflict = findModeConflict(mode, portLabels, index);
  if (modeConflict !== undefined) return void report(modeConflict);
  if (servers === undefined || (mode === "tcp" && port === undefined)) {
    const reason = servers === undefined ? "no TCP port" : "no service port";
    if (instances.length > 0) for (const problem of describeUnreachablePort(labels, index, reason)) report(problem);
    return undefined;
  }
  const name = formatBackendName(appState, index, port);
  const source = { certificate: options.certificate, isStandalone: options.standalone !== undefined };
  const tls = resolveCertificates(portLabels.certificates, source, `HAPROXY_${index}_SSL_CERT`, report);
  const backend = buildBackend({ name, mode, servers }, portLabels, check, options.standalone !== undefined);
  const frontend: Frontend | undefined =
    port === undefined
      ? undefined
      : {
          name,
          address: portLabels.address,
          port,
          mode,
          by: "fallback",
          fallback: name,
          ...(tls !== undefined && { tls }),
          ...(portLabels.bindOptions !== undefined && { bindOptions: portLabels.bindOptions }),
        };
  const routes = mode === "http" ? buildRoutes(portLabels, name) : [];
  const nameLabel = (suffix: string): string => rename({ label: `HAPROXY_${index}_${suffix}` }).label;
  const labelNames = { port: nameLabel("PORT"), hosts: nameLabel("VHOST") };
  const limits = { address: portLabels.address, paths: portLabels.paths, ignoreCase: portLabels.ignoreCase };
  const isMarathon = definition !== undefined || instances.some(({ fact }) => isMarathonTask(fact.body));
  const groups = portLabels.groups.filter((group) => options.groups.includes("*") || options.groups.includes(group));
  return { application, index, groups, backend, ...(frontend && { frontend }), routes, limits, isMarathon, labelNames };
}

function buildBackend(
  base: Pick<Backend, "name" | "mode" | "servers">,
  portLabels: PortLabels,
  check: DefinedCheck | undefined,
  isStandalone: boolean,
): Backend {
  const { mode } = base;
  return {
    ...base,
    balance: portLabels.balance,
    ...(portLabels.timeoutMs !== undefined && { timeoutMs: portLabels.timeoutMs }),
    ...(portLabels.sticky && mode === "http" && { sticky: COOKIE }),
    ...(portLabels.allowed.length > 0 && { allowed: portLabels.allowed }),
    ...(check !== undefined && { check: buildCheck(check, mode) }),
    ...(mode === "http" && {
      http: buildHttpOptions(portLabels, isStandalone),
      ...(portLabels.http2 && { http2: true }),
    }),
  };
}

/** Resolves a port index. Negative values count from the end, and out-of-range values fall back to `own`. */
function resolvePortIndex(index: number, definition: Definition | undefined, own: number): number {
  const count = definition?.servicePorts.length ?? 0;
  const found = index < 0 ? index + count : index;
  return found >= 0 && found < count ? found : own;
}

function findCheck(checks: readonly DefinedCheck[], index: number): DefinedCheck | undefined {
  return checks.find(({ port, portIndex }) => port !== undefined || portIndex === index);
}

/** Returns the first access control label that requires HTTP mode, if any. */
function findHttpAccessLabel({ auth, clientCertificate, rateLimit }: PortLabels): string | undefined {
  if (auth !== undefined) return "AUTH";
  if (clientCertificate) return "CLIENT_CERTIFICATE";
  return rateLimit === undefined ? undefined : "RATE_LIMIT";
}

function findModeConflict(mode: Mode, portLabels: PortLabels, index: number): LabelProblem | undefined {
  const accessLabel = findHttpAccessLabel(portLabels);
  if (mode === "http" || accessLabel === undefined) return undefined;
  const problem = `requires HTTP, but HAPROXY_${index}_MODE is tcp`;
  return { label: `HAPROXY_${index}_${accessLabel}`, problem, remedy: "remove one of the two labels", closes: true };
}

function inferMode(portLabels: PortLabels, check: DefinedCheck | undefined, checksOtherPort: boolean): Mode {
  if (portLabels.hosts.length > 0 || findHttpAccessLabel(portLabels) !== undefined || check?.protocol === "HTTP")
    return "http";
  return checksOtherPort && check !== undefined && /HTTP/.test(check.protocol) ? "http" : "tcp";
}

function buildCheck(check: DefinedCheck, mode: Mode): Check {
  const { path, port, intervalSeconds, timeoutSeconds, maxConsecutiveFailures } = check;
  const isHttp = mode === "http" && !/TCP$/.test(check.protocol);
  return {
    ...(isHttp ? { kind: "http", path: path ?? "/" } : { kind: "tcp" }),
    intervalSeconds,
    timeoutSeconds,
    fall: maxConsecutiveFailures + 1,
    ...(port !== undefined && { port }),
  };
}

function buildHttpOptions(portLabels: PortLabels, isStandalone: boolean): HttpOptions {
  const {
    auth,
    clientCertificate,
    redirectToHttps,
    hsts,
    rootRedirect,
    stripped,
    locationBelow,
    hosts,
    rateLimit,
    compress,
  } = portLabels;
  const host = hosts.find((name) => !name.startsWith("*"));
  return {
    forwarded: { for: true, port: true, proto: true },
    ...(auth && { auth }),
    ...(clientCertificate && { clientCertificate }),
    ...(redirectToHttps && { redirectToHttps }),
    ...(rateLimit !== undefined && { rateLimit }),
    ...(compress && { compress }),
    ...(hsts && { hstsSeconds: HSTS_SECONDS, ...(isStandalone && { hstsAlways: true }) }),
    ...(rootRedirect !== undefined && { rootRedirect }),
    ...(stripped !== undefined && {
      rewrite: { from: stripped, to: portLabels.strippedTo },
      ...(host !== undefined && { host }),
    }),
    ...(locationBelow !== undefined && { locationBelow, locationHosts: hosts.filter((name) => !name.startsWith("*")) }),
  };
}

function buildRoutes({ hosts, paths, ignoreCase, weight }: PortLabels, backend: string): Route[] {
  return hosts.flatMap((host) =>
    (paths.length === 0 ? ["/"] : paths).map((path) => ({ host, path, ignoreCase, weight, backend })),
  );
}

/**
 * A service's backend is called `web.shop:0` after its port index, or `web.shop_10101` after its service port. Marathon's
 * applications keep marathon-lb's names, such as `shop_web_10101`, so that statistics stay familiar. The names for other
 * Mesos frameworks cannot collide with those.
 */
function formatBackendName(state: ApplicationState, index: number, port: number | undefined): string {
  const { application, version } = state;
  const { id, claimant } = application;
  const { framework, group } = claimant;
  if (!application.isMesos) {
    const service = `${escapeName(id.slice(1))}.${escapeName(group).replaceAll(".", ":2e:")}`;
    return `${service}${version === undefined ? "" : `:${version}`}${port === undefined ? `:${index}` : `_${port}`}`;
  }
  const isMarathon = framework === "marathon" && /^[\w./-]*$/.test(id);
  const path = isMarathon ? id.slice(1).replaceAll("/", "_") : `${escapeName(framework)}:${escapeName(id.slice(1))}`;
  return port === undefined ? `${path}.${index}` : `${path}_${port}`;
}

/** Escapes the characters that HAProxy does not allow in names, keeping different names distinct. */
function escapeName(text: string): string {
  return text.replace(/[^\w.-]/gu, (character) => `:${character.codePointAt(0)?.toString(16)}:`).slice(0, 200);
}
