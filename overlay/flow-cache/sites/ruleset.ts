import { type Attributes, forEachAttribute, readAttributes } from "../../../kernel/netlink/attribute.ts";
import { NETLINK_NETFILTER, Netlink } from "../../../kernel/netlink/netlink.ts";
import {
  ALL_FAMILIES,
  familyName,
  familyNumber,
  MESSAGE,
  messageAttributes,
  numberAt,
  startMessage,
  textAt,
} from "../../../kernel/nft/message.ts";
import { fromCString } from "../../../lib/formats/bytes.ts";

// Reads other programs' rules as the kernel runs them. nft's own listing omits the options of iptables extensions.
// Constants are from linux/netfilter/nf_tables.h.

const CHAIN = { table: 1, name: 3, hook: 4, policy: 5, type: 7 } as const;
const HOOK = { number: 1, device: 3, devices: 4 } as const;
const DEVICE_NAME = 1;
const RULE = { table: 1, chain: 2, expressions: 4 } as const;
const SET = { table: 1, name: 2, flags: 3, elements: 3 } as const;
const ELEMENT = { key: 1, data: 2, flags: 3, keyEnd: 10 } as const;
const DATA = { value: 1, verdict: 2 } as const;
const VERDICT = { code: 1, chain: 2 } as const;
const SET_FLAG = { anonymous: 0x01, interval: 0x04, timeout: 0x10, eval: 0x20, concat: 0x80 } as const;
const INTERVAL_END = 1;
const NF_DROP = 0;
const EMPTY = new Uint8Array();

export interface Expression {
  readonly name: string;
  readonly data: Attributes;
}

export interface Verdict {
  readonly code: number;
  readonly chain: string;
}

export interface ForeignChain {
  readonly family: string;
  readonly table: string;
  readonly name: string;
  /** The NF_INET_* or NF_NETDEV_* number of a base chain. */
  readonly hook: number | undefined;
  /** `filter`, `nat` or `route` for a base chain. */
  readonly type: string;
  /** The links of an ingress or egress chain. Undefined stands for a wildcard. */
  readonly devices: readonly (string | undefined)[];
  readonly dropsByDefault: boolean;
}

export interface Element {
  readonly key: Uint8Array;
  /** For a range that starts at `key`. `end` is the first value after it, if there is one. */
  readonly range?: { readonly end: Uint8Array | undefined };
  readonly verdict: Verdict | undefined;
}

/** The chains of other programs. Rules and sets are read when they are first needed. */
export class ForeignRuleset implements Disposable {
  readonly #socket: Netlink;
  readonly #rules = new Map<ForeignChain, Expression[][]>();
  readonly #sets = new Map<string, Element[] | undefined>();
  readonly #byName = new Map<string, ForeignChain>();
  readonly baseChains: readonly ForeignChain[];

