import { splitLabelName } from "../../lib/dcos/l7-label-name.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import type { Mode } from "../pool.ts";
import { LABELS } from "./compatibility.ts";
import { type LabelProblem, type Labels, type PortLabels, UNREADABLE } from "./port.ts";
import { hasAccessRule } from "./templates/access.ts";
import { PORT_TEMPLATES, TEMPLATE_NAMES } from "./templates/catalog.ts";

// Finds the labels that have no effect, or a different effect than in marathon-lb. Applications often carry labels
// that marathon-lb ignores too, so most results are notes. An ineffective access label closes its port.

/** The name with which inventory/l7-labels.ts ends a list of omitted labels that is itself too long. */
const MORE_LABELS = "HAPROXY_MORE_LABELS";
/** The labels that marathon-lb does not have. */
const EXTENSIONS = ["HTTP2", "TIMEOUT", "RATE_LIMIT", "COMPRESS", "CLIENT_CERTIFICATE", "HTTP_BACKEND_PROXYPASS_TO"];
const NAMES = LABELS.map(({ name }) => name);
const APPLICATION_LABELS = NAMES.filter((name) => !name.includes("{n}"));
/** The names after `HAPROXY_0_`. */
const PORT_LABELS = [
  ...NAMES.flatMap((name) => /^HAPROXY_\{n\}_(.*)/.exec(name)?.[1] ?? []),
  ...EXTENSIONS,
  ...Object.keys(PORT_TEMPLATES),
];
/** The labels that restrict access, each with the words that suggest it in an unknown name. */
const ACCESS_LABELS: Readonly<Record<string, RegExp>> = {
  AUTH: /AUTH(?!OR$)|PASSW/,
  BACKEND_NETWORK_ALLOWED_ACL: /ALLOW|WHITE_?LIST|DENY|NETWORK.*ACL|^ACL$/,
  BIND_OPTIONS: /^BIND_OPT/,
  BIND_ADDR: /^BIND/,
  CLIENT_CERTIFICATE: /CLIENT_?CERT|MTLS/,
  ENABLED: /^DISABLED?$/,
  PATH: /^PATH/,
  RATE_LIMIT: /RATE_?LIMIT/,
  REDIRECT_TO_HTTPS: /(?:REDIRECT|FORCE).*(?:HTTPS|SSL)|HTTPS_(?:REDIRECT|ONLY)/,
  SSL_CERT: /(?:SSL|TLS)_?CERT/,
};
const HTTP_LABELS = [
  ...["VHOST", "PATH", "STICKY", "REDIRECT_TO_HTTPS", "USE_HSTS", "HTTP2", "COMPRESS", "HTTP_BACKEND_REDIR"],
  ...["HTTP_BACKEND_PROXYPASS_PATH", "HTTP_BACKEND_PROXYPASS_TO", "HTTP_BACKEND_REVPROXY_PATH"],
];
const NO_ACTION = "no action is needed unless clients depend on the old behavior";

function note(label: string, problem: string, remedy: string): LabelProblem {
  return { label, problem, remedy, closes: false, isNote: true };
}

/** Reports the labels that no port reads. `portCount` is the number of the application's ports. */
export function auditLabels(labels: Labels, portCount: number, isMissingGroup: boolean): LabelProblem[] {
  const own = Object.entries(labels).filter(
    ([label]) => (/^HAPROXY/i.test(label) || splitLabelName(label)) && label !== MORE_LABELS,
  );
  const found = own.flatMap(([label, text]) => auditLabel(label, text, portCount) ?? []);
  if (!isMissingGroup || own.length === 0 || found.some(({ label }) => label === "HAPROXY_GROUP")) return found;
  const remedy = "set the label to a group in l7_groups, such as external";
  return [note("HAPROXY_GROUP", "is missing or empty, so the application is not served", remedy), ...found];
}

/**
 * Reports the access labels that no port reads and that may be meant for port `index`. A label without the index of an
 * existing port may be meant for any port that lacks such a label.
 */
