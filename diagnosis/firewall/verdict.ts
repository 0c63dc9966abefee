import { evaluateMatch, getIpHeader, type MatchResult } from "./match.ts";
import type { Chain, DropRule, Flow, NftObject, Rule, Ruleset } from "./ruleset.ts";

/** The result of evaluating a ruleset for one packet. */
export interface Verdict {
  /** The rule or policy that definitely drops the packet. */
  readonly dropper?: DropRule;
  /**
   * True if a drop depends on conditions that only the kernel can evaluate: random numbers, rate limits, marks and
   * iptables extensions. A capture names such a rule.
   */
  readonly mayDrop: boolean;
}

/** `next` means that no verdict was reached, so evaluation continues with the next rule. */
type Outcome = "accept" | "drop" | "next";
/** A verdict and its argument, such as `["jump", { target: "allowed" }]`. */
type VerdictStatement = readonly [kind: string, value: unknown];

/** The nf_tables limit on chain nesting. */
const MAX_DEPTH = 16;

/**
 * Evaluates every base chain on the packet's hook. As in the kernel, `accept` ends only the current base chain
 * (nft(8)).
 */
export function evaluateRuleset(ruleset: Ruleset, flow: Flow): Verdict {
  const evaluator = new RulesetEvaluator(ruleset, flow);
  const families = [getIpHeader(flow), "inet"];
  const baseChains = ruleset.chains
    .filter(({ family, hook }) => hook === flow.hook && families.includes(family))
    .sort((a, b) => (a.priority ?? 0) - (b.priority ?? 0));
  for (const base of baseChains) if (evaluator.evaluateBaseChain(base)) break;
  return { ...(evaluator.dropper && { dropper: evaluator.dropper }), mayDrop: evaluator.mayDrop };
}

class RulesetEvaluator {
  readonly #ruleset: Ruleset;
  readonly #flow: Flow;
  mayDrop = false;
  dropper: DropRule | undefined;
  /** False if an earlier rule may have accepted or diverted the packet. */
  #isCertain = true;
  /** True if a rule may have rewritten the packet. Unlike a verdict, this also affects later base chains. */
  #isRewritten = false;
  /** Counts the rules that may have accepted or diverted the packet. */
  #escapes = 0;
  /** The nesting depths of the current chains from which the packet may already have returned. */
  readonly #mayHaveReturned = new Set<number>();

  constructor(ruleset: Ruleset, flow: Flow) {
    this.#ruleset = ruleset;
    this.#flow = flow;
  }

  /** Returns true if this base chain definitely drops the packet. */
  evaluateBaseChain(base: Chain): boolean {
    this.#isCertain = true;
    const outcome = this.#evaluateChain(base, 0);
    if (outcome === "next" && base.drops === true) this.#recordDrop(base, undefined);
    return this.dropper !== undefined;
  }

