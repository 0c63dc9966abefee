import { NETLINK_NETFILTER, Netlink } from "../../kernel/netlink/netlink.ts";
import { readFilterChains } from "../../kernel/nft/default-deny.ts";
import { NftListing } from "../../kernel/nft/listing.ts";
import { FAMILY } from "../../kernel/nft/message.ts";
import { readChainVersions } from "../../kernel/nft/outline.ts";
import { isOwnTable } from "../../kernel/trace/events.ts";
import { tryOr } from "../../lib/error.ts";
import type { Chain, NftObject, Rule, Ruleset } from "./ruleset.ts";

/**
 * The maximum number of chains to read, so that a large ruleset, such as Kubernetes creates, cannot stall the agent.
 */
const MAX_CHAINS = 200;

/** The kernel's version of each chain at the time when it was listed. */
const listedVersions = new WeakMap<Chain, bigint | undefined>();

type ChainName = Pick<Chain, "family" | "table" | "name">;

/**
 * Reads the filter rules of other programs in the calling thread's network namespace. Reuses the unchanged chains of
 * `previous`, because a listing is slow, and Docker changes the ruleset for each container.
 */
export function readForeignRules(previous?: Ruleset): Ruleset {
  using socket = Netlink.open(NETLINK_NETFILTER);
  using listing = NftListing.open();
  const known = new Map(previous?.chains.map((chain) => [chainSpec(chain), chain]));
  const tables = new Map<string, ReadonlyMap<string, bigint> | undefined>();
  const read = (spec: string, { family, table, name }: ChainName): Chain | undefined => {
    const readVersions = () => tryOr(() => readChainVersions(socket, FAMILY[family] ?? 0, table), undefined);
    const version = tables.getOrInsertComputed(`${family} ${table}`, readVersions)?.get(name);
    const before = known.get(spec);
    if (before !== undefined && version !== undefined && listedVersions.get(before) === version) return before;
    const chain = readChain(listing, spec);
    if (chain !== undefined) listedVersions.set(chain, version);
    return chain;
  };
  const queue = new Map<string, ChainName>();
  const enqueue = (chain: ChainName) => queue.getOrInsert(chainSpec(chain), chain);
  for (const { found } of readFilterChains(socket))
    if (!isOwnTable(found.table)) enqueue({ ...found, name: found.chain });
  const chains: Chain[] = [];
  for (const [spec, names] of queue) {
    if (chains.length === MAX_CHAINS) break;
    const chain = read(spec, names);
    if (chain === undefined) continue;
    chains.push(chain);
    for (const name of listJumpTargets(chain)) enqueue({ ...names, name });
  }
  return { chains };
}

function chainSpec({ family, table, name }: ChainName): string {
  return `${family} ${table} ${name}`;
}

function readChain(listing: NftListing, spec: string): Chain | undefined {
  const objects = listing.json(`chain ${spec}`);
  const [chain] = objects.flatMap((object) => (object as { readonly chain?: NftObject }).chain ?? []);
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
