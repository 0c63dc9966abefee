import type { TaskFact } from "../../facts/fact.ts";
import type { TaskPort } from "../../facts/task.ts";
import type { Backend, Check, Frontend, HttpOptions, Mode, Route, Server } from "../pool.ts";
import { type Application, type DefinedCheck, type Definition, placeOf, portsOf } from "./application.ts";
import { withEdgeLabels } from "./edge-labels.ts";
import { type LabelProblem, type PortLabels, readPort } from "./port.ts";
import { unreadTemplates, withTemplates } from "./templates.ts";

/** Cookie of marathon-lb's sticky sessions. */
const COOKIE = "mesosphere_server_id";
const HSTS_SECONDS = 15_768_000;
/** HAProxy makes the first check of a new server within the interval. Where that is longer, waiting for it would keep
 *  good servers out for a minute; one that isn't there yet refuses connections, which go to others. */
const PROVES_WITHIN_S = 5;
/** Share of a server that nobody said anything of. */
const WEIGHT = 1;

/** A task of an application, and what it is worth as a server. */
export interface Instance {
  readonly fact: TaskFact;
  /** It runs on the balancer's own node. */
  readonly isOwn: boolean;
  /** Gets no new connections. */
  readonly isDrained: boolean;
}

/** What an application is to the balancer. */
export interface Described {
  readonly application: Application;
  readonly labels: Readonly<Record<string, string>>;
  readonly definition: Definition | undefined;
  readonly instances: readonly Instance[];
}

export interface ServiceOptions {
  /** Groups that the balancer serves; `*`: all. */
  readonly groups: readonly string[];
  /** Ports are served only where a label says so. */
  readonly strict: boolean;
  /** Labels may add lines to the configuration of their backend. */
  readonly templates?: boolean;
  /** Absolute path of a certificate by its file name; undefined when there is none. */
  readonly certificate: (name: string) => string | undefined;
}

/** One port of an application as the balancer serves it. */
export interface Service {
  readonly application: Application;
  readonly index: number;
  readonly backend: Backend;
  /** Absent where it has no service port. */
  readonly frontend?: Frontend;
  readonly routes: readonly Route[];
}

export interface Services {
  readonly services: readonly Service[];
  readonly problems: readonly LabelProblem[];
}

/** The services of an application: one for each of its ports that the balancer's groups have. A bad label is named, and
 *  everything else goes on. */
export function servicesOf(described: Described, options: ServiceOptions): Services {
  const { definition, instances } = described;
  const { templates = false } = options;
  const problems: LabelProblem[] = [];
  const refuse = (problem: LabelProblem) => void problems.push(problem);
  const [first] = instances;
  const names = first === undefined ? [] : portsOf(first.fact.body).map((port) => port?.name);
  const labels = withEdgeLabels(described.labels, names, refuse);
  const count = Math.max(
    definition?.servicePorts.length ?? 0,
    ...instances.map(({ fact }) => portsOf(fact.body).length),
  );
  const services: Service[] = [];
  for (let index = 0; index < count; index++) {
    const own: LabelProblem[] = [];
    const said = readPort(labels, index, (problem) => own.push(problem));
    if (!isMeant(said, options)) continue;
    problems.push(...own);
    if (own.some(({ closes }) => closes)) continue;
    const service = serviceOf(described, index, said, options, refuse);
    if (service === undefined) continue;
    services.push(templates ? { ...service, backend: withTemplates(service.backend, labels, index, refuse) } : service);
  }
  return {
    services,
    problems: services.length === 0 ? problems : [...problems, ...unreadTemplates(labels, templates)],
  };
}

function isMeant({ enabled, groups }: PortLabels, options: ServiceOptions): boolean {
  if (!(enabled ?? !options.strict)) return false;
  return options.groups.includes("*") || groups.some((group) => options.groups.includes(group));
}

function serviceOf(
  described: Described,
  index: number,
  said: PortLabels,
  options: ServiceOptions,
  refuse: (problem: LabelProblem) => void,
): Service | undefined {
  const { application, definition, instances } = described;
  const port = said.port ?? (definition?.servicePorts[index] || undefined);
  const checkIndex = said.checkIndex === undefined ? index : wrapped(said.checkIndex, definition, index);
  const check = checkFor(definition?.checks ?? [], checkIndex);
  const servers = serversOf(instances, index, checkIndex, check);
  if (servers === undefined) return undefined;
  const mode = said.mode ?? impliedMode(said, check, checkIndex !== index);
  // Nobody could ask for it.
  if (mode === "tcp" && port === undefined) return undefined;
  const unguarded = problemOfMode(mode, said, index);
  if (unguarded !== undefined) return void refuse(unguarded);
  const name = nameOf(application, index, port);
  const certificates = said.certificates.map((file) => [file, options.certificate(file)] as const);
  const missing = certificates.find(([, path]) => path === undefined)?.[0];
  if (missing !== undefined) {
    const remedy = "put it into the folder of certificates (setting l7_certificates)";
    refuse({ label: `HAPROXY_${index}_SSL_CERT`, problem: `there is no certificate ${missing}`, remedy, closes: true });
    return undefined;
  }
  const paths = certificates.flatMap(([, path]) => path ?? []);
  const backend: Backend = {
    name,
    mode,
    balance: said.balance,
    servers,
    ...(said.sticky && mode === "http" && { sticky: COOKIE }),
    ...(said.allowed.length > 0 && { allowed: said.allowed }),
    ...(check !== undefined && { check: checkOf(check, mode) }),
    ...(mode === "http" && { http: httpOf(said), ...(said.http2 && { http2: true }) }),
  };
  const frontend: Frontend | undefined =
    port === undefined
      ? undefined
      : {
          name,
          address: said.address,
          port,
          mode,
          by: "fallback",
          fallback: name,
          ...(paths.length > 0 && { tls: { certificates: paths } }),
          ...(said.bindOptions !== undefined && { bindOptions: said.bindOptions }),
        };
  const routes = mode === "http" ? routesOf(said, name) : [];
  return { application, index, backend, ...(frontend && { frontend }), routes };
}

