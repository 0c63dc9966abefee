import { MessageWriter } from "../../kernel/attribute.ts";
import { NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST, type Request } from "../../kernel/netlink.ts";
import { encodeCommands, encodeRule } from "../../kernel/nft/batch.ts";
import { familyNumber } from "../../kernel/nft/dump.ts";
import { buildElementRequests } from "../../kernel/nft/elements.ts";
import { LIST_ELEMENT, NESTED, textAttribute, u32, u64, type Write } from "../../kernel/nft/expression.ts";
import { concatenationNumber, parseFieldTypes, valueLength } from "../../kernel/nft/fields.ts";
import type { NftOutline } from "../../kernel/nft/nftables.ts";
import { verdict } from "../../kernel/nft/rule.ts";
import { fromHex } from "../../lib/bytes.ts";
import { DENIAL_SET_SIZE, DENIAL_TIMEOUT_MS } from "./denial-sets.ts";
import { ACCEPT, type Chain, type ElementChanges, POLICY_TABLE, type TableChange, type TableSet } from "./objects.ts";

// Constants are from linux/netfilter/nf_tables.h.

const SUBSYSTEM = 10 << 8;
const MESSAGE = { newSet: 9, deleteSet: 11, newElements: 12, deleteElements: 14 } as const;
const SET_FLAG = { timeout: 0x10, dynamic: 0x20 } as const;
const TABLE = `inet ${POLICY_TABLE}`;
/** Keeps a message within the buffer of MessageWriter. */
const ELEMENTS_PER_MESSAGE = 32;

/** Encodes a change as the requests of one transaction, and yields between steps. */
export function* encodeChange(change: TableChange): Generator<void, Request[]> {
  const flushes = change.refilledChains.map(({ name }) => `flush chain ${TABLE} ${name}`);
  const requests = [
    ...change.addedSets.map(encodeSet),
    ...encode([...change.addedChains.map(formatChain), ...flushes]),
  ];
  for (const { name, rules } of [...change.addedChains, ...change.refilledChains]) {
    for (const rule of rules) {
      const expressions = rule.flatMap((statement) => statement.expressions);
      requests.push(encodeRule("inet", POLICY_TABLE, name, expressions));
    }
    yield;
  }
  for (const elements of change.elements) {
    requests.push(...encodeElements(elements));
    yield;
  }
  // A chain can be deleted only after the last rule that leads to it.
  const removals = ["flush", "delete"].flatMap((verb) =>
    change.removedChains.map((name) => `${verb} chain ${TABLE} ${name}`),
  );
  return [...requests, ...encode(removals), ...change.removedSets.map(encodeSetRemoval)];
}

/**
 * Empties the table for the complete contents `next`. Dynamic sets stay, so that their counts survive. Maps and chains
 * are reused, because a deleted chain runs its rules until the end of the commit, but finds a deleted map empty.
 */
export function encodeClearing({ chains, sets }: NftOutline, next: TableChange): Request[] {
  const kinds = new Map(next.addedSets.map(({ name, kind }) => [name, kind]));
  const wanted = new Set(next.addedChains.map(({ name }) => name));
  // The kernel removes an anonymous set together with its rule.
  const removedSets = sets.filter((name) => (kinds.get(name) ?? "set") === "set" && !name.startsWith("__"));
  const removedChains = chains.filter(({ name, dropping }) => dropping || !wanted.has(name));
  const flush = (name: string) => request(MESSAGE.deleteElements, 0, `flush map ${name}`, [textAttribute(2, name)]);
  return [
    ...encode([`flush table ${TABLE}`]),
    ...sets.filter((name) => kinds.get(name) === "map").map(flush),
    ...removedSets.map(encodeSetRemoval),
    ...encode(removedChains.map(({ name }) => `delete chain ${TABLE} ${name}`)),
  ];
}

function encode(commands: readonly string[]): Request[] {
  const requests = encodeCommands(commands, () => undefined);
  if (requests === undefined) throw new Error(`cannot encode the commands for table ${TABLE}`);
  return requests;
}

function formatChain({ name, hook }: Chain): string {
  const body = hook === undefined ? "" : ` { type ${hook.type} hook ${hook.hook} priority ${hook.priority}; }`;
  return `add chain ${TABLE} ${name}${body}`;
}

function encodeSet({ name, type, kind }: TableSet): Request {
  const key = parseFieldTypes(type) ?? [];
  const commands = {
    set: `add set ${TABLE} ${name} { type ${type}; }`,
    map: `add map ${TABLE} ${name} { type ${type} : verdict; }`,
  };
  const [plain] = kind === "dynamic" ? [] : encode([commands[kind]]);
  if (plain !== undefined) return plain;
  return request(MESSAGE.newSet, NLM_F_CREATE, `add set ${name}`, [
    textAttribute(2, name),
    u32(3, SET_FLAG.timeout | SET_FLAG.dynamic),
    u32(4, concatenationNumber(key)),
    u32(5, valueLength(key)),
    (writer) => writer.nest(9 | NESTED, u32(1, DENIAL_SET_SIZE)),
    u32(10, 0),
    u64(11, DENIAL_TIMEOUT_MS),
  ]);
}

function encodeSetRemoval(name: string): Request {
  return request(MESSAGE.deleteSet, 0, `delete set ${name}`, [textAttribute(2, name)]);
}

function encodeElements({ set: { name, kind }, removed, added }: ElementChanges): Request[] {
  const changes = [
    { do: "delete", set: name, elements: removed.map((key) => ({ key })) },
    { do: "create", set: name, elements: kind === "map" ? [] : added.map(([key]) => ({ key })) },
  ] as const;
  const tried = (change: { do: string }) => `${change.do} elements of set ${name} in table ${TABLE}`;
  const requests = buildElementRequests(familyNumber("inet"), POLICY_TABLE, changes, tried);
  if (kind !== "map") return requests;
  for (let start = 0; start < added.length; start += ELEMENTS_PER_MESSAGE)
    requests.push(encodeVerdicts(name, added.slice(start, start + ELEMENTS_PER_MESSAGE)));
  return requests;
}

/** {@link buildElementRequests} cannot encode verdicts. */
function encodeVerdicts(map: string, elements: ElementChanges["added"]): Request {
  const writeList: Write = (list) => {
    for (const [key, target] of elements) {
      list.nest(LIST_ELEMENT, (element) => {
        element.nest(1 | NESTED, (value) => value.attribute(1, fromHex(key)));
        element.nest(2 | NESTED, target === ACCEPT ? verdict("accept") : verdict("goto", target));
      });
    }
  };
  const attributes: Write[] = [textAttribute(2, map), (writer) => writer.nest(3 | NESTED, writeList)];
  return request(MESSAGE.newElements, NLM_F_CREATE | NLM_F_EXCL, `add elements to ${map}`, attributes);
}

function request(type: number, flags: number, action: string, attributes: readonly Write[]): Request {
  const writer = new MessageWriter(SUBSYSTEM | type, NLM_F_REQUEST | flags).u8(familyNumber("inet")).u8(0).u16(0);
  for (const write of [textAttribute(1, POLICY_TABLE), ...attributes]) write(writer);
  return { message: writer.finish(), tried: () => `${action} in table ${TABLE}` };
}