  #evaluateChain(chain: Chain, depth: number): Outcome {
    this.#mayHaveReturned.delete(depth);
    for (const rule of chain.rules) {
      const outcome = this.#evaluateRule(chain, rule, depth);
      if (outcome === "return" || (outcome === "accept" && this.#mayHaveReturned.has(depth))) return "next";
      if (outcome !== "next") return outcome;
    }
    return "next";
  }

  #evaluateRule(chain: Chain, rule: Rule, depth: number): Outcome | "return" {
    let matches: MatchResult = true;
    for (const statement of rule.statements) {
      const step = classifyStatement(statement, rule, this.#flow);
      if (step === undefined) continue;
      if ("rewrites" in step) {
        this.#isRewritten = true;
        continue;
      }
      if ("map" in step) return this.#evaluateMap(chain, rule, step.map, matches, depth);
      if ("verdict" in step) return this.#applyVerdict(chain, rule, step.verdict, matches, depth);
      const truth = this.#isRewritten ? undefined : step.truth;
      if (truth === false) return "next";
      matches = truth && matches;
    }
    return "next";
  }

  /** Evaluates a verdict map, such as `iifname vmap { "eth0" : jump trusted }`. */
  #evaluateMap(
    chain: Chain,
    rule: Rule,
    { key, data }: NftObject,
    matches: MatchResult,
    depth: number,
  ): Outcome | "return" {
    const pairs = ((data ?? {}) as NftObject).set;
    if (!Array.isArray(pairs)) {
      this.#recordEscape();
      return "next";
    }
    // The catch-all element applies only if no other element matches.
    const ordered = (pairs as [unknown, NftObject][]).toSorted(([a], [b]) => Number(a === "*") - Number(b === "*"));
    let isReached = matches;
    for (const [element, verdict] of ordered) {
      const truth = this.#isRewritten ? undefined : evaluateMatch({ op: "==", left: key, right: element }, this.#flow);
      if (truth === false) continue;
      const [[kind, value] = ["", undefined]] = Object.entries(verdict);
      const outcome = this.#applyVerdict(chain, rule, [kind, value], truth && isReached, depth);
      isReached = undefined;
      if (outcome !== "next" || truth === true) return outcome;
    }
    return "next";
  }

  #applyVerdict(
    chain: Chain,
    rule: Rule,
    [kind, value]: VerdictStatement,
    matches: MatchResult,
    depth: number,
  ): Outcome | "return" {
    if (kind === "drop" || kind === "reject") {
      const wasCertain = this.#isCertain;
      this.#isCertain &&= matches === true;
      this.#recordDrop(chain, rule);
      this.#isCertain = wasCertain;
      return this.dropper === undefined ? "next" : "drop";
    }
    if (matches !== true && (kind === "return" || kind === "goto")) this.#mayHaveReturned.add(depth);
    if (kind === "jump" || kind === "goto") return this.#followJump(chain, kind, value, matches, depth);
    // If this rule may have accepted or diverted the packet, all later verdicts are uncertain.
    if (matches !== true) this.#recordEscape();
    if (matches !== true || kind === "continue") return "next";
    return kind === "return" ? "return" : "accept";
  }

  #followJump(
    { family, table }: Chain,
    kind: string,
    value: unknown,
    matches: MatchResult,
    depth: number,
  ): Outcome | "return" {
    const name = ((value ?? {}) as NftObject).target;
    const next = this.#ruleset.chains.find(
      (each) => each.name === name && each.table === table && each.family === family,
    );
    if (next === undefined || depth === MAX_DEPTH) {
      this.#recordEscape();
      return "next";
    }
    const wasCertain = this.#isCertain;
    this.#isCertain &&= matches === true;
    const escapes = this.#escapes;
    const outcome = this.#evaluateChain(next, depth + 1);
    if (matches !== true) {
      // If the rule may not match, later verdicts are certain only if the packet reaches them either way.
      this.#isCertain = wasCertain;
      if (kind === "goto" || outcome !== "next" || this.#escapes !== escapes) this.#recordEscape();
      return "next";
    }
    return outcome === "next" && kind === "goto" ? "return" : outcome;
  }

  #recordEscape(): void {
    this.#isCertain = false;
    this.#escapes += 1;
  }

  #recordDrop({ family, table, name: chain }: Chain, rule: Rule | undefined): void {
    const dropper = { family, table, chain, ...(rule && { handle: rule.handle }), text: rule?.text ?? "policy drop" };
    if (this.#isCertain && !this.#isRewritten) this.dropper = dropper;
    else this.mayDrop = true;
  }
}

/** Statements and iptables targets that always continue and change no field that the evaluator reads. */
const NEUTRAL = new Set(["counter", "log", "LOG", "NFLOG", "MARK", "CONNMARK", "TCPMSS"]);
/** Statements that can end the rule for some packets, such as `add @flood { ip saddr limit rate over 5/second }`. */
const CONDITIONS = new Set(["limit", "quota", "ct count", "meter", "set"]);
const VERDICTS = new Set(["accept", "drop", "reject", "jump", "goto", "return", "continue", "queue"]);

