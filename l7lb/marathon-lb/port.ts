import type { L7Labels } from "../../inventory/l7-labels.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { type Directive, directive } from "../directive.ts";
import type { HttpOptions, Mode } from "../pool.ts";
import * as values from "./values.ts";

/** The parsed labels for one application port. */
export interface PortLabels {
  readonly enabled: boolean | undefined;
  readonly groups: readonly string[];
  /** Overrides the application's service port. */
  readonly port: number | undefined;
  readonly address: string;
  readonly certificates: readonly string[];
  readonly bindOptions: Directive | undefined;
  readonly mode: Mode | undefined;
  readonly balance: Directive;
  readonly hosts: readonly string[];
  readonly paths: readonly string[];
  readonly ignoreCase: boolean;
  readonly weight: number;
  readonly sticky: boolean;
  /** Undefined without the label. */
  readonly redirectToHttps: boolean | undefined;
  readonly hsts: boolean;
  /** The task uses HTTP/2 without TLS (h2c). */
  readonly http2: boolean;
  readonly rateLimit: number | undefined;
  readonly compress: boolean;
  readonly timeoutMs: number | undefined;
  /** Requires a client certificate. */
  readonly clientCertificate: boolean;
  readonly auth: HttpOptions["auth"];
  readonly allowed: readonly string[];
  readonly stripped: string | undefined;
  /** The replacement for the stripped path prefix. */
  readonly strippedTo: string;
  readonly locationBelow: string | undefined;
  readonly rootRedirect: string | undefined;
  readonly checkIndex: number | undefined;
}

/** A label that is not applied, or is applied differently than in marathon-lb. */
export interface LabelProblem {
  readonly label: string;
  readonly problem: string;
  readonly remedy: string;
  /** If true, the port is disabled, because ignoring the label would allow more access than intended. */
  readonly closes: boolean;
  /** True for a harmless difference, which does not affect the node's status. */
  readonly isNote?: boolean;
  /** True for a note if clients get other responses than from marathon-lb. */
  readonly changesTraffic?: boolean;
  /** The application that requests the same port or route. */
  readonly conflictsWith?: string;
}

/** A problem and the application that it belongs to. */
export interface ApplicationProblem extends Omit<LabelProblem, "closes"> {
  readonly application: string;
  /** True if a port is closed because the load balancer cannot enforce a rule that may restrict access. */
  readonly isBlocked?: boolean;
}

export type Labels = Readonly<Record<string, string>>;

/** Placeholder for a label value that does not fit in a task fact. */
export const UNREADABLE = "\0";

export function readTaskLabels({ values: known, omitted = [] }: L7Labels = { values: {} }): Labels {
  return omitted.length === 0 ? known : { ...known, ...Object.fromEntries(omitted.map((name) => [name, UNREADABLE])) };
}

/** Returns true if Edge-LB's auto pool labels are enabled. */
export function isExposed(labels: Labels): boolean {
  return /^(?:true|t|1)$/i.test(labels["edgelb.expose"]?.trim() ?? "");
}

/** An empty value is an error for these labels. Otherwise an unset template variable would disable access control. */
const NEVER_EMPTY: ReadonlySet<string> = new Set(["ENABLED", "AUTH", "CLIENT_CERTIFICATE"]);

