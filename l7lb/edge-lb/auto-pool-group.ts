import { ShapeError } from "../../lib/formats/shape.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { type LabelProblem, type Labels, UNREADABLE } from "../marathon-lb/port.ts";
import { BadValue, parseHostname, parsePath, parsePort, quoteValue } from "../marathon-lb/values.ts";
import type { Condition, HttpOptions, Target } from "../pool.ts";
import { AUTO_POOL_LABELS } from "./auto-pool-labels.ts";
import { compileHttpOptions, compileSticky } from "./compile-backend.ts";
import type { Protocol } from "./document.ts";
import { compileMatcher } from "./match.ts";
import { compilePattern } from "./pattern.ts";
import { isHttp } from "./protocols.ts";
import type { Report } from "./remark.ts";
import { compileServerSettings, type ServerSettings } from "./server-settings.ts";

const PROTOCOLS: readonly Protocol[] = ["HTTP", "HTTPS", "TCP", "TLS"];
const SHARED_PORTS: ReadonlySet<number> = new Set([80, 443]);

/** The parsed `edgelb.<group>.*` labels of one group. */
export interface AutoPoolGroup {
  readonly name: string;
  readonly protocol: Protocol;
  /** Undefined for the shared HTTP and HTTPS ports. */
  readonly port: number | undefined;
  /** Secret names and `$AUTOCERT`. */
  readonly certificates: readonly string[];
  readonly rules: readonly Condition[];
  /** If set, plaintext requests are redirected to HTTPS unless they match one of these conditions. */
  readonly redirectUnless: readonly Condition[] | undefined;
  readonly backendProtocol: Protocol;
  readonly portName: string | undefined;
  readonly rewrite: Omit<HttpOptions, "forwarded">;
  readonly sticky: ReturnType<typeof compileSticky>;
  /** Replaces the tasks as the destination. */
  readonly target: Pick<Target, "host" | "port"> | undefined;
  readonly servers: ServerSettings | undefined;
  readonly problems: readonly LabelProblem[];
}

type Dictionary = Readonly<Partial<Record<string, string>>>;

/** Reads the labels of one group, and collects their problems. */
class GroupReader {
  readonly problems: LabelProblem[] = [];
  readonly #labels: Labels;
  readonly #group: string;

  constructor(labels: Labels, group: string) {
    this.#labels = labels;
    this.#group = group;
  }

  /** Returns undefined if the label is absent or invalid. `closes` disables the group if the label is invalid. */
  read<T>(field: string, closes: boolean, parse: (text: string, report: Report) => T): T | undefined {
    const label = `edgelb.${this.#group}.${field}`;
    const text = this.#labels[label];
    const report: Report = (effect, _, problem, remedy = "correct the value") =>
      void this.problems.push({ label, problem, remedy, closes: effect === "rejected" });
    try {
      if (text === UNREADABLE)
        throw new BadValue("is too long or is not plain text", "use a shorter, plain text value");
      return text === undefined ? undefined : parse(text.trim(), report);
    } catch (error) {
      const effect = closes ? "rejected" : "skipped";
      if (error instanceof BadValue) report(effect, "", error.message, error.remedy);
      else if (error instanceof ShapeError) report(effect, "", error.message);
      else throw error;
      return undefined;
    }
  }

  splitList(text: string): string[] {
    return splitItems(text, this.#labels["edgelb.delimiter"] || ",");
  }

  /** Parses `key:value|key:value`. Throws a BadValue for a key that is not in `keys`. */
  parseDictionary(text: string, keys?: readonly string[]): Dictionary {
    const delimiter = this.#labels["edgelb.key_delimiter"] || ":";
    const entries = splitItems(text, this.#labels["edgelb.item_delimiter"] || "|").map((item) => {
      const [key = "", ...rest] = item.split(delimiter);
      if (keys !== undefined && (!keys.includes(key.trim()) || rest.length === 0))
        throw new BadValue(`${quoteValue(item)} is not a known key with a value`, `use ${keys.join(", ")}`);
      return [key.trim(), rest.join(delimiter).trim()];
    });
    return Object.fromEntries(entries);
  }
}