export function findMisspelledAccessLabels(labels: Labels, index: number, portCount: number): LabelProblem[] {
  return Object.entries(labels).flatMap(([label, text]) => {
    const name = splitLabelName(label);
    if (name === undefined) return [];
    const isForPort =
      name.index !== undefined && name.index < portCount
        ? name.index === index
        : !labels[`HAPROXY_${index}_${name.suffix}`]?.trim();
    const found = isForPort ? auditLabel(label, text, portCount) : undefined;
    return found?.isNote === false ? { ...found, closes: true } : [];
  });
}

/** Returns true if the value would restrict access under the port label `suffix`. */
function restrictsAccess(suffix: string, text: string): boolean {
  if (!Object.hasOwn(ACCESS_LABELS, suffix)) return text !== UNREADABLE && hasAccessRule(text);
  const harmless = suffix === "ENABLED" ? /^(?:true|t|yes|y)$/i : /^(?:|false|f|no|n|off|0|\/|\*|0\.0\.0\.0)$/i;
  return !harmless.test(text.trim());
}

function auditLabel(label: string, text: string, portCount: number): LabelProblem | undefined {
  const [, index, suffix = ""] = /^HAPROXY_(0|[1-9]\d*)_(.*)$/.exec(label) ?? [];
  if (!APPLICATION_LABELS.includes(label) && !PORT_LABELS.includes(suffix)) return describeUnknownLabel(label, text);
  if (index !== undefined && Number(index) >= portCount) {
    const problem = `has no effect, because the application has ${portCount === 1 ? "1 port" : `${portCount} ports`}`;
    const remedy =
      portCount === 0
        ? "declare a port, for example with Docker's `expose` option, or remove the label"
        : "use the index of a port, starting at 0, or remove the label";
    return { ...note(label, problem, remedy), isNote: !restrictsAccess(suffix, text) };
  }
  if (text !== UNREADABLE || (index !== undefined && suffix !== "GROUP")) return undefined;
  return {
    label,
    problem: "is too long or is not plain text",
    remedy: "use a shorter, plain text value",
    closes: false,
  };
}

function describeUnknownLabel(label: string, text: string): LabelProblem {
  // Marathon accepts any label name.
  const shown = label.replace(/[^!-~]/g, "?").slice(0, 128);
  const { index = 0, suffix = "" } = splitLabelName(label) ?? {};
  const isHarmless = text === UNREADABLE || !hasAccessRule(text);
  if (TEMPLATE_NAMES.includes(suffix) && !PORT_LABELS.includes(suffix)) {
    const remedy = `set HAPROXY_${suffix} in the environment of the load balancer, or remove the label`;
    return { ...note(shown, "has no effect as a label, as in marathon-lb", remedy), isNote: isHarmless };
  }
  const port = `HAPROXY_${index}_`;
  // Older marathon-lb versions had no `_PATH` suffix on two labels.
  const closest =
    findClosestMatch(suffix.slice(0, 128), [...Object.keys(ACCESS_LABELS), ...PORT_LABELS]) ??
    PORT_LABELS.find((name) => name === `${suffix}_PATH`) ??
    Object.entries(ACCESS_LABELS).find(([, words]) => words.test(suffix))?.[0];
  const suggestion = findClosestMatch(shown, APPLICATION_LABELS) ?? (closest && `${port}${closest}`);
  // `DISABLED=true` means `ENABLED=false`.
  const restricts =
    closest !== undefined &&
    restrictsAccess(closest, text) !== (closest === "ENABLED" && suffix.startsWith("DIS") && text !== UNREADABLE);
  const remedy = suggestion === undefined ? "remove the label" : `did you mean ${suggestion}?`;
  return { ...note(shown, "is not a known label", remedy), isNote: isHarmless && !restricts };
}

/** If even the names of some labels are unknown, one of those labels could restrict access to any port. */
export function findOverflow(labels: Labels): LabelProblem[] {
  if (labels[MORE_LABELS] !== UNREADABLE) return [];
  const remedy = "remove labels, or set l7_marathon so that the load balancer reads them from Marathon";
  return [
    { label: "HAPROXY_GROUP", problem: "belongs to a task with too many labels to replicate", remedy, closes: true },
  ];
}