/** Parses the labels for port `index`. Invalid labels are reported to `report` and treated as absent. */
export function readPort(labels: Labels, index: number, report: (problem: LabelProblem) => void): PortLabels {
  const read = <T>(
    name: string,
    parse: (text: string) => T,
    fallback: T,
    closes = false,
    valueIfInvalid = fallback,
  ): T => {
    const label = `HAPROXY_${index}_${name}`;
    const text = Object.hasOwn(labels, label) ? labels[label] : undefined;
    if (text === undefined || (text.trim() === "" && !NEVER_EMPTY.has(name))) return fallback;
    if (text === UNREADABLE) {
      report({ label, problem: "is too long or is not plain text", remedy: "use a shorter, plain text value", closes });
      return valueIfInvalid;
    }
    try {
      return parse(text);
    } catch (error) {
      if (!(error instanceof values.BadValue)) throw error;
      report({ label, problem: error.message, remedy: error.remedy, closes });
      return valueIfInvalid;
    }
  };
  const { paths, ignoreCase } = read("PATH", values.parsePaths, { paths: [], ignoreCase: false }, true);
  const weight = read("BACKEND_WEIGHT", (text) => values.parseInteger(text, -1e9, 1e9), 0);
  return {
    // Treat an invalid value as true. Otherwise strict mode would skip the port without reporting the error.
    enabled: read<boolean | undefined>("ENABLED", values.parseFlag, undefined, true, true),
    groups: parseGroups(labels[`HAPROXY_${index}_GROUP`] ?? labels["HAPROXY_GROUP"] ?? ""),
    port: read<number | undefined>("PORT", values.parsePort, undefined),
    address: read("BIND_ADDR", parseBindAddress, "", true),
    certificates: read("SSL_CERT", parseCertificateNames, [], true),
    bindOptions: read<Directive | undefined>("BIND_OPTIONS", values.parseBindOptions, undefined, true),
    mode: read<Mode | undefined>("MODE", parseMode, undefined),
    balance: read("BALANCE", values.parseBalance, directive`roundrobin`),
    hosts: read("VHOST", values.parseHostnames, []),
    paths,
    ignoreCase,
    weight: weight === 0 && paths.length > 0 ? 1 : weight,
    sticky: read("STICKY", values.parseFlag, false),
    redirectToHttps: read<boolean | undefined>("REDIRECT_TO_HTTPS", values.parseFlag, undefined, true),
    hsts: read("USE_HSTS", values.parseFlag, false),
    http2: read("HTTP2", values.parseFlag, false),
    rateLimit: read<number | undefined>(
      "RATE_LIMIT",
      (text) => values.parseInteger(text, 1, 1_000_000),
      undefined,
      true,
    ),
    timeoutMs: read<number | undefined>("TIMEOUT", values.parseTimeout, undefined),
    compress: read("COMPRESS", values.parseFlag, false),
    clientCertificate: read("CLIENT_CERTIFICATE", values.parseFlag, false, true),
    auth: read<HttpOptions["auth"]>("AUTH", values.parseCredentials, undefined, true),
    allowed: read("BACKEND_NETWORK_ALLOWED_ACL", values.parseNetworks, [], true),
    stripped: read<string | undefined>("HTTP_BACKEND_PROXYPASS_PATH", values.parsePath, undefined),
    strippedTo: read("HTTP_BACKEND_PROXYPASS_TO", values.parsePath, "/"),
    locationBelow: read<string | undefined>("HTTP_BACKEND_REVPROXY_PATH", parseLocationPrefix, undefined),
    rootRedirect: read<string | undefined>("HTTP_BACKEND_REDIR", values.parsePath, undefined),
    checkIndex: read<number | undefined>(
      "BACKEND_HEALTHCHECK_PORT_INDEX",
      (text) => values.parseInteger(text, -100, 100),
      undefined,
    ),
  };
}

export function parseGroups(text: string): string[] {
  return text
    .split(",")
    .map((group) => group.trim())
    .filter((group) => group !== "");
}

/** marathon-lb keeps the original path only if the label ends with the back reference `\3`. */
function parseLocationPrefix(text: string): string {
  return values.parsePath(text).replace(/\/*(?:\\3)?$/, "");
}

function parseMode(text: string): Mode {
  const trimmed = text.trim().toLowerCase();
  if (trimmed === "http" || trimmed === "tcp") return trimmed;
  throw new values.BadValue(`${values.quoteValue(text)} is not a valid mode`, "use http or tcp");
}

function parseBindAddress(text: string): string {
  const trimmed = text.trim();
  if (trimmed === "*") return "";
  const ip = tryParseIp(trimmed);
  if (ip !== undefined) return formatIp(ip);
  throw new values.BadValue(
    `${values.quoteValue(text)} is not an IP address`,
    "use an IP address of the load balancer, or *",
  );
}

/** Keeps only the base name of each path, so that labels cannot refer to files outside the certificate directory. */
export function parseCertificateNames(text: string): string[] {
  const names = text.split(/[\s,]+/).filter((each) => each !== "" && each !== "crt");
  // Reject an empty list, so that a TLS port never falls back to plaintext.
  return (names.length === 0 ? [text] : names).map((each) => {
    const name = each.slice(each.lastIndexOf("/") + 1);
    if (/^[\w][\w.-]{0,127}$/.test(name)) return name;
    throw new values.BadValue(
      `${values.quoteValue(each)} is not a valid file name`,
      "specify a file in the l7_certificates directory",
    );
  });
}