function splitItems(text: string, delimiter: string): string[] {
  return text.split(delimiter).flatMap((item) => item.trim() || []);
}

/** Returns the groups in the labels, or Edge-LB's default group if there is none. */
export function readGroups(labels: Labels): AutoPoolGroup[] {
  const names = Object.keys(labels).flatMap(
    (name) => /^edgelb\.([\w-]+)\.(?:frontend|backend)\./.exec(name)?.[1] ?? [],
  );
  return (names.length === 0 ? ["__default__"] : [...new Set(names)].sort()).map((name) => readGroup(labels, name));
}

function readGroup(labels: Labels, name: string): AutoPoolGroup {
  const reader = new GroupReader(labels, name);
  const certificates = reader.read("frontend.certificates", true, (text) => reader.splitList(text)) ?? [];
  const protocol =
    reader.read("frontend.protocol", true, parseProtocol) ?? (certificates.length > 0 ? "HTTPS" : "HTTP");
  const requested = reader.read("frontend.port", true, (text) => (text === "" ? undefined : parsePort(text)));
  const port = isHttp(protocol) && SHARED_PORTS.has(requested ?? 0) ? undefined : requested;
  const rules = reader.read("frontend.rules", true, (text) =>
    reader.splitList(text).map((rule) => parseRule(reader, rule, protocol, port === undefined)),
  );
  const backendProtocol =
    reader.read("backend.protocol", true, parseProtocol) ?? (isHttp(protocol) ? "HTTP" : protocol);
  const endpoint = reader.read("backend.endpoint", true, (text, report) => parseEndpoint(reader, text, report));
  const isHttpBackend = isHttp(protocol) || isHttp(backendProtocol);
  const readHttp = <T>(field: string, parse: (text: string, report: Report) => T): T | undefined =>
    reader.read(field, false, (text, report) => {
      if (!isHttpBackend) throw new BadValue("has no effect on a TCP or TLS backend", "remove the label");
      return parse(text, report);
    });
  return {
    name,
    protocol,
    port,
    certificates,
    rules: rules?.length ? rules : [{}],
    redirectUnless: reader.read("frontend.redirectToHttps", true, (text) => parseRedirect(reader, text)),
    backendProtocol,
    portName: endpoint?.portName || reader.read("backend.portName", true, (text) => text || undefined),
    rewrite: readHttp("backend.rewriteHttp.path", (text) => parseRewrite(reader, text)) ?? {},
    sticky: readHttp("backend.rewriteHttp.sticky", parseSticky) ?? {},
    target: endpoint?.target,
    servers: endpoint?.servers,
    problems: reader.problems,
  };
}

function parseProtocol(text: string): Protocol | undefined {
  const protocol = PROTOCOLS.find((each) => each === text.toUpperCase());
  if (protocol !== undefined || text === "") return protocol;
  throw new BadValue(`${quoteValue(text)} is not a valid protocol`, `use ${PROTOCOLS.join(", ")}`);
}

function parseRule(reader: GroupReader, text: string, protocol: Protocol, isShared: boolean): Condition {
  const keys = ["hostEq", "hostReg", "pathBeg", "pathEnd", "pathReg"];
  const { hostEq, hostReg, pathBeg, pathEnd, pathReg } = reader.parseDictionary(text, keys);
  const hasPath = (pathBeg && pathBeg !== "/") || pathEnd || pathReg;
  if (!isHttp(protocol) && (hasPath || (protocol === "TCP" && (hostEq || hostReg))))
    throw new BadValue(`a ${protocol} frontend cannot apply ${quoteValue(text)}`, "use the protocol HTTP or HTTPS");
  if (isShared && (hostReg || pathEnd || pathReg)) {
    const remedy = "use hostEq (*.example.com) and pathBeg, another port, or a pool definition";
    throw new BadValue("uses hostReg, pathEnd or pathReg, which ports 80 and 443 do not support in labels", remedy);
  }
  for (const [at, pattern] of Object.entries({ hostReg, pathReg })) if (pattern) compilePattern(at, pattern);
  return {
    ...(hostEq && hostEq !== "*" && { host: parseHostname(hostEq) }),
    ...(hostReg && { hostPattern: hostReg }),
    ...(pathBeg && pathBeg !== "/" && { pathBegin: parsePath(pathBeg) }),
    ...(pathEnd && { pathEnd }),
    ...(pathReg && { pathPattern: pathReg }),
  };
}

