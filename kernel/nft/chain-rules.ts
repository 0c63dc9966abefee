import { fromCString } from "../../lib/bytes.ts";
import { forEachAttribute, MessageWriter, readAttributes, readU16Network } from "../attribute.ts";
import { type Netlink, NLM_F_REQUEST } from "../netlink.ts";
import type { NftRule } from "./nftables.ts";
import { ruleComment, textAt } from "./outline.ts";

/** Constants from linux/netfilter/nfnetlink.h, nf_tables.h and nf_tables_compat.h. */
const GETRULE = (10 << 8) | 7;
const TABLE = 1;
const CHAIN = 2;
const HANDLE = 3;
const EXPRESSIONS = 4;
const EXPRESSION_NAME = 1;
const EXPRESSION_DATA = 2;
const MATCH_NAME = 1;
const MATCH_INFO = 3;
const IMMEDIATE_DATA = 2;
const DATA_VERDICT = 2;
const VERDICT_CHAIN = 2;
/** struct nfgenmsg. */
const FAMILY_HEADER = 4;

/** Lists a chain's rules. Returns an empty array if the table or chain is missing. */
export function readChainRules(socket: Netlink, family: number, table: string, chain: string): NftRule[] {
  const message = new MessageWriter(GETRULE, NLM_F_REQUEST).u8(family).u8(0).u16(0);
  message.attributeText(TABLE, table).attributeText(CHAIN, chain);
  const tried = () => `list chain ${table} ${chain}`;
  return socket.dump({ message: message.finish(), tried }, ({ payload }) => {
    const rule = readAttributes(payload, FAMILY_HEADER);
    if (textAt(rule, TABLE) !== table || textAt(rule, CHAIN) !== chain) return undefined;
    const found: { comment?: string; target?: string } = {};
    forEachAttribute(rule.get(EXPRESSIONS) ?? new Uint8Array(), 0, (_, expression) => {
      Object.assign(found, readExpression(expression));
    });
    return { handle: handleOf(rule), comment: ruleComment(rule) ?? found.comment, target: found.target };
  });
}

/** Extracts an iptables comment or a jump target from an expression, if it has one. */
function readExpression(bytes: Uint8Array): { comment?: string; target?: string } {
  const expression = readAttributes(bytes);
  const name = textAt(expression, EXPRESSION_NAME);
  const data = readAttributes(expression.get(EXPRESSION_DATA) ?? new Uint8Array());
  if (name === "match" && textAt(data, MATCH_NAME) === "comment") return { comment: textAt(data, MATCH_INFO) };
  const verdict = name === "immediate" ? readAttributes(data.get(IMMEDIATE_DATA) ?? new Uint8Array()) : undefined;
  const target = readAttributes(verdict?.get(DATA_VERDICT) ?? new Uint8Array()).get(VERDICT_CHAIN);
  return target === undefined ? {} : { target: fromCString(target) };
}

/** Handles are 64-bit big-endian integers, but in practice always fit in a JavaScript number. */
function handleOf(rule: ReadonlyMap<number, Uint8Array>): number {
  const bytes = rule.get(HANDLE) ?? new Uint8Array(8);
  return [0, 2, 4, 6].reduce((sum, offset) => sum * 0x10000 + readU16Network(bytes, offset), 0);
}
