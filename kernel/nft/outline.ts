import { fromCString } from "../../lib/formats/bytes.ts";
import { type Attributes, forEachAttribute, readAttributes, readU8 } from "../netlink/attribute.ts";
import type { Message, Netlink, Request } from "../netlink/netlink.ts";
import { ALL_FAMILIES, MESSAGE, messageAttributes, numberAt, startMessage, textAt } from "./message.ts";
import type { NftDigest, NftOutline } from "./nftables.ts";

/** Constants from linux/netfilter/nf_tables.h. */
const GENERATION = 1;
/** Every object type stores the table name in attribute 1. */
const TABLE = 1;
const TABLE_FLAGS = 2;
const TABLE_DORMANT = 1;
const TABLE_HANDLE = 4;
const CHAIN_HANDLE = 2;
const CHAIN_NAME = 3;
const CHAIN_HOOK = 4;
const CHAIN_POLICY = 5;
const POLICY_DROP = 0;
const RULE_CHAIN = 2;
const RULE_HANDLE = 3;
const RULE_EXPRESSIONS = 4;
const RULE_USERDATA = 7;
const EXPRESSION_NAME = 1;
const SET_NAME = 2;
const SET_FLAGS = 3;
const SET_HANDLE = 16;
/** NFT_SET_ANONYMOUS, NFT_SET_TIMEOUT and NFT_SET_EVAL. */
const SET_IS_NOT_STATIC = 0x1 | 0x10 | 0x20;
/** The expressions whose attributes change with traffic. */
const STATEFUL_EXPRESSIONS = ["counter", "last", "quota"];

/** Reads the current ruleset generation. */
export function readGeneration(socket: Netlink): number {
  generationRequest ??= {
    message: startMessage(MESSAGE.getGeneration, ALL_FAMILIES).finish(),
    tried: () => "read the nftables ruleset generation",
  };
  return socket.get(generationRequest, decodeGeneration);
}

/** An idle agent sends this request several times per second. Sending sets its sequence number. */
let generationRequest: Request | undefined;

/** Returns the generation in a message, or 0 if it has none. */
export function decodeGeneration(message: Message): number {
  return numberAt(messageAttributes(message), GENERATION) ?? 0;
}

/** Returns the table name in a message of any object type. */
export function decodeTableName(message: Message): string {
  return textAt(messageAttributes(message), TABLE);
}

/** Reads a table and its objects. The decoders must not keep a reply, because its buffer is reused. */
interface TableReader {
  get<T>(decode: (attributes: Attributes) => T): T;
  dump<T>(type: number, decode: (attributes: Attributes) => T): T[];
}

export function createReader(socket: Netlink, family: number, table: string): TableReader {
  const message = (type: number) => startMessage(type, family).attributeText(TABLE, table).finish();
  const tried = () => `list table ${table}`;
  const dump = <T>(type: number, decode: (attributes: Attributes) => T): T[] =>
    socket.dump({ message: message(type), tried }, (reply) => {
      const attributes = messageAttributes(reply);
      return textAt(attributes, TABLE) === table ? decode(attributes) : undefined;
    });
  const get = <T>(decode: (attributes: Attributes) => T): T =>
    socket.get({ message: message(MESSAGE.getTable), tried }, (reply) => decode(messageAttributes(reply)));
  return { get, dump };
}

/** Reads a table's structure without its set elements. Throws ENOENT if the table is missing. */
export function readOutline(socket: Netlink, family: number, table: string): NftOutline {
  const { get, dump } = createReader(socket, family, table);
  const dormant = get((attributes) => ((numberAt(attributes, TABLE_FLAGS) ?? 0) & TABLE_DORMANT) !== 0);
  const chains = dump(MESSAGE.getChain, (chain) => ({
    name: textAt(chain, CHAIN_NAME),
    dropping: numberAt(chain, CHAIN_POLICY) === POLICY_DROP,
    rules: [] as (string | undefined)[],
  }));
  const rulesByChain = new Map(chains.map(({ name, rules }) => [name, rules]));
  for (const { chain, comment } of dump(MESSAGE.getRule, decodeRule)) rulesByChain.get(chain)?.push(comment);
  return { dormant, chains, sets: dump(MESSAGE.getSet, (set) => textAt(set, SET_NAME)) };
}

