import { BadValue } from "../values.ts";
import { type Line, splitCondition } from "./line.ts";

const MAX_TERMS = 16;

/** A named or anonymous ACL in a condition. */
export interface Test {
  readonly isNegated: boolean;
  readonly words: Line;
}

/** A term holds if all its tests hold. */
export type Term = readonly Test[];

/** A condition holds if one of its terms holds. */
type Terms = readonly Term[];

/**
 * Returns a function that is true for a term if the term requires an ACL that `matches` accepts. `matches` receives a
 * fetch and its patterns. A named ACL counts only if all its definitions in `lines` match.
 */
export function requiresAcl(lines: readonly Line[], matches: (definition: Line) => boolean): (term: Term) => boolean {
  const named = new Map<string | undefined, boolean>();
  for (const [keyword, name, ...definition] of lines) {
    if (keyword === "acl") named.set(name, named.get(name) !== false && matches(definition));
  }
  const isMatch = ({ isNegated, words }: Test): boolean =>
    !isNegated && (words[0] === "{" ? matches(words.slice(1, -1)) : named.get(words[0]) === true);
  return (term) => term.some(isMatch);
}

/** Parses a rule's condition, and converts `unless` to `if`. An empty condition has one empty term. */
export function parseCondition(rule: Line): Terms {
  const [keyword, ...words] = splitCondition(rule).condition;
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
