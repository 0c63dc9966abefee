import { type Directive, directive, word } from "../../directive.ts";
import { parseCondition, requiresAcl, type Term } from "./condition.ts";
import { listAclNames, renameAcl, renameTerm, scopeName } from "./confine.ts";
import { decodeWord, type Line, renderLine } from "./line.ts";

// ACME clients such as marathon-acme answer the HTTP-01 challenges of all applications. In the standalone load
// balancer, a rule for the challenge paths therefore claims the requests that it matches, on any hostname. Only the
// rules of the claiming application see such a request.

const CHALLENGE_PATH = "/.well-known/acme-challenge";
/** The rules that decide a request's response. Any other rule would claim a request and leave it unanswered. */
const FINAL_RULE = /^(?:use_backend|redirect|block|http-request (?:redirect|return|deny)) /;

/** Returns a function that is true if a term limits one of the rules in `lines` to the challenge paths. */
export function detectChallengeTerms(lines: readonly Line[]): (rule: Line, term: Term) => boolean {
  const requiresChallenge = requiresAcl(lines, matchesOnlyChallenges);
  return (rule, term) => FINAL_RULE.test(rule.join(" ")) && requiresChallenge(term);
}

/** Renders the lines that store the backend's name in `txn.challenge`, unless an earlier backend has done so. */
export function renderClaims(lines: readonly Line[], backend: string): Directive[] {
  const isChallengeTerm = detectChallengeTerms(lines);
  const terms = lines.flatMap((line) =>
    line[0] === "acl" ? [] : parseCondition(line).filter((term) => isChallengeTerm(line, term)),
  );
  if (terms.length === 0) return [];
  const [names, prefix] = [listAclNames(lines), `claim_${scopeName(backend)}`];
  // A pattern without the final slash also matches other paths.
  const isUnclaimed = directive`{ path_beg ${word(`${CHALLENGE_PATH}/`)} } !{ var(txn.challenge) -m found }`;
  const claim = directive`http-request set-var(txn.challenge) str(${word(backend)}) if ${isUnclaimed}`;
  return [
    ...lines.flatMap((line) => (line[0] === "acl" ? renderLine(renameAcl(line, prefix)) : [])),
    ...terms.map((term) => directive`${claim} ${renderLine(renameTerm(term, names, prefix))}`),
  ];
}

function matchesOnlyChallenges(definition: Line): boolean {
  const [fetch = "", ...words] = definition.filter((each) => each !== "-i" && each !== "--");
  const patterns = words[0] === "-m" && /^(?:beg|str)$/.test(words[1] ?? "") ? words.slice(2) : words;
  const isChallenge = (pattern: string): boolean => `${decodeWord(pattern)}/`.startsWith(`${CHALLENGE_PATH}/`);
  return /^(?:path|path_beg|url_beg)$/.test(fetch) && patterns.length > 0 && patterns.every(isChallenge);
}