  /** Opens the ruleset of the current namespace. */
  constructor(isOwnTable: (name: string) => boolean) {
    this.#socket = Netlink.open(NETLINK_NETFILTER);
    try {
      const message = startMessage(MESSAGE.getChain, ALL_FAMILIES).finish();
      const chains = this.#socket.dump({ message, tried }, (reply) => {
        const attributes = messageAttributes(reply);
        const family = familyName(reply.payload[0] ?? 0) ?? "unknown";
        return isOwnTable(textAt(attributes, CHAIN.table)) ? undefined : decodeChain(family, attributes);
      });
      for (const chain of chains) this.#byName.set(identify(chain, chain.name), chain);
      this.baseChains = chains.filter(({ hook }) => hook !== undefined);
    } catch (error) {
      this.#socket.close();
      throw error;
    }
  }

  /** Finds a chain in the table of `sibling`. */
  findChain(sibling: ForeignChain, name: string): ForeignChain | undefined {
    return this.#byName.get(identify(sibling, name));
  }

  listRules(chain: ForeignChain): readonly (readonly Expression[])[] {
    return this.#rules.getOrInsertComputed(chain, ({ family, table, name }) => {
      const writer = startMessage(MESSAGE.getRule, familyNumber(family)).attributeText(RULE.table, table);
      return this.#socket.dump({ message: writer.attributeText(RULE.chain, name).finish(), tried }, (reply) =>
        listNested(messageAttributes(reply).get(RULE.expressions)).map((expression) => ({
          name: textAt(expression, 1),
          data: readAttributes(expression.get(2) ?? EMPTY),
        })),
      );
    });
  }

  /**
   * Returns undefined for a set that has a catch-all element or changes without a transaction. Ranges are read only
   * from a rule's own set of single fields, because a named one can be a huge block list.
   */
  listElements(user: ForeignChain, set: string): readonly Element[] | undefined {
    const request = (type: number) => {
      const writer = startMessage(type, familyNumber(user.family)).attributeText(SET.table, user.table);
      return { message: writer.attributeText(SET.name, set).finish(), tried };
    };
    return this.#sets.getOrInsertComputed(identify(user, set), () => {
      const flags = this.#socket.get(request(MESSAGE.getSet), (reply) => numberAt(messageAttributes(reply), SET.flags));
      const has = (flag: number): boolean => ((flags ?? 0) & flag) !== 0;
      if (has(SET_FLAG.timeout | SET_FLAG.eval)) return undefined;
      if (has(SET_FLAG.interval) && (!has(SET_FLAG.anonymous) || has(SET_FLAG.concat))) return undefined;
      const elements = this.#socket
        .dump(request(MESSAGE.getElements), (reply) => listNested(messageAttributes(reply).get(SET.elements)))
        .flat()
        .map((element) => ({
          key: decodeValue(element.get(ELEMENT.key)) ?? EMPTY,
          verdict: decodeVerdict(element.get(ELEMENT.data)),
          flags: element.has(ELEMENT.keyEnd) ? -1 : (numberAt(element, ELEMENT.flags) ?? 0),
        }));
      if (elements.some((element) => (element.flags & ~INTERVAL_END) !== 0)) return undefined;
      return has(SET_FLAG.interval) ? joinBoundaries(elements) : elements;
    });
  }

  [Symbol.dispose](): void {
    this.#socket.close();
  }
}

/** The kernel stores a range as two elements. It omits the second one if the range ends with the highest value. */
function joinBoundaries(boundaries: readonly (Element & { readonly flags: number })[]): Element[] {
  // Where two ranges meet, the end of the first one comes first.
  const sorted = boundaries.toSorted((a, b) => Buffer.compare(a.key, b.key) || b.flags - a.flags);
  return sorted.flatMap(({ key, verdict, flags }, index) =>
    flags === INTERVAL_END ? [] : { key, verdict, range: { end: sorted[index + 1]?.key } },
  );
}

/** Returns the constant in an NFTA_DATA attribute. */
export function decodeValue(data: Uint8Array = EMPTY): Uint8Array | undefined {
  return readAttributes(data).get(DATA.value);
}

export function decodeVerdict(data: Uint8Array = EMPTY): Verdict | undefined {
  const bytes = readAttributes(data).get(DATA.verdict);
  if (bytes === undefined) return undefined;
  const verdict = readAttributes(bytes);
  return { code: (numberAt(verdict, VERDICT.code) ?? NF_DROP) | 0, chain: textAt(verdict, VERDICT.chain) };
}

function decodeChain(family: string, chain: Attributes): ForeignChain {
  const hook = readAttributes(chain.get(CHAIN.hook) ?? EMPTY);
  const devices: (string | undefined)[] = hook.has(HOOK.device) ? [textAt(hook, HOOK.device)] : [];
  forEachAttribute(hook.get(HOOK.devices) ?? EMPTY, 0, (type, bytes) => {
    devices.push(type === DEVICE_NAME ? fromCString(bytes) : undefined);
  });
  return {
    family,
    table: textAt(chain, CHAIN.table),
    name: textAt(chain, CHAIN.name),
    hook: numberAt(hook, HOOK.number),
    type: textAt(chain, CHAIN.type),
    devices,
    dropsByDefault: numberAt(chain, CHAIN.policy) === NF_DROP,
  };
}

function listNested(list: Uint8Array = EMPTY): Attributes[] {
  const entries: Attributes[] = [];
  // The socket reuses its buffer.
  forEachAttribute(list.slice(), 0, (_, bytes) => entries.push(readAttributes(bytes)));
  return entries;
}

function identify({ family, table }: ForeignChain, name: string): string {
  return `${family}\0${table}\0${name}`;
}

function tried(): string {
  return "read the rules of other programs";
}