/** Throws ENOENT if the table is missing. */
export function readDigest(socket: Netlink, family: number, table: string): NftDigest {
  const { get, dump } = createReader(socket, family, table);
  const [tableHandle, flags] = get((head) => [pick(head, TABLE_HANDLE), pick(head, TABLE_FLAGS)] as const);
  const chainHandles = new Map<string, string>();
  const chains = dump(MESSAGE.getChain, (chain) => {
    chainHandles.set(textAt(chain, CHAIN_NAME), pick(chain, CHAIN_HANDLE));
    return pick(chain, CHAIN_NAME, CHAIN_HOOK, CHAIN_POLICY);
  });
  const sets = dump(MESSAGE.getSet, (set) => ({
    name: textAt(set, SET_NAME),
    handle: pick(set, SET_HANDLE),
    isStatic: ((numberAt(set, SET_FLAGS) ?? 0) & SET_IS_NOT_STATIC) === 0,
  }));
  const rules = new Map<string, string>();
  for (const [chain, hash] of dump(
    MESSAGE.getRule,
    (rule) => [textAt(rule, RULE_CHAIN), hashExpressions(rule)] as const,
  ))
    rules.set(chain, `${rules.get(chain) ?? ""}${hash.toString(16)} `);
  const staticSets = sets.flatMap(({ name, isStatic }) => (isStatic ? name : []));
  const frame = JSON.stringify([`${tableHandle},${flags}`, chains, sets]);
  return { frame, rules, tableHandle, chainHandles, staticSets };
}

/**
 * Returns a version of each chain, which changes whenever the chain's listing does, apart from its counters. Throws
 * ENOENT if the table is missing.
 */
export function readChainVersions(socket: Netlink, family: number, table: string): Map<string, bigint> {
  const { get, dump } = createReader(socket, family, table);
  // A rule refers to an anonymous set by a name that the kernel reuses.
  const sets = dump(MESSAGE.getSet, (set) => pick(set, SET_HANDLE));
  const frame = `${get((head) => pick(head, TABLE_HANDLE))} ${sets.join()}`;
  const versions = new Map<string, bigint>();
  const add = (chain: string, text: string): undefined => {
    versions.set(chain, Bun.hash.wyhash(text, versions.get(chain)));
  };
  dump(MESSAGE.getChain, (chain) => add(textAt(chain, CHAIN_NAME), frame + pick(chain, CHAIN_HANDLE, CHAIN_POLICY)));
  dump(MESSAGE.getRule, (rule) =>
    add(textAt(rule, RULE_CHAIN), pick(rule, RULE_HANDLE, RULE_USERDATA) + hashExpressions(rule)),
  );
  return versions;
}

function pick(attributes: Attributes, ...types: number[]): string {
  return types.map((type) => attributes.get(type)?.toHex()).join();
}

/** A rule's handle cannot stand for its contents, because `nft replace rule` keeps the handle. */
function hashExpressions(rule: Attributes): bigint {
  let hash = 0n;
  forEachAttribute(rule.get(RULE_EXPRESSIONS) ?? new Uint8Array(), 0, (_type, expression) => {
    const name = textAt(readAttributes(expression), EXPRESSION_NAME);
    hash = Bun.hash.wyhash(STATEFUL_EXPRESSIONS.includes(name) ? name : expression, hash);
  });
  return hash;
}

function decodeRule(rule: Attributes): { readonly chain: string; readonly comment: string | undefined } {
  return { chain: textAt(rule, RULE_CHAIN), comment: ruleComment(rule) };
}

/** Returns a rule's nft comment, if any. */
export function ruleComment(rule: Attributes): string | undefined {
  const userdata = rule.get(RULE_USERDATA);
  // User data is a TLV list (libnftnl udata.h). The comment has type 0, and nft writes it first.
  const comment = userdata !== undefined && userdata.length > 2 && readU8(userdata) === 0 ? userdata : undefined;
  return comment && fromCString(comment.subarray(2));
}
