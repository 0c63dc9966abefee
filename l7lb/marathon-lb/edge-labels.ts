import { escapeRegex } from "../config-backend.ts";
import { type Directive, directive, joinDirectives, word } from "../directive.ts";
import { type AutoPoolGroup, findUnknownLabels, readGroups } from "../edge-lb/auto-pool-group.ts";
import { renderExactRewrite } from "../edge-lb/compile-backend.ts";
import { isEncrypted, isHttp } from "../edge-lb/protocols.ts";
import type { Backend, Condition, Frontend, Route } from "../pool.ts";
import { isExposed, type LabelProblem, type Labels } from "./port.ts";

// Serves Edge-LB auto pool labels in the label pool. Each label group is built like a port with marathon-lb labels, so
// that labels such as HAPROXY_0_AUTH also apply to it. The result is then adapted to the group's routing.

/** The value of `HAPROXY_{n}_SSL_CERT` that selects the default certificates. */
const DEFAULT_CERTIFICATES = "/etc/ssl/cert.pem";
/** Excludes requests that a trusted proxy received over HTTPS. */
const NOT_FORWARDED_TLS = directive` !{ var(txn.forwarded_tls) -m bool }`;
/** The group fields that are translated, keyed by the suffix of their marathon-lb label. */
const TRANSLATED_FIELDS: Readonly<Record<string, string>> = {
  PORT: "frontend.port",
  MODE: "frontend.protocol",
  VHOST: "frontend.rules",
  SSL_CERT: "frontend.certificates",
  BALANCE: "backend.balance",
  STICKY: "backend.rewriteHttp.sticky",
};
/** The marathon-lb labels that define how a port is reached. */
const ROUTING_LABELS = ["VHOST", "PATH", "PORT", "SSL_CERT", "MODE"];

/** The parts of a service that a plan adapts. */
interface ServiceParts {
  readonly backend: Backend;
  readonly frontend?: Frontend;
  readonly routes: readonly Route[];
}

/** The instructions for building one service from a task port. */
export interface PortPlan {
  readonly index: number;
  /** The marathon-lb labels for the port. */
  readonly labels: Labels;
  /** Problems to report if the port is served. */
  readonly problems: readonly LabelProblem[];
  /** Replaces a generated label name with the name of the auto pool label. */
  readonly rename: <P extends Pick<LabelProblem, "label">>(problem: P) => P;
  readonly finish: <S extends ServiceParts>(service: S) => S;
}

interface PlacedGroup extends AutoPoolGroup {
  /** The index of the task port, or -1 if the task has no port with the group's port name. */
  readonly index: number;
}

/** Returns one plan for each auto pool group, and one for each of the other `count` ports. */
export function planPorts(
  labels: Labels,
  portNames: readonly (string | undefined)[],
  count: number,
  certificate: (name: string) => string | undefined,
): PortPlan[] {
  const indexes = Array.from({ length: count }, (_, index) => index);
  const expose = labels["edgelb.expose"]?.trim() ?? "";
  const unchanged = indexes.map((index) => planUnchanged(index, labels));
  if (/^(?:|false|f|0)$/i.test(expose)) return unchanged;
  const grouped = { HAPROXY_GROUP: labels["edgelb.template"] ?? "default", ...labels };
  if (!isExposed(labels)) {
    const problem = { label: "edgelb.expose", problem: "is not a boolean", remedy: "use true or false", closes: true };
    return [...unchanged, { ...planUnchanged(0, grouped), problems: [problem] }];
  }
  const groups = readGroups(labels)
    .map((group) => ({ ...group, index: group.portName === undefined ? 0 : portNames.indexOf(group.portName) }))
    // Port names are unknown while the application has no tasks.
    .filter(({ index }) => index >= 0 || portNames.length > 0)
    // If an HTTP and an HTTPS group have the same route, the HTTPS group gets it.
    .sort((a, b) => Number(b.protocol === "HTTPS") - Number(a.protocol === "HTTPS"));
  const own = indexes.flatMap((index) => {
    if (groups.some((group) => group.index === index))
      return hasOwnHostnames(labels, index) ? [planUnchanged(index, grouped)] : [];
    const isLabeled = Object.keys(labels).some((label) => label.startsWith(`HAPROXY_${index}_`));
    return [planUnchanged(index, isLabeled ? grouped : labels)];
  });
  const unknown = findUnknownLabels(labels);
  const plans = groups
    .flatMap((group) => planGroup(group, groups, grouped, certificate) ?? [])
    .map((plan) => ({ ...plan, problems: [...plan.problems, ...unknown.filter(({ closes }) => closes)] }));
  // Unknown labels are reported with the first plan, so that plan must be in the template's group.
  const [first, ...others] = [...own, ...plans].sort(
    (a, b) => Number(b.labels !== labels) - Number(a.labels !== labels),
  );
  return first === undefined ? [] : [{ ...first, problems: [...first.problems, ...unknown] }, ...others];
}

