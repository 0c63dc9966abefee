import { findClosestMatch } from "../../../lib/nearest.ts";
import type { Directive } from "../../directive.ts";
import type { Frontend } from "../../pool.ts";
import type { LabelProblem, Labels } from "../port.ts";
import { BadValue, quoteValue } from "../values.ts";
import { hasAccessRule } from "./access.ts";
import { TEMPLATE_NAMES, UNSUPPORTED_TEMPLATES, UNUSED_TEMPLATES } from "./catalog.ts";
import { checkFrontendLine, isSelection, parseBind } from "./frontend-lines.ts";
import { compileDefaultLine, compileGlobalLine, isStockStatisticsLine, type Outcome } from "./head.ts";
import { translateLines } from "./legacy.ts";
import { expandPlaceholders, type Line, parseLine, quoteKeyword, renderLine, splitLines } from "./line.ts";

// The operator's templates for the whole load balancer. Each line is applied or reported separately.

type Report = (problem: Omit<LabelProblem, "closes">) => void;

interface SectionLine {
  /** The line that opens the section, or an empty string before the first section. */
  readonly section: string;
  readonly text: string;
}

const SECTION = /^(?:global|defaults|frontend|backend|listen|userlist|resolvers|peers|mailers|cache|program)(?: |$)/;
/** The templates that define each shared frontend. The first one is supported. */
const FRONTEND_TEMPLATES: Readonly<Record<string, readonly string[]>> = {
  http: ["HTTP_FRONTEND_HEAD", "MAP_HTTP_FRONTEND_ACL", "MAP_HTTP_FRONTEND_ACL_ONLY"],
  https: ["HTTPS_FRONTEND_HEAD", ...UNSUPPORTED_TEMPLATES.filter((name) => name.includes("HTTPS"))],
  application: ["HTTP_FRONTEND_APPID_HEAD", "MAP_HTTP_FRONTEND_APPID_ACL"],
};
const CLOSED = "the port is disabled to prevent unintended access";

/** Applies `HAPROXY_HEAD`, or else `HAPROXY_GLOBAL_DEFAULT_OPTIONS`. */
export function compileHead(
  templates: Labels,
  report: Report,
): { readonly globalLines: readonly Directive[]; readonly defaultLines: readonly Directive[] } {
  const [head, options] = [templates["HAPROXY_HEAD"], templates["HAPROXY_GLOBAL_DEFAULT_OPTIONS"]];
  const label = head === undefined ? "HAPROXY_GLOBAL_DEFAULT_OPTIONS" : "HAPROXY_HEAD";
  const names = (options ?? "").split(",").filter((name) => name.trim() !== "");
  const lines = splitSections(head ?? ["defaults", ...names.map((name) => `option ${name}`), ""].join("\n"));
  const compile = (section: string, compileLine: (line: Line) => Outcome): Directive[] =>
    lines.flatMap(({ section: opening, text }) => {
      if (opening.split(" ")[0] !== section) return [];
      const closes = section === "defaults" && hasAccessRule(text);
      const outcome = attempt(label, text, report, () => compileLine(parseLine(text)), closes);
      if (outcome?.note !== undefined)
        report({ label, problem: `${describe(text)} ${outcome.note}`, remedy: "no action is needed", isNote: true });
      return outcome?.lines.map(renderLine) ?? [];
    });
  for (const { section, text } of lines) {
    if (/^(?:global|defaults)\b/.test(section) || (section === "listen stats" && isStockStatisticsLine(text))) continue;
    const consequence =
      section === "listen stats" && hasAccessRule(text) ? "; by default, the port then listens only on loopback" : "";
    reportOtherSection(label, text, consequence, report);
  }
  reportIgnoredTemplates(templates, report);
  return { globalLines: compile("global", compileGlobalLine), defaultLines: compile("defaults", compileDefaultLine) };
}

/** Returns true if `HAPROXY_HEAD` restricts access to the statistics port. Such rules are not applied. */
export function restrictsStatistics(templates: Labels): boolean {
  return splitSections(templates["HAPROXY_HEAD"] ?? "").some(
    ({ section, text }) => section === "listen stats" && !isStockStatisticsLine(text) && hasAccessRule(text),
  );
}

/** Returns true if the `defaults` section has an access rule. Such a rule affects every port, and is not applied. */
export function restrictsAllPorts(templates: Labels): boolean {
  const lines = splitSections(templates["HAPROXY_HEAD"] ?? "");
  return lines.some(({ section, text }) => section.startsWith("defaults") && hasAccessRule(text));
}

/** Applies a shared frontend's template. Returns undefined if the port must stay closed. */
export function applyFrontendHead(
  frontend: Frontend,
  templates: Labels,
  backends: ReadonlySet<string>,
  report: Report,
): Frontend | undefined {
  const [label = "", ...unsupported] = (FRONTEND_TEMPLATES[frontend.name] ?? []).map((name) => `HAPROXY_${name}`);
  if (unsupported.some((name) => hasAccessRule(templates[name] ?? ""))) return undefined;
  const template = templates[label];
  if (template === undefined) return frontend;
  const all = splitSections(template);
  const isOwn = ({ section }: SectionLine): boolean => section === all[0]?.section;
  for (const { text } of all.filter((line) => !isOwn(line))) reportOtherSection(label, text, "", report);
  let bound: Frontend | undefined;
  const lines: Line[] = [];
  for (const { text } of all.filter(isOwn)) {
    // A backend that the template defines can exist only to reject requests.
    const divertsRequests = all.some(({ section }) => section === `backend ${/^use_backend +(\S+)/.exec(text)?.[1]}`);
    const closes = hasAccessRule(text) || divertsRequests || text.startsWith("mode ");
    const apply = (): true => {
      const line = parseLine(expandPlaceholders(text, { sslCerts: "" }, true));
      if (line[0] === "bind") bound = applyBind(frontend, bound, line, label, report);
      else if (closes && !divertsRequests && line[0] === "use_backend" && !backends.has(line[1] ?? ""))
        lines.push(denyInstead(line, label, report));
      else if (line.join(" ") !== "mode http") lines.push(checkSharedLine(line, backends));
      return true;
    };
    if (attempt(label, text, report, apply, closes) === undefined && closes) return undefined;
  }
  if (bound !== undefined) return withLines(bound, translateLines(lines));
  report({ label, problem: "has no usable bind line, so the port is closed", remedy: "add a bind line", isNote: true });
  return undefined;
}

