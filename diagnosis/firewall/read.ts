import { readDormantTables } from "../../kernel/nft/default-deny.ts";
import { NftListing } from "../../kernel/nft/listing.ts";
import type { Chain, Flow, NftObject, Rule, Ruleset } from "./ruleset.ts";

/** Matches the tables that dcos-net owns. */
const OWN_TABLE = /^dcos/;
const HOOKS: ReadonlySet<unknown> = new Set<Flow["hook"]>(["input", "forward", "output"]);
const FAMILIES: ReadonlySet<unknown> = new Set(["ip", "ip6", "inet"]);
/**
 * The maximum number of chains to read, so that a large ruleset, such as Kubernetes creates, cannot stall the agent.
 */
const MAX_CHAINS = 200;

/** Reads the filter rules of other programs in the calling thread's network namespace. */
export function readForeignRules(): Ruleset {
  const dormant = readDormantTables();
  using listing = NftListing.open();
  const baseChains = extractChains(listing.json("chains")).filter(
    ({ family, table, hook, type }) =>
      FAMILIES.has(family) &&
      HOOKS.has(hook) &&
      type === "filter" &&
      !OWN_TABLE.test(String(table)) &&
      !dormant.has(`${family} ${table}`),
  );
  const chains: Chain[] = [];
  const queue = baseChains.map(chainSpec);
  const seen = new Set(queue);
  for (const spec of queue) {
    if (chains.length === MAX_CHAINS) break;
    const chain = readChain(listing, spec);
    if (chain === undefined) continue;
    chains.push(chain);
    for (const target of listJumpTargets(chain)) {
      const next = `${chain.family} ${chain.table} ${target}`;
      if (!seen.has(next)) queue.push(next);
      seen.add(next);
    }
  }
  return { chains };
}

function extractChains(objects: readonly unknown[]): NftObject[] {
  return objects.flatMap((object) => (object as { readonly chain?: NftObject }).chain ?? []);
}

function chainSpec({ family, table, name }: NftObject): string {
  return `${family} ${table} ${name}`;
}

function readChain(listing: NftListing, spec: string): Chain | undefined {
  const objects = listing.json(`chain ${spec}`);
  const [chain] = extractChains(objects);
  if (chain === undefined) return undefined;
  const texts = parseRuleTexts(listing.text(`chain ${spec}`));
  const rules = objects.flatMap((object): Rule[] => {
    const { handle, expr } = ((object as NftObject).rule ?? {}) as NftObject;
    if (typeof handle !== "number" || !Array.isArray(expr)) return [];
    return [{ handle, statements: expr, text: texts.get(handle) ?? "a rule" }];
  });
  const { family, table, name, hook, prio, policy } = chain;
  return {
    family: String(family),
    table: String(table),
    name: String(name),
    rules,
    ...(hook !== undefined && { hook: String(hook), priority: Number(prio), drops: policy === "drop" }),
  };
}

/** Maps each handle to its rule text without counters, such as `udp dport 64000 drop`. */
function parseRuleTexts(listing: string): Map<number, string> {
  const lines = [...listing.matchAll(/^\s*(.*\S)\s+# handle (\d+)$/gm)];
  return new Map(
    lines.map(([, text = "", handle]) => [Number(handle), text.replace(/\bcounter packets \d+ bytes \d+ ?/, "")]),
  );
}

/** Returns the chain's jump and goto targets, including those in verdict maps. */
function listJumpTargets({ rules }: Chain): Set<string> {
  const text = JSON.stringify(rules.map(({ statements }) => statements));
  return new Set(
    Array.from(text.matchAll(/"(?:jump|goto)":\{"target":("(?:[^"\\]|\\.)*")\}/g), ([, name = '""']) =>
      JSON.parse(name),
    ),
  );
}
