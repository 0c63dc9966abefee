import { type Attributes, forEachAttribute, readAttributes } from "../netlink/attribute.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink/netlink.ts";
import { ALL_FAMILIES, FAMILY, FAMILY_HEADER, MESSAGE, numberAt, startMessage, textAt } from "./message.ts";

/** Constants from linux/netfilter/nf_tables.h. */
const TABLE = { name: 1, flags: 2 } as const;
const DORMANT = 1;
const CHAIN = { table: 1, name: 3, hook: 4, policy: 5, type: 7 } as const;
const RULE = { table: 1, chain: 2, expressions: 4 } as const;
const HOOK_NUMBER = 1;
const EXPRESSION = { name: 1, data: 2 } as const;
const IMMEDIATE_DATA = 2;
const DATA_VERDICT = 2;
const VERDICT_CODE = 1;
const DROP = 0;
const FAMILIES = ["inet", "ip", "ip6"];
const HOOKS: Readonly<Record<number, FilterChain["hook"]>> = { 1: "input", 2: "forward", 3: "output" };
/** Expressions that let every packet continue. A `limit` is a condition, so it is not one of them. */
const NEUTRAL_EXPRESSIONS = new Set(["counter", "log"]);

/** A base chain that filters traffic. */
export interface FilterChain {
  readonly family: string;
  readonly table: string;
  readonly chain: string;
  readonly hook: "input" | "forward" | "output";
}

/** A default-deny chain: its policy is drop, or its last rule unconditionally drops or rejects. */
export interface DefaultDenyChain extends FilterChain {
  readonly hook: "input" | "forward";
}

/** Lists the default-deny chains in the namespace that `enter` switches to. */
export function readDefaultDenyChains(enter: <T>(action: () => T) => T): DefaultDenyChain[] {
  using socket = enter(() => Netlink.open(NETLINK_NETFILTER));
  const chains = readFilterChains(socket);
  const lastRuleDrops = new Map(
    dump(socket, MESSAGE.getRule, (rule, family) => [objectKey(rule, RULE.chain, family), dropsAll(rule)] as const),
  );
  return chains.flatMap(({ key, drops, found: { hook, ...names } }) =>
    hook !== "output" && (drops || lastRuleDrops.get(key)) ? { ...names, hook } : [],
  );
}

/** Omits the chains of dormant tables, which are disabled. `key` is `family table chain`. */
export function readFilterChains(socket: Netlink): { key: string; drops: boolean; found: FilterChain }[] {
  const dormant = dump(socket, MESSAGE.getTable, (table, family) =>
    ((numberAt(table, TABLE.flags) ?? 0) & DORMANT) === 0 ? undefined : `${family} ${textAt(table, TABLE.name)}`,
  );
  const chains = dump(socket, MESSAGE.getChain, decodeBaseChain);
  return chains.filter(({ found: { family, table } }) => !dormant.includes(`${family} ${table}`));
}

function dump<T>(socket: Netlink, type: number, decode: (object: Attributes, family: string) => T | undefined): T[] {
  const message = startMessage(type, ALL_FAMILIES).finish();
  return socket.dump({ message, tried: () => "list all nftables" }, ({ payload }) => {
    const family = FAMILIES.find((name) => FAMILY[name] === payload[0]);
    return family === undefined ? undefined : decode(readAttributes(payload, FAMILY_HEADER), family);
  });
}

function decodeBaseChain(chain: Attributes, family: string) {
  const hook = HOOKS[numberAt(readAttributes(chain.get(CHAIN.hook) ?? new Uint8Array()), HOOK_NUMBER) ?? -1];
  if (hook === undefined || textAt(chain, CHAIN.type) !== "filter") return undefined;
  const found: FilterChain = { family, table: textAt(chain, CHAIN.table), chain: textAt(chain, CHAIN.name), hook };
  return { key: objectKey(chain, CHAIN.name, family), drops: numberAt(chain, CHAIN.policy) === DROP, found };
}

/** Returns `family table chain` for a chain or a rule. Both object types store the table name in attribute 1. */
function objectKey(object: Attributes, name: number, family: string): string {
  return `${family} ${textAt(object, CHAIN.table)} ${textAt(object, name)}`;
}

/** Returns true if the rule unconditionally drops or rejects. */
function dropsAll(rule: Attributes): boolean {
  const dropFlags: boolean[] = [];
  forEachAttribute(rule.get(RULE.expressions) ?? new Uint8Array(), 0, (_, bytes) => {
    const expression = readAttributes(bytes);
    const name = textAt(expression, EXPRESSION.name);
    if (!NEUTRAL_EXPRESSIONS.has(name)) dropFlags.push(name === "reject" || isDrop(name, expression));
  });
  return dropFlags.length === 1 && dropFlags[0] === true;
}

function isDrop(name: string, expression: Attributes): boolean {
  if (name !== "immediate") return false;
  const data = readAttributes(expression.get(EXPRESSION.data) ?? new Uint8Array());
  const verdict = readAttributes(data.get(IMMEDIATE_DATA) ?? new Uint8Array()).get(DATA_VERDICT);
  return verdict !== undefined && numberAt(readAttributes(verdict), VERDICT_CODE) === DROP;
}