export function planUnchanged(index: number, labels: Labels): PortPlan {
  return { index, labels, problems: [], rename: (problem) => problem, finish: (service) => service };
}

/** During a migration, a port can have the routes of both marathon-lb and Edge-LB. */
function hasOwnHostnames(labels: Labels, index: number): boolean {
  return Boolean(labels[`HAPROXY_${index}_VHOST`]?.trim());
}

function planGroup(
  group: PlacedGroup,
  groups: readonly PlacedGroup[],
  labels: Labels,
  certificate: (name: string) => string | undefined,
): PortPlan | undefined {
  const index = Math.max(group.index, 0);
  const labelOf = (suffix: string): string => `HAPROXY_${index}_${suffix}`;
  const isAdditional = hasOwnHostnames(labels, index);
  const ownHosts = (labels[labelOf("VHOST")] ?? "").toLowerCase().split(/[\s,]+/);
  const isRedundant = isShared(group) && group.rules.every(({ host }) => host !== undefined && ownHosts.includes(host));
  if (isRedundant && labels[labelOf("PATH")] === undefined && isPlain(group)) return undefined;
  const hidden = new Set(isAdditional ? ROUTING_LABELS.map(labelOf) : []);
  const inherited = Object.fromEntries(Object.entries(labels).filter(([label]) => !hidden.has(label)));
  const { files, problems: certificateProblems } = findCertificates(group, certificate);
  const generated = Object.entries({
    PORT: String(group.port ?? ""),
    MODE: isHttp(group.protocol) || isHttp(group.backendProtocol) ? "http" : "tcp",
    VHOST: isShared(group) ? group.rules.map(({ host = "*" }) => host).join(",") : "",
    SSL_CERT: isShared(group) || !isEncrypted(group.protocol) ? "" : files.join(","),
    STICKY: group.sticky.sticky === undefined ? "" : "true",
    BALANCE: labels[`edgelb.${group.name}.backend.balance`] ?? "",
  }).filter(([suffix, value]) => value !== "" && inherited[labelOf(suffix)] === undefined);
  const names = new Map(
    generated.map(([suffix]) => [labelOf(suffix), `edgelb.${group.name}.${TRANSLATED_FIELDS[suffix]}`]),
  );
  const isFirst = !isAdditional && groups.find((each) => each.index === group.index) === group;
  return {
    index,
    labels: { ...inherited, ...Object.fromEntries(generated.map(([suffix, value]) => [labelOf(suffix), value])) },
    problems: [...group.problems, ...certificateProblems, ...checkGroup(group, groups, labels)],
    rename: (problem) => ({ ...problem, label: names.get(problem.label) ?? problem.label }),
    finish(service) {
      const { backend, frontend, routes, ...rest } = service;
      const name = isFirst ? backend.name : `${backend.name}:${group.name}`;
      // Edge-LB does not open Marathon's service port. It stays open only if it bypasses nothing.
      const keepsServicePort = isFirst && (inherited[labelOf("PORT")] !== undefined || group.protocol === "HTTP");
      const hasOwnPaths = inherited[labelOf("PATH")] !== undefined;
      const listener = isShared(group)
        ? keepsServicePort && frontend
        : frontend && adaptFrontend(frontend, name, group);
      const parts: ServiceParts = {
        backend: adaptBackend({ ...backend, name }, group, groups),
        routes: (hasOwnPaths ? routes : listRoutes(group, groups)).map((route) => ({ ...route, backend: name })),
        ...(listener && { frontend: listener }),
      };
      return { ...rest, ...parts } as typeof service;
    },
  };
}

