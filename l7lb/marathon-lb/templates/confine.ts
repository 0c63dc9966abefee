import { type Directive, directive, word } from "../../directive.ts";
import { BadValue } from "../values.ts";
import { parseCondition, requiresAcl, type Term, type Test } from "./condition.ts";
import { translateLine, translateLines } from "./legacy.ts";
import { type Line, renderLine, splitCondition, unsupportedKeyword } from "./line.ts";

// All applications share the HTTP, HTTPS and application ID frontends. This module rewrites one application's rules so
// that they use private ACL names and apply only to the requests in that application's scope.

/** Lines with other keywords take no condition, or run before the request's hostname is known. */
const KEYWORDS: ReadonlySet<string> = new Set(["acl", "use_backend", "redirect", "http-request", "http-response"]);
const HOST_FETCH = /^(?:ssl_fc_sni(?:_(end|reg))?|(?:req\.)?hdr(?:_(beg|end|dom|sub|reg))?\(host\))$/i;

/** Returns the lines unchanged, or throws a BadValue if one of them cannot be confined. */
export function checkSharedLines(lines: readonly Line[], backend: string): readonly Line[] {
  for (const line of lines.flatMap(translateLine)) {
    if (!KEYWORDS.has(line[0] ?? "")) throw unsupportedKeyword(line);
    if (line[0] === "use_backend" && line[1] !== backend)
      throw new BadValue("selects another backend", "use {backend}");
    if (line[0] !== "acl") parseCondition(line);
  }
  return lines;
}

/** Returns the name of the variable that is true for the requests in a backend's scope. */
export function scopeVariable(backend: string): Directive {
  return directive`txn.${word(scopeName(backend))}`;
}

/** Variable names allow fewer characters than backend names. */
export function scopeName(backend: string): string {
  return `scope_${new Bun.CryptoHasher("sha256").update(backend).digest("hex").slice(0, 16)}`;
}

/** Confines lines that {@link checkSharedLines} has accepted. */
export function confineLines(lines: readonly Line[], backend: string): Directive[] {
  const scope = scopeName(backend);
  const names = listAclNames(lines);
  const confined = translateLines(lines).map((line): Line => {
    if (line[0] === "acl") return renameAcl(line, scope);
    const terms = parseCondition(line).map((term) => [scope, ...renameTerm(term, names, scope)]);
    return [...splitCondition(line).action, ...terms.flatMap((term, index) => [index === 0 ? "if" : "||", ...term])];
  });
  return [["acl", scope, `var(txn.${scope})`, "-m", "bool"], ...confined].map(renderLine);
}

export function listAclNames(lines: readonly Line[]): Set<string> {
  return new Set(lines.flatMap(([keyword, name = ""]) => (keyword === "acl" ? name : [])));
}

/** Makes the name in an `acl` line private. */
export function renameAcl([, name, ...definition]: Line, prefix: string): Line {
  return ["acl", `${prefix}.${name}`, ...useRoutedHost(definition)];
}

/** Renders a term with the private form of each ACL name in `names`. */
export function renameTerm(term: Term, names: ReadonlySet<string>, prefix: string): Line {
  return term.flatMap(({ isNegated, words: [first = "", ...rest] }: Test): Line => {
    const sign = isNegated ? "!" : "";
    if (first === "{") return [`${sign}{`, ...useRoutedHost(rest.slice(0, -1)), "}"];
    return [`${sign}${names.has(first) ? `${prefix}.${first}` : first}`];
  });
}

/** Returns the rules that marathon-lb would apply to every hostname, ignoring the terms that `isExempt` accepts. */
export function findRulesForAllHosts(lines: readonly Line[], isExempt: (rule: Line, term: Term) => boolean): Set<Line> {
  const requiresHost = requiresAcl(lines, ([fetch = ""]) => /host|sni|^base/i.test(fetch));
  const isConfined = (rule: Line): boolean =>
    parseCondition(rule).every((term) => requiresHost(term) || isExempt(rule, term));
  return new Set(lines.filter((line) => line[0] !== "acl" && !isConfined(line)));
}

/**
 * Makes a hostname test use the name that routing uses: the Host header without its port. SNI is unsuitable, because
 * HTTP/2 clients reuse one connection for all names in a certificate.
 */
function useRoutedHost(test: Line): Line {
  const [fetch = "", ...rest] = test;
  const found = HOST_FETCH.exec(fetch);
  const namesPort = !fetch.startsWith("ssl_") && rest.some((each) => each.includes(":"));
  if (found === null || namesPort) return test;
  const last = rest.at(-1) ?? "";
  if (last === "*") return ["always_true"];
  if (last.startsWith("*.") && rest.length <= 2) return ["var(txn.host)", "-m", "end", last.slice(1)];
  return ["var(txn.host)", ...(rest.includes("-m") ? [] : ["-m", found[1] ?? found[2] ?? "str"]), "-i", ...rest];
}