/** Explains why a port in a served group has no service. It is only a note unless a label requests a route. */
export function describeUnreachablePort(
  labels: Labels,
  index: number,
  reason: "no TCP port" | "no service port",
): LabelProblem[] {
  if (!Object.keys(labels).some((label) => label.startsWith("HAPROXY_"))) return [];
  const label = `HAPROXY_${index}_PORT`;
  const isRequested = ["VHOST", "PORT", "MODE"].some((name) => labels[`HAPROXY_${index}_${name}`]?.trim());
  if (reason === "no TCP port")
    return [note(label, `has no effect, because no task has a TCP port at index ${index}`, "use a TCP port")];
  const remedy = `set the label, or set HAPROXY_${index}_ENABLED to false`;
  return [{ ...note(label, "is missing, so this TCP port has no service port", remedy), isNote: !isRequested }];
}

/** Describes the labels of a served port that have no effect, or that work differently than in marathon-lb. */
export function describeDifferences(
  labels: Labels,
  index: number,
  { hosts, auth, sticky, hsts, rootRedirect, locationBelow, stripped }: PortLabels,
  mode: Mode,
  isStandalone: boolean,
): LabelProblem[] {
  const prefix = `HAPROXY_${index}_`;
  const text = (name: string): string => labels[`${prefix}${name}`]?.trim() ?? "";
  const isSet = (name: string): boolean => !/^(?:|false|f|no|n|off|0)$/i.test(text(name));
  const when = (applies: boolean, name: string, problem: string, remedy = NO_ACTION): LabelProblem[] =>
    applies && isSet(name) ? [note(`${prefix}${name}`, problem, remedy)] : [];
  const differs = (...parameters: Parameters<typeof when>): LabelProblem[] =>
    when(...parameters).map((each) => ({ ...each, changesTraffic: true }));
  if (mode === "tcp")
    return HTTP_LABELS.flatMap((name) => when(true, name, "has no effect in TCP mode", `set ${prefix}MODE to http`));
  const withoutHost = (name: string): LabelProblem[] =>
    when(
      hosts.length === 0,
      name,
      name === "BACKEND_WEIGHT"
        ? "has no effect without a hostname"
        : "affects only the application ID port without a hostname",
      `add ${prefix}VHOST, or remove the label`,
    );
  const keepsPath = text("HTTP_BACKEND_REVPROXY_PATH").endsWith("\\3");
  return [
    ...(labels["edgelb.expose"] === undefined
      ? ["PATH", "BACKEND_WEIGHT", "REDIRECT_TO_HTTPS"].flatMap(withoutHost)
      : []),
    ...when(
      stripped === undefined,
      "HTTP_BACKEND_PROXYPASS_TO",
      "has no effect without a prefix to remove",
      `add ${prefix}HTTP_BACKEND_PROXYPASS_PATH`,
    ),
    ...differs(auth !== undefined, "AUTH", "also protects the service port and the application ID port"),
    ...when(sticky, "STICKY", "uses other cookie values than marathon-lb, so each client is reassigned once"),
    ...differs(
      hosts.some((host) => host.startsWith("*")),
      "VHOST",
      "has a wildcard, which marathon-lb would not match",
    ),
    ...differs(
      hsts && !isStandalone,
      "USE_HSTS",
      "adds the header only for HTTPS clients",
      "behind a TLS proxy, set l7_trusted_proxies",
    ),
    ...differs(
      rootRedirect !== undefined && (!isStandalone || hosts.length === 0),
      "HTTP_BACKEND_REDIR",
      "redirects for any hostname, also on the service port",
    ),
    ...differs(
      locationBelow !== undefined && !keepsPath,
      "HTTP_BACKEND_REVPROXY_PATH",
      "adds a prefix to redirects, whereas marathon-lb replaces their path",
    ),
  ];
}