function isShared({ protocol, port }: AutoPoolGroup): boolean {
  return isHttp(protocol) && port === undefined;
}

/** Returns true if the group only routes requests. */
function isPlain({ protocol, backendProtocol, redirectUnless, rewrite, sticky, servers, problems }: AutoPoolGroup) {
  const options = Object.keys({ ...rewrite, ...sticky, ...servers });
  return protocol === "HTTP" && backendProtocol === "HTTP" && !redirectUnless && options.length + problems.length === 0;
}

/** The shared HTTPS port serves every certificate, so a missing file closes only a dedicated port. */
function findCertificates(
  group: AutoPoolGroup,
  certificate: (name: string) => string | undefined,
): { readonly files: readonly string[]; readonly problems: readonly LabelProblem[] } {
  const label = `edgelb.${group.name}.frontend.certificates`;
  const names = group.certificates.flatMap((path) =>
    path === "$AUTOCERT" ? [] : path.slice(path.lastIndexOf("/") + 1),
  );
  if (!isEncrypted(group.protocol) && group.certificates.length > 0) {
    const problem = `has no effect on a ${group.protocol} frontend`;
    return { files: [], problems: [{ label, problem, remedy: "use the protocol HTTPS or TLS", closes: false }] };
  }
  const found = names.map((name) => [name, `${name}.pem`].find((file) => certificate(file) !== undefined));
  const hasDefault = names.length === 0 || names.length < group.certificates.length;
  const problems = names
    .filter((_, index) => found[index] === undefined)
    .map((name) => ({
      label,
      problem: `refers to the missing certificate ${name}`,
      remedy: `save it as ${name.replace(/\.pem$/, "")}.pem in the l7_certificates directory`,
      closes: !hasDefault && !isShared(group),
    }));
  // The default certificates include every file, selected by hostname.
  return { files: hasDefault ? [DEFAULT_CERTIFICATES] : found.filter((file) => file !== undefined), problems };
}

function checkGroup(group: PlacedGroup, groups: readonly PlacedGroup[], labels: Labels): LabelProblem[] {
  const problem = (field: string, text: string, remedy: string, closes: boolean): LabelProblem[] => [
    { label: `edgelb.${group.name}.${field}`, problem: text, remedy, closes },
  ];
  if (group.index < 0)
    return problem("backend.portName", "does not match any task port", "use the name of a task port", true);
  if (!isHttp(group.protocol) && group.port === undefined && labels[`HAPROXY_${group.index}_PORT`] === undefined)
    return problem(
      "frontend.port",
      `is missing, so the ${group.protocol} frontend needs a service port`,
      "add the label",
      false,
    );
  const winner = groups.slice(0, groups.indexOf(group)).find((other) => {
    if (!isShared(group) || !isShared(other) || !other.rules.some((a) => group.rules.some((b) => Bun.deepEquals(a, b))))
      return false;
    return other.protocol === group.protocol || (other.index !== group.index && group.redirectUnless === undefined);
  });
  if (winner === undefined) return [];
  const text = `repeats a rule of the group ${winner.name}, and ports 80 and 443 share one routing table`;
  return problem("frontend.rules", text, "use different hostnames or paths, or a pool definition", false);
}

/** Omits the routes that an earlier group has. `checkGroup` reports them if that changes the result. */
function listRoutes(group: PlacedGroup, groups: readonly PlacedGroup[]): Omit<Route, "backend">[] {
  if (!isShared(group)) return [];
  const taken = groups.slice(0, groups.indexOf(group)).flatMap((other) => (isShared(other) ? other.rules : []));
  const rules = group.rules.filter((rule) => !taken.some((other) => Bun.deepEquals(rule, other)));
  return rules.map(({ host = "*", pathBegin }) => ({
    host,
    path: pathBegin ?? "/",
    ignoreCase: false,
    weight: pathBegin === undefined ? 0 : 1,
  }));
}

