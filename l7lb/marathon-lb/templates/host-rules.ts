import type { Directive } from "../../directive.ts";
import type { PortLabels } from "../port.ts";
import { removesRoute, restrictsRouting } from "./access.ts";
import { DEFAULT_TEXT, type TemplateName } from "./catalog.ts";
import { detectChallengeTerms, renderClaims } from "./challenges.ts";
import { checkSharedLines, confineLines, findRulesForAllHosts } from "./confine.ts";
import type { Line, Placeholders } from "./line.ts";
import type { Overrides } from "./overrides.ts";

/** A service's rules on the HTTP port or on the HTTPS port. */
export interface SchemeRules {
  readonly lines: readonly Directive[];
  /** The lines that claim ACME challenge requests. They run before the rules of any service. */
  readonly claims: readonly Directive[];
}

/** The rules that replace a service's routes on the shared ports. */
export interface HostRules {
  readonly http: SchemeRules;
  readonly https: SchemeRules;
  /** True if a template replaces the redirect to HTTPS. */
  readonly replacesRedirect: boolean;
}

/** One use of a template. `hostname` is set if marathon-lb repeats the template for each hostname. */
interface Part {
  readonly name: TemplateName;
  readonly hostname?: string;
}

const NO_RULES: SchemeRules = { lines: [], claims: [] };

/** Returns undefined if the port uses marathon-lb's default rules, which the routing table implements. */
export function compileHostRules(
  labels: PortLabels,
  backend: string,
  overrides: Overrides,
  common: Placeholders,
  isStandalone: boolean,
): HostRules | undefined {
  const schemes = [selectHttpParts(labels), selectHttpsParts(labels)];
  if (labels.hosts.length === 0 || !schemes.flat().some(({ name }) => overrides.has(name))) return undefined;
  const compiled = schemes.map((parts) =>
    parts.map(({ name, hostname = labels.hosts[0] }) => {
      const values = { ...common, hostname };
      const restricts = (text: string): boolean =>
        name.includes("AUTH") || restrictsRouting(text) || (providesRoute(name, labels) && removesRoute(text));
      const lines = overrides.compile(name, { values, restricts, compile: (all) => checkSharedLines(all, backend) });
      return { name, values, lines };
    }),
  );
  const custom = compiled.flat().filter(({ lines }) => lines !== undefined);
  if (custom.length === 0) return undefined;
  const [http = NO_RULES, https = NO_RULES] = compiled.map((parts): SchemeRules => {
    const all = parts.flatMap(({ name, values, lines }) => lines ?? overrides.expandDefault(name, values));
    const unconfined = findRulesForAllHosts(all, isStandalone ? detectChallengeTerms(all) : () => false);
    for (const { name, values, lines } of parts) {
      if (lines === undefined) continue;
      for (const line of lines.filter((each) => unconfined.has(each))) reportConfinement(overrides, name, line);
      if (listLogins(lines) !== listLogins(overrides.expandDefault(name, values))) reportLogin(overrides, name, labels);
    }
    return { lines: confineLines(all, backend), claims: isStandalone ? renderClaims(all, backend) : [] };
  });
  return { http, https, replacesRedirect: custom.some(({ name }) => name.startsWith("BACKEND_REDIRECT")) };
}

/** Returns the rules that replace the service's entry on the application ID port, or undefined for the default. */
export function compileApplicationRules(
  backend: string,
  overrides: Overrides,
  values: Placeholders,
): Directive[] | undefined {
  return overrides.compile("HTTP_FRONTEND_APPID_ACL", {
    values,
    // The template can only narrow the default rule, because only the application's own ID is in scope.
    restricts: () => true,
    compile: (lines) => confineLines(checkSharedLines(lines, backend), backend),
  });
}

/** Returns true if the default template routes requests. A redirect to HTTPS hides the route on the HTTP port. */
function providesRoute(name: TemplateName, { redirectToHttps }: PortLabels): boolean {
  return !(redirectToHttps && name.startsWith("HTTP_")) && !removesRoute(DEFAULT_TEXT[name].join("\n"));
}

function listLogins(lines: readonly Line[]): string {
  const logins = lines.filter(([keyword, action]) => keyword === "http-request" && action === "auth");
  return logins.map((line) => line.join(" ")).join("\n");
}

function reportLogin(overrides: Overrides, name: TemplateName, { auth }: PortLabels): void {
  if (auth === undefined) return;
  overrides.report(name, {
    problem: "changes the authentication rule, but the AUTH label still protects every request",
    remedy: "serve public paths from a port without the AUTH label",
    closes: false,
  });
}

function reportConfinement(overrides: Overrides, name: TemplateName, [keyword]: Line): void {
  overrides.report(name, {
    problem: "has a rule for all hostnames, which is not applied to the hostnames of other applications",
    remedy: "add a hostname condition, and list every hostname that needs the rule in the VHOST label",
    closes: false,
    // A route or redirect for all hostnames is deliberate. Other rules usually just omit the condition.
    isNote: keyword !== "use_backend" && keyword !== "redirect",
    changesTraffic: true,
  });
}

/** Selects the templates for the HTTP port, as marathon-lb does. */
function selectHttpParts({ hosts, paths, auth, redirectToHttps }: PortLabels): Part[] {
  const [hasPath, hasAuth] = [paths.length > 0, auth !== undefined];
  const perHost = hosts.map((hostname): Part => ({ name: "HTTP_FRONTEND_ACL_ONLY", hostname }));
  const redirect: Part = { name: `BACKEND_REDIRECT_HTTP_TO_HTTPS${hasPath ? "_WITH_PATH" : ""}` };
  if (hosts.length > 1) {
    const path: Part = { name: `HTTP_FRONTEND_ACL_ONLY_WITH_PATH${hasAuth ? "_AND_AUTH" : ""}` };
    const suffix = hasPath ? (hasAuth ? "_WITH_PATH_AND_AUTH" : "_WITH_PATH") : hasAuth ? "_WITH_AUTH" : "";
    const routing: Part = { name: `HTTP_FRONTEND_ROUTING_ONLY${suffix}` };
    return [...(hasPath ? [path] : []), ...perHost, redirectToHttps ? redirect : routing];
  }
  if (!redirectToHttps) return [{ name: `HTTP_FRONTEND_ACL${selectSuffix(hasPath, hasAuth)}` }];
  return hasPath
    ? [...perHost, { name: "HTTP_FRONTEND_ACL_ONLY_WITH_PATH" }, redirect]
    : [{ name: "HTTP_FRONTEND_ACL" }, redirect];
}

function selectHttpsParts({ hosts, paths, auth }: PortLabels): Part[] {
  const name = `HTTPS_FRONTEND_ACL${selectSuffix(paths.length > 0, auth !== undefined)}` as const;
  const path: Part[] = paths.length > 0 ? [{ name: "HTTPS_FRONTEND_ACL_ONLY_WITH_PATH" }] : [];
  return [...path, ...hosts.map((hostname) => ({ name, hostname }))];
}

function selectSuffix(hasPath: boolean, hasAuth: boolean): "" | "_WITH_PATH" | "_WITH_AUTH" | "_WITH_AUTH_AND_PATH" {
  if (hasAuth) return hasPath ? "_WITH_AUTH_AND_PATH" : "_WITH_AUTH";
  return hasPath ? "_WITH_PATH" : "";
}
