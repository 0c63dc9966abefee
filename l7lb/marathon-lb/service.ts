import type { Backend, Check, Frontend, HttpOptions, Mode, Route } from "../pool.ts";
import { type Application, type DefinedCheck, type Definition, listTaskPorts } from "./application.ts";
import { withEdgeLabels } from "./edge-labels.ts";
import { type LabelProblem, type PortLabels, readPort } from "./port.ts";
import { buildServers, type Instance } from "./servers.ts";
import type { StandaloneOptions } from "./standalone-options.ts";
import { findIgnoredTemplates, withTemplates } from "./templates.ts";

/** The cookie that marathon-lb uses for sticky sessions. */
const COOKIE = "mesosphere_server_id";
const HSTS_SECONDS = 15_768_000;
/** An application with its effective labels and its tasks. */
export interface ApplicationState {
  readonly application: Application;
  readonly labels: Readonly<Record<string, string>>;
  readonly definition: Definition | undefined;
  readonly instances: readonly Instance[];
}

export interface ServiceOptions {
  /** The groups that the load balancer serves. `*` matches all groups. */
  readonly groups: readonly string[];
  /** Serve only ports that a label explicitly enables. */
  readonly strict: boolean;
  /** Allow labels to add raw configuration lines to their backend. */
  readonly templates?: boolean;
  /** Set if the load balancer replaces marathon-lb and follows its defaults. */
  readonly standalone?: StandaloneOptions | undefined;
  /** Resolves a certificate's file name to an absolute path. Returns undefined if it does not exist. */
  readonly certificate: (name: string) => string | undefined;
}

/** One load-balanced application port. */
export interface Service {
  readonly application: Application;
  readonly index: number;
  readonly backend: Backend;
  /** The frontend that listens on the service port. Absent if there is no service port. */
  readonly frontend?: Frontend;
  readonly routes: readonly Route[];
}

export interface Services {
  readonly services: readonly Service[];
  readonly problems: readonly LabelProblem[];
}

/**
 * Builds one service for each application port in the served groups. Invalid labels are reported and do not affect
 * other ports.
 */
export function buildServices(appState: ApplicationState, options: ServiceOptions): Services {
  const { definition, instances } = appState;
  const { templates = false } = options;
  const problems: LabelProblem[] = [];
  const refuse = (problem: LabelProblem) => void problems.push(problem);
  const [first] = instances;
  const names = first === undefined ? [] : listTaskPorts(first.fact.body).map((port) => port?.name);
  const labels = withEdgeLabels(appState.labels, names, refuse);
  const count = Math.max(
    definition?.servicePorts.length ?? 0,
    ...instances.map(({ fact }) => listTaskPorts(fact.body).length),
  );
  const services: Service[] = [];
  for (let index = 0; index < count; index++) {
    const portProblems: LabelProblem[] = [];
    const portLabels = readPort(labels, index, (problem) => portProblems.push(problem));
    if (!isServed(portLabels, options)) continue;
    problems.push(...portProblems);
    if (portProblems.some(({ closes }) => closes)) continue;
    const service = buildService(appState, index, portLabels, options, refuse);
    if (service === undefined) continue;
    services.push(templates ? { ...service, backend: withTemplates(service.backend, labels, index, refuse) } : service);
  }
  return {
    services,
    problems: services.length === 0 ? problems : [...problems, ...findIgnoredTemplates(labels, templates)],
  };
}

function isServed({ enabled, groups }: PortLabels, options: ServiceOptions): boolean {
  if (!(enabled ?? !options.strict)) return false;
  return options.groups.includes("*") || groups.some((group) => options.groups.includes(group));
}

function buildService(
  appState: ApplicationState,
  index: number,
  portLabels: PortLabels,
  options: ServiceOptions,
  refuse: (problem: LabelProblem) => void,
): Service | undefined {
  const { application, definition, instances } = appState;
  const port = portLabels.port ?? (definition?.servicePorts[index] || undefined);
  const checkIndex =
    portLabels.checkIndex === undefined ? index : resolvePortIndex(portLabels.checkIndex, definition, index);
  const check = findCheck(definition?.checks ?? [], checkIndex);
  const servers = buildServers(instances, index, checkIndex, check);
  if (servers === undefined) return undefined;
  const mode = portLabels.mode ?? inferMode(portLabels, check, checkIndex !== index);
  // A TCP service without a service port is unreachable.
  if (mode === "tcp" && port === undefined) return undefined;
  const modeConflict = findModeConflict(mode, portLabels, index);
  if (modeConflict !== undefined) return void refuse(modeConflict);
  const name = formatBackendName(application, index, port);
  const certificates = portLabels.certificates.map((file) => [file, options.certificate(file)] as const);
  const missing = certificates.find(([, path]) => path === undefined)?.[0];
  if (missing !== undefined) {
    const remedy = "add the certificate to the l7_certificates directory";
    refuse({
      label: `HAPROXY_${index}_SSL_CERT`,
      problem: `refers to the missing certificate ${missing}`,
      remedy,
      closes: true,
    });
    return undefined;
  }
  const paths = certificates.flatMap(([, path]) => path ?? []);
  const backend: Backend = {
    name,
    mode,
    balance: portLabels.balance,
    servers,
    ...(portLabels.sticky && mode === "http" && { sticky: COOKIE }),
    ...(portLabels.allowed.length > 0 && { allowed: portLabels.allowed }),
    ...(check !== undefined && { check: buildCheck(check, mode) }),
    ...(mode === "http" && { http: buildHttpOptions(portLabels), ...(portLabels.http2 && { http2: true }) }),
  };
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
          ...(paths.length > 0 && { tls: { certificates: paths } }),
          ...(portLabels.bindOptions !== undefined && { bindOptions: portLabels.bindOptions }),
        };
  const routes = mode === "http" ? buildRoutes(portLabels, name) : [];
  return { application, index, backend, ...(frontend && { frontend }), routes };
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

function buildHttpOptions(portLabels: PortLabels): HttpOptions {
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
    ...(hsts && { hstsSeconds: HSTS_SECONDS }),
    ...(rootRedirect !== undefined && { rootRedirect }),
    ...(stripped !== undefined && {
      rewrite: { from: stripped, to: portLabels.strippedTo },
      ...(host !== undefined && { host }),
    }),
    ...(locationBelow !== undefined && { locationBelow }),
  };
}

function buildRoutes({ hosts, paths, ignoreCase, weight }: PortLabels, backend: string): Route[] {
  return hosts.flatMap((host) =>
    (paths.length === 0 ? ["/"] : paths).map((path) => ({ host, path, ignoreCase, weight, backend })),
  );
}

/**
 * Uses marathon-lb's backend names, such as `shop_web_10101`, so that statistics stay familiar. Applications of other
 * frameworks, and ports that have no service port, get names in other formats that cannot collide with marathon-lb's
 * names.
 */
function formatBackendName({ framework, id }: Application, index: number, port: number | undefined): string {
  const isMarathon = framework === "marathon" && /^[\w./-]*$/.test(id);
  const path = isMarathon ? id.slice(1).replaceAll("/", "_") : `${escapeName(framework)}:${escapeName(id.slice(1))}`;
  return port === undefined ? `${path}.${index}` : `${path}_${port}`;
}

/** Escapes the characters that HAProxy does not allow in names, keeping different names distinct. */
function escapeName(text: string): string {
  return text.replace(/[^\w.-]/gu, (character) => `:${character.codePointAt(0)?.toString(16)}:`).slice(0, 200);
}