function adaptFrontend({ fallback: _, ...frontend }: Frontend, name: string, group: AutoPoolGroup): Frontend {
  const { protocol, redirectUnless } = group;
  const matchesAll = group.rules.some((rule) => Object.keys(rule).length === 0);
  const rules = group.rules.map(({ host, ...rule }) => ({
    ...(host?.startsWith("*.") ? { hostPattern: `${escapeRegex(host.slice(1))}$` } : host && { host }),
    ...rule,
    backend: name,
  }));
  return {
    ...frontend,
    name,
    ...(matchesAll ? { by: "fallback", fallback: name } : { by: "rules", rules }),
    ...(protocol === "HTTP" && redirectUnless && { redirectUnless }),
  };
}

function adaptBackend(backend: Backend, group: PlacedGroup, groups: readonly PlacedGroup[]): Backend {
  const { rewrite, sticky, target, servers: { weight = 1, options } = {} } = group;
  const { check, http, ...rest } = backend;
  const cookieLines = sticky.lines === undefined ? [] : [directive`dynamic-cookie-key dcos-net`, ...sticky.lines];
  const { lines, redirects } = restrictScheme(group, groups);
  const rules = [...lines, ...(http?.rules ?? [])];
  const schemeOptions = { ...(rules.length > 0 && { rules }), ...(redirects && { redirectToHttps: true }) };
  const extra = [...renderExactRewrite(rewrite.rewrite), ...cookieLines, ...(backend.extra ?? [])];
  const settings = { weight, ...(options && { options }) };
  return {
    ...rest,
    ...(target === undefined
      ? {
          ...(check && { check }),
          servers: backend.servers.map((each) => ({ ...each, ...settings, weight: each.weight > 0 ? weight : 0 })),
        }
      : { servers: [], targets: [{ ...target, ...settings }] }),
    ...(http && { http: { ...rewrite, ...http, ...schemeOptions } }),
    ...(isEncrypted(group.backendProtocol) && { serverTls: {} }),
    ...(extra.length > 0 && { extra }),
  };
}

/**
 * The shared HTTP and HTTPS ports use one routing table, so a backend must handle requests that arrive on the other
 * port. It rejects them like an unrouted request, unless a group on that port redirects or serves them.
 */
function restrictScheme(
  group: PlacedGroup,
  groups: readonly PlacedGroup[],
): { readonly lines: readonly Directive[]; readonly redirects: boolean } {
  if (!isShared(group)) return { lines: [], redirects: false };
  const isSecure = group.protocol === "HTTPS";
  const opposite = groups.filter((other) => isShared(other) && other.protocol !== group.protocol);
  const covering = opposite.filter(({ rules }) =>
    group.rules.every((rule) => rules.some((wide) => covers(wide, rule))),
  );
  const except =
    group.redirectUnless ?? (isSecure ? covering.find((each) => each.redirectUnless)?.redirectUnless : undefined);
  const serving = covering.filter(
    ({ index, redirectUnless }) => index === group.index && (!isSecure || redirectUnless?.length !== 0),
  );
  const isServedOpposite = serving.length > 0 || (!isSecure && opposite.length === 0);
  const deny = directive`http-request deny deny_status 503`;
  const guard = isSecure ? directive`${deny} if !{ ssl_fc }${NOT_FORWARDED_TLS}` : directive`${deny} if { ssl_fc }`;
  return {
    lines: [...(except?.length ? renderRedirect(except) : []), ...(isServedOpposite ? [] : [guard])],
    redirects: except?.length === 0,
  };
}

function covers(wide: Condition, narrow: Condition): boolean {
  return (
    (wide.host === undefined || wide.host === narrow.host) &&
    (narrow.pathBegin ?? "/").startsWith(wide.pathBegin ?? "/")
  );
}

function renderRedirect(except: readonly Condition[]): Directive[] {
  const exemptions = except.map(({ host, pathBegin }) =>
    joinDirectives([
      directive`http-request set-var(txn.plain) bool(true) if`,
      ...(host === undefined ? [] : [directive`{ req.hdr(host),host_only,lower -m str -- ${word(host)} }`]),
      ...(pathBegin === undefined ? [] : [directive`{ path -m beg -- ${word(pathBegin)} }`]),
    ]),
  );
  const redirect = directive`http-request redirect location https://%[req.hdr(host),host_only]%[pathq]`;
  const condition = directive`if { fe_name http application } !{ ssl_fc }${NOT_FORWARDED_TLS} !{ var(txn.plain) -m bool }`;
  return [...exemptions, directive`${redirect} code 301 ${condition}`];
}