type Step =
  | { readonly truth: MatchResult }
  | { readonly verdict: VerdictStatement }
  | { readonly map: NftObject }
  | { readonly rewrites: true };

/** Returns undefined for a neutral statement. An unknown statement may do anything to the packet. */
function classifyStatement(statement: unknown, { text }: Rule, flow: Flow): Step | undefined {
  const [[kind, value] = ["", undefined]] = Object.entries((statement ?? {}) as NftObject);
  const { type, name, key } = (value ?? {}) as NftObject;
  if (kind === "match") return { truth: evaluateMatch(value, flow) };
  if (kind === "vmap") return { map: value as NftObject };
  if (kind === "reject" && !canReject(type, flow)) return { truth: false };
  if (VERDICTS.has(kind)) return { verdict: [kind, value] };
  if (CONDITIONS.has(kind)) return { truth: undefined };
  if (kind === "xt" && type === "match") return { truth: evaluateExtension(String(name), text, flow) };
  if (kind === "xt" && name === "REJECT") return { verdict: ["reject", undefined] };
  // Setting a mark changes no header, but computing its value can end the rule.
  if (kind === "mangle" && JSON.stringify(key).includes('"mark"')) return { truth: undefined };
  return NEUTRAL.has(kind === "xt" ? String(name) : kind) ? undefined : { rewrites: true };
}

/** The type of a reject statement implies a protocol match, which nft omits when it lists the rule. */
function canReject(type: unknown, flow: Flow): boolean {
  if (type === "tcp reset") return flow.protocol === "tcp";
  return type !== (getIpHeader(flow) === "ip" ? "icmpv6" : "icmp");
}

/** The JSON output omits the options of iptables extensions, so parse them from the rule text. */
function evaluateExtension(name: string, text: string, flow: Flow): MatchResult {
  const { hook, state } = flow;
  if (name === "comment") return true;
  if (["multiport", "tcp", "udp"].includes(name)) return matchesPorts(text, flow);
  if (name === "addrtype") return hook === "input" ? matchesLocalDestination(text) : undefined;
  const states = name === "conntrack" || name === "state" ? /\bct state (?:(!=?) )?([\w,]+)/.exec(text) : undefined;
  if (states === undefined || states === null) return undefined;
  if (states[2]?.split(",").includes(state ?? "new") !== (states[1] === undefined)) return false;
  // The match may have further options, such as --ctorigdstport.
  return text.match(/\bct /g)?.length === 1 ? true : undefined;
}

/** A unicast packet in the input hook has a local destination. ufw tests this before it applies the user's rules. */
function matchesLocalDestination(text: string): MatchResult {
  const [, negation, type] = /\bfib daddr type (!= )?(local|broadcast|multicast)\b/.exec(text) ?? [];
  if (type === undefined || text.match(/\b(?:fib|addrtype)\b/g)?.length !== 1) return undefined;
  return (type === "local") === (negation === undefined);
}

/** Evaluates a translation such as `tcp dport != { 80, 8000-9000 }`, unless the rule tests more of that header. */
function matchesPorts(text: string, { port }: Flow): MatchResult {
  const unquoted = text.replace(/"[^"]*"/g, "");
  const [, negation, list] = /\bdport (!= )?(\{[\d\s,-]+\}|[\d-]+)/.exec(unquoted) ?? [];
  if (list === undefined || port === undefined) return undefined;
  const ranges = [...list.matchAll(/(\d+)(?:-(\d+))?/g)];
  const isListed = ranges.some(([, first, last = first]) => port >= Number(first) && port <= Number(last));
  if (isListed !== (negation === undefined)) return false;
  return unquoted.match(/\b(?:[ds]port|flags|option)\b/g)?.length === 1 ? true : undefined;
}
