import { type MessageWriter, NESTED } from "../netlink/attribute.ts";

// Encoding primitives for nf_tables expressions (linux/netfilter/nf_tables.h).

/** Writes one expression or other attribute. */
export type Write = (writer: MessageWriter) => void;

/** Attribute type of a list entry. */
export const LIST_ELEMENT = 1 | NESTED;

export const REG_VERDICT = 0;
/** The first 16-byte register. */
export const REG_1 = 1;
/** The range of the sixteen 4-byte registers. The first register overlaps the start of REG_1. */
export const REG32_FIRST = 8;
export const REG32_LAST = 23;

/** Encodes a named expression with the attributes that `data` writes. */
export function expression(name: string, data: Write): Write {
  return (writer) =>
    writer.nest(LIST_ELEMENT, (each) => {
      each.attributeText(1, name);
      each.nest(2 | NESTED, data);
    });
}

/** Encodes an expression whose attributes are integers, numbered from 1. */
export function integerExpression(name: string, values: readonly number[]): Write {
  return expression(name, (data) => {
    for (const [index, value] of values.entries()) u32(index + 1, value)(data);
  });
}

/** Encodes an integer attribute. nf_tables uses network byte order. */
export function u32(type: number, value: number): Write {
  return (writer) => writer.attribute(type, new Uint8Array([value >>> 24, value >>> 16, value >>> 8, value]));
}

export function u64(type: number, value: number): Write {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, BigInt(value));
  return (writer) => writer.attribute(type, bytes);
}

export function textAttribute(type: number, value: string): Write {
  return (writer) => writer.attributeText(type, value);
}

export const COMPARISON = { equal: 0, unequal: 1, atMost: 3, atLeast: 5 } as const;
export const HEADER = { link: 0, network: 1, transport: 2 } as const;
/** The NFPROTO_* value of each address family. */
export const NFPROTO = { 4: 2, 6: 10 } as const;
/** Control flow verdicts are negative (linux/netfilter.h). */
const VERDICT_CODE = { drop: 0, accept: 1, jump: -3, goto: -4, return: -5 } as const;
export type VerdictName = keyof typeof VERDICT_CODE;

export function valueAttribute(type: number, value: Uint8Array): Write {
  return (writer) => writer.nest(type | NESTED, (each) => each.attribute(1, value));
}

/** Encodes the verdict of a rule or a map element. */
export function verdictAttribute(type: number, name: VerdictName, chain?: string): Write {
  const write: Write = (writer) => {
    u32(1, VERDICT_CODE[name])(writer);
    if (chain !== undefined) writer.attributeText(2, chain);
  };
  return (writer) => writer.nest(type | NESTED, (each) => each.nest(2 | NESTED, write));
}

export function attributes(...writes: readonly (Write | undefined)[]): Write {
  return (writer) => {
    for (const write of writes) write?.(writer);
  };
}

export function compare(operator: keyof typeof COMPARISON, value: Uint8Array): Write {
  return expression("cmp", attributes(u32(1, REG_1), u32(2, COMPARISON[operator]), valueAttribute(3, value)));
}

/** Clears the bits of a register that `mask` lacks. */
export function bitwise(mask: Uint8Array, register = REG_1): Write {
  const operands = attributes(valueAttribute(4, mask), valueAttribute(5, new Uint8Array(mask.length)));
  return expression("bitwise", attributes(u32(1, register), u32(2, register), u32(3, mask.length), operands));
}

/** Looks up the key in the first registers. */
export function lookup(set: string, option?: Write): Write {
  return expression("lookup", attributes(textAttribute(1, set), u32(2, REG_1), option));
}

/** `data` is a value or a verdict, as attribute 2. */
export function immediate(register: number, data: Write): Write {
  return expression("immediate", attributes(u32(1, register), data));
}

export function hostU32(value: number): Uint8Array {
  return new Uint8Array(Uint32Array.of(value).buffer);
}
