import { type Directive, directive, word } from "../../directive.ts";
import { BadValue } from "../values.ts";
import { translateLine, translateLines } from "./legacy.ts";
import { type Line, renderLine, splitCondition, unsupportedKeyword } from "./line.ts";

// All applications share the HTTP, HTTPS and application ID frontends. This module rewrites one application's rules so
// that they use private ACL names and apply only to the requests in that application's scope.

/** Lines with other keywords take no condition, or run before the request's hostname is known. */
const KEYWORDS: ReadonlySet<string> = new Set(["acl", "use_backend", "redirect", "http-request", "http-response"]);
const HOST_FETCH = /^(?:ssl_fc_sni(?:_(end|reg))?|(?:req\.)?hdr(?:_(beg|end|dom|sub|reg))?\(host\))$/i;
const MAX_TERMS = 16;

/** A named or anonymous ACL in a condition. */
interface Test {
  readonly isNegated: boolean;
  readonly words: Line;
}

/** A condition holds if all tests of one term hold. */
type Terms = readonly (readonly Test[])[];

/** Returns the lines unchanged, or throws a BadValue if one of them cannot be confined. */
export function checkSharedLines(lines: readonly Line[], backend: string): readonly Line[] {
  for (const line of lines.flatMap(translateLine)) {
    if (!KEYWORDS.has(line[0] ?? "")) throw unsupportedKeyword(line);
    if (line[0] === "use_backend" && line[1] !== backend)
      throw new BadValue("selects another backend", "use {backend}");
    if (line[0] !== "acl") parseCondition(splitCondition(line).condition);
  }
  return lines;
}

/** Returns the name of the variable that is true for the requests in a backend's scope. */
export function scopeVariable(backend: string): Directive {
  return directive`txn.${word(scopeName(backend))}`;
}

/** Variable names allow fewer characters than backend names. */
function scopeName(backend: string): string {
  return `scope_${new Bun.CryptoHasher("sha256").update(backend).digest("hex").slice(0, 16)}`;
}

/** Confines lines that {@link checkSharedLines} has accepted. */
export function confineLines(lines: readonly Line[], backend: string): Directive[] {
  const scope = scopeName(backend);
  const names = new Set(lines.flatMap(([keyword, name]) => (keyword === "acl" ? [name] : [])));
  const renderTest = ({ isNegated, words: [first = "", ...rest] }: Test): Line => {
    const sign = isNegated ? "!" : "";
    if (first === "{") return [`${sign}{`, ...useRoutedHost(rest.slice(0, -1)), "}"];
    return [`${sign}${names.has(first) ? `${scope}.${first}` : first}`];
  };
  const confined = translateLines(lines).map((line): Line => {
    if (line[0] === "acl") return ["acl", `${scope}.${line[1]}`, ...useRoutedHost(line.slice(2))];
    const { action, condition } = splitCondition(line);
    const terms = parseCondition(condition).map((term) => [scope, ...term.flatMap(renderTest)]);
    return [...action, ...terms.flatMap((term, index) => [index === 0 ? "if" : "||", ...term])];
  });
  return [["acl", scope, `var(txn.${scope})`, "-m", "bool"], ...confined].map(renderLine);
}

/** Returns the rules that marathon-lb would apply to every hostname. */
export function findRulesForAllHosts(lines: readonly Line[]): Line[] {
  const isHostFetch = (fetch = ""): boolean => /host|sni|^base/i.test(fetch);
  const names = new Set(
    lines.flatMap(([keyword, name, fetch]) => (keyword === "acl" && isHostFetch(fetch) ? name : [])),
  );
  const isHostTest = ({ isNegated, words: [first, fetch] }: Test): boolean =>
    !isNegated && (first === "{" ? isHostFetch(fetch) : names.has(first));
  return lines.filter(
    (line) =>
      line[0] !== "acl" && !parseCondition(splitCondition(line).condition).every((term) => term.some(isHostTest)),
  );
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

/** Parses a condition, and converts `unless` to `if`. An empty condition has one empty term. */
function parseCondition([keyword, ...words]: Line): Terms {
  const terms: Test[][] = [[]];
  let isNegated = false;
  for (let at = 0; at < words.length; at++) {
    const [, signs = "", text = ""] = /^(!*)(.*)$/.exec(words[at] ?? "") ?? [];
    if (signs.length % 2 === 1) isNegated = !isNegated;
    if (/^(?:or|\|\|)$/i.test(text)) terms.push([]);
    else if (text !== "") {
      const end = text === "{" ? words.indexOf("}", at) : at;
      if (end < 0) throw new BadValue("has a condition with an unmatched brace", "put spaces around {{ and }}");
      terms.at(-1)?.push({ isNegated, words: [text, ...words.slice(at + 1, end + 1)] });
      [at, isNegated] = [end, false];
    }
  }
  if (keyword !== undefined && terms.some((term) => term.length === 0))
    throw new BadValue("has an incomplete condition", "complete the condition");
  return keyword === "unless" ? negate(terms) : terms;
}

/** Applies De Morgan's laws, because HAProxy conditions have no parentheses. */
function negate(terms: Terms): Terms {
  if (terms.reduce((count, term) => count * term.length, 1) > MAX_TERMS)
    throw new BadValue("has an unless condition that is too complex", "write the condition with if");
  return terms.reduce<Terms>(
    (products, term) =>
      products.flatMap((product) => term.map((test) => [...product, { ...test, isNegated: !test.isNegated }])),
    [[]],
  );
}