function applyBind(
  frontend: Frontend,
  bound: Frontend | undefined,
  line: Line,
  label: string,
  report: Report,
): Frontend {
  const { address, port, isTls, certificates, options } = parseBind(line);
  // The first line already covers both address families.
  if (bound?.address === address && bound.port === port) return bound;
  if (bound !== undefined) throw new BadValue("is an additional bind line", "keep one bind line");
  if (isTls && frontend.tls === undefined) throw new BadValue("enables TLS on a plaintext port", "use the HTTPS port");
  if (certificates.length > 0)
    report({ label, problem: "has crt options, which are left out", remedy: "pass the files with --ssl-certs" });
  const { tls, ...plain } = frontend;
  const bindOptions = options.length > 0 && { bindOptions: renderLine(options) };
  return { ...plain, address, port, ...(isTls && tls && { tls }), ...bindOptions };
}

/** Replaces an access rule whose backend is missing, so that one stopped application cannot close a shared port. */
function denyInstead([, backend = "", ...condition]: Line, label: string, report: Report): Line {
  report({
    label,
    problem: `selects the missing backend ${quoteValue(backend)}, so the requests that match the rule get status 503`,
    remedy: "start the application, or use a backend name from dcos-net l7 ls",
  });
  return ["http-request", "deny", "deny_status", "503", ...condition];
}

function checkSharedLine(line: Line, backends: ReadonlySet<string>): Line {
  if (!isSelection(line)) checkFrontendLine(line);
  else if (!backends.has(line[1] ?? ""))
    throw new BadValue("selects a backend that no application defines", "use a backend name from dcos-net l7 ls");
  return line;
}

function withLines(frontend: Frontend, lines: readonly Line[]): Frontend {
  const fallback = lines.findLast(([keyword]) => keyword === "default_backend")?.[1];
  const selections = lines.filter(([keyword]) => keyword === "use_backend");
  const rules = selections.map((line) => ({ backend: line[1] ?? "", lines: [renderLine(line)] }));
  return {
    ...frontend,
    ...(fallback !== undefined && { fallback }),
    extra: lines.filter((line) => !isSelection(line)).map(renderLine),
    backendRules: [...rules, ...(frontend.backendRules ?? [])],
  };
}

function splitSections(template: string): SectionLine[] {
  let section = "";
  return splitLines(template).flatMap((text) => {
    if (!SECTION.test(text)) return [{ section, text }];
    section = text.replace(/ +/g, " ");
    return [];
  });
}

/** Runs `action` for one line. Reports a BadValue and returns undefined. */
function attempt<T>(label: string, text: string, report: Report, action: () => T, closes = false): T | undefined {
  try {
    return action();
  } catch (error) {
    if (!(error instanceof BadValue)) throw error;
    const problem = `${describe(text)} ${error.message}; ${closes ? CLOSED : "the line is left out"}`;
    report({ label, problem, remedy: error.remedy });
    return undefined;
  }
}

/** Names a line by its keywords, because its arguments can contain a secret. */
function describe(text: string): string {
  const [keyword = "", second = ""] = text.split(/ +/);
  const hasSubcommand = /^(?:option|timeout|stats|http-request|http-response|tcp-request)$/.test(keyword);
  return `the line ${hasSubcommand && /^[a-z-]+$/.test(second) ? `"${keyword} ${second}"` : quoteKeyword(keyword)}`;
}

function reportOtherSection(label: string, text: string, consequence: string, report: Report): void {
  const problem = `${describe(text)} is in a section that cannot be customized, and is left out${consequence}`;
  report({ label, problem, remedy: "remove the line, or define the section in a pool" });
}

function reportIgnoredTemplates(templates: Labels, report: Report): void {
  const known = [...TEMPLATE_NAMES, "GLOBAL_DEFAULT_OPTIONS"].map((name) => `HAPROXY_${name}`);
  for (const [label, text] of Object.entries(templates).filter(([name]) => !known.includes(name))) {
    const suggestion = findClosestMatch(label, known);
    const remedy = suggestion === undefined ? "remove the template" : `did you mean ${suggestion}?`;
    report({ label, problem: "is not a marathon-lb template", remedy, isNote: !hasAccessRule(text) });
  }
  for (const name of [...UNSUPPORTED_TEMPLATES, ...UNUSED_TEMPLATES]) {
    const label = `HAPROXY_${name}`;
    const text = templates[label];
    if (text === undefined) continue;
    if (UNUSED_TEMPLATES.includes(name)) {
      report({ label, problem: "has no effect, as in marathon-lb", remedy: "remove the template", isNote: true });
      continue;
    }
    const problem = hasAccessRule(text) ? `is not supported; ${CLOSED}` : "is not supported";
    report({ label, problem, remedy: "move its rules to HAPROXY_HTTP_FRONTEND_HEAD or HAPROXY_HTTPS_FRONTEND_HEAD" });
  }
}