/** Undefined when no task has this port for TCP. */
function serversOf(
  instances: readonly Instance[],
  index: number,
  checkIndex: number,
  check: DefinedCheck | undefined,
): Server[] | undefined {
  const found = instances.flatMap(({ fact, isOwn, isDrained }) => {
    const ports: readonly (TaskPort | undefined)[] = portsOf(fact.body);
    const port = ports[index];
    const checked = check === undefined || checkIndex === index ? undefined : ports[checkIndex];
    return port?.protocol === "tcp" ? [{ fact, port, checked, isOwn, isDrained }] : [];
  });
  if (found.length === 0) return undefined;
  const servers = new Map<string, Server>();
  for (const { fact, port, checked, isOwn, isDrained } of found) {
    const place = placeOf(fact, port, isOwn);
    if (place === undefined) continue;
    const key = `${place.ip} ${place.port}`;
    // A task that ends may have the address that another has already.
    if ((servers.get(key)?.weight ?? 0) > 0) continue;
    const checkPort = checked && placeOf(fact, checked, isOwn)?.port;
    servers.set(key, {
      ...place,
      weight: isDrained ? 0 : WEIGHT,
      task: fact.body.id,
      ...(checkPort !== undefined && { checkPort }),
      ...((check?.intervalSeconds ?? Number.POSITIVE_INFINITY) <= PROVES_WITHIN_S &&
        fact.body.health !== "healthy" && { mustProve: true }),
    });
  }
  return [...servers.values()];
}

/** An index from the end is negative, and one that leads nowhere doesn't count. */
function wrapped(index: number, definition: Definition | undefined, own: number): number {
  const count = definition?.servicePorts.length ?? 0;
  const found = index < 0 ? index + count : index;
  return found >= 0 && found < count ? found : own;
}

function checkFor(checks: readonly DefinedCheck[], index: number): DefinedCheck | undefined {
  return checks.find(({ port, portIndex }) => port !== undefined || portIndex === index);
}

/** The first label that keeps clients out by what they say in HTTP; undefined when none does. */
function guardOf({ auth, clientCertificate, rateLimit }: PortLabels): string | undefined {
  if (auth !== undefined) return "AUTH";
  if (clientCertificate) return "CLIENT_CERTIFICATE";
  return rateLimit === undefined ? undefined : "RATE_LIMIT";
}

function problemOfMode(mode: Mode, said: PortLabels, index: number): LabelProblem | undefined {
  const guard = guardOf(said);
  if (mode === "http" || guard === undefined) return undefined;
  const problem = `needs HTTP, and HAPROXY_${index}_MODE says tcp`;
  return { label: `HAPROXY_${index}_${guard}`, problem, remedy: "take one of the two away", closes: true };
}

function impliedMode(said: PortLabels, check: DefinedCheck | undefined, isOther: boolean): Mode {
  if (said.hosts.length > 0 || guardOf(said) !== undefined || check?.protocol === "HTTP") return "http";
  return isOther && check !== undefined && /HTTP/.test(check.protocol) ? "http" : "tcp";
}

function checkOf(check: DefinedCheck, mode: Mode): Check {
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

function httpOf(said: PortLabels): HttpOptions {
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
  } = said;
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
      rewrite: { from: stripped, to: said.strippedTo },
      ...(host !== undefined && { host }),
    }),
    ...(locationBelow !== undefined && { locationBelow }),
  };
}

function routesOf({ hosts, paths, ignoreCase, weight }: PortLabels, backend: string): Route[] {
  return hosts.flatMap((host) =>
    (paths.length === 0 ? ["/"] : paths).map((path) => ({ host, path, ignoreCase, weight, backend })),
  );
}

/** marathon-lb's own names, by which its users find their services in statistics: `shop_web_10101`. Those of other
 *  frameworks, and of ports without a service port, can't be mistaken for them. */
function nameOf({ framework, id }: Application, index: number, port: number | undefined): string {
  const isMarathon = framework === "marathon" && /^[\w./-]*$/.test(id);
  const path = isMarathon ? id.slice(1).replaceAll("/", "_") : `${plain(framework)}:${plain(id.slice(1))}`;
  return port === undefined ? `${path}.${index}` : `${path}_${port}`;
}

/** A name of its own for every text, of letters that HAProxy takes. */
function plain(text: string): string {
  return text.replace(/[^\w.-]/gu, (sign) => `:${sign.codePointAt(0)?.toString(16)}:`).slice(0, 200);
}