/** In Edge-LB, the presence of a label enables its feature. dcos-net also accepts a boolean. */
function parseSwitch(text: string): boolean | undefined {
  if (/^(?:|true|t|yes|y)$/i.test(text)) return true;
  return /^(?:false|f|no|n|off|0)$/i.test(text) ? false : undefined;
}

function parseRedirect(reader: GroupReader, text: string): Condition[] | undefined {
  const isEnabled = parseSwitch(text);
  if (isEnabled !== undefined) return isEnabled ? [] : undefined;
  return reader.splitList(text).flatMap((item) => {
    const { host, pathBeg } = reader.parseDictionary(item, ["host", "pathBeg"]);
    if (!host && !pathBeg) return [];
    return [{ ...(host && { host: parseHostname(host) }), ...(pathBeg && { pathBegin: parsePath(pathBeg) }) }];
  });
}

function parseSticky(text: string, report: Report): AutoPoolGroup["sticky"] {
  const enabled = parseSwitch(text);
  return compileSticky(enabled === undefined ? { customStr: text } : { enabled }, false, report);
}

function parseRewrite(reader: GroupReader, text: string): AutoPoolGroup["rewrite"] {
  const [[fromPath = "", toPath = ""] = [], ...others] = Object.entries(reader.parseDictionary(text));
  if (others.length > 0) throw new BadValue("has more than one pair of paths", "use one pair, such as /shop:/");
  const { forwarded: _, ...rewrite } = compileHttpOptions({ path: { fromPath, toPath } });
  return rewrite;
}

function parseEndpoint(
  reader: GroupReader,
  text: string,
  report: Report,
): Pick<AutoPoolGroup, "portName" | "target" | "servers"> {
  const keys = ["type", "address", "port", "portName", "allPorts", "miscStr"];
  const { type = "AUTO_IP", address = "", port, portName, allPorts, miscStr = "" } = reader.parseDictionary(text, keys);
  const servers = compileServerSettings({ miscStr }, false, report);
  if (type === "ADDRESS") {
    const endpoint = { type, address, port: parsePort(port ?? "") } as const;
    return { portName: undefined, target: compileMatcher({ endpoint }, false, report)?.fixed, servers };
  }
  if (address !== "" || port !== undefined || allPorts === "true")
    throw new BadValue("sets address, port or allPorts without the type ADDRESS", "select a task port with portName");
  if (type !== "AUTO_IP")
    report("skipped", "", `the type ${quoteValue(type)} is not supported, so AUTO_IP is used`, "remove the type");
  return { portName, target: undefined, servers };
}

/** Reports the `edgelb.` labels that Edge-LB does not define. */
export function findUnknownLabels(labels: Labels): LabelProblem[] {
  return Object.keys(labels).flatMap((label): LabelProblem[] => {
    if (!label.startsWith("edgelb.")) return [];
    const known = AUTO_POOL_LABELS.map(({ name }) => name.replace("<group>", () => label.split(".")[1] ?? ""));
    if (known.includes(label)) return [];
    const suggestion = findClosestMatch(label, known);
    const remedy = suggestion === undefined ? "remove the label" : `did you mean ${suggestion}?`;
    if (/\.frontend\.(?:rules|protocol|redirectToHttps)$/.test(suggestion ?? ""))
      return [{ label, problem: "is not an auto pool label", remedy, closes: true }];
    return [{ label, problem: "is not an auto pool label and is ignored", remedy, closes: false }];
  });
}
