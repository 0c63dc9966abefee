import { BpfAssembler, type Register, type Width } from "./assembler.ts";

/** A range of bytes, relative to a pointer. */
export interface Field {
  readonly offset: number;
  readonly bytes: number;
}

/** A struct is a field that has named fields, so structs nest. */
export type Struct<Name extends string> = Field & Readonly<Record<Name, Field>>;

/** A field in memory: the register that holds the pointer, and the field. */
export type Operand = readonly [base: Register, field: Field];

/** Lays out fields of the given sizes in order, without padding. */
export function defineStruct<Name extends string>(sizes: Readonly<Record<Name, number>>, offset = 0): Struct<Name> {
  let bytes = 0;
  const fields = Object.entries<number>(sizes).map(([name, size]) => {
    bytes += size;
    return [name, { offset: offset + bytes - size, bytes: size }];
  });
  return { ...Object.fromEntries(fields), offset, bytes };
}

/** Returns part of a field. */
export function slice(field: Field, start: number, bytes: number): Field {
  return { offset: field.offset + start, bytes };
}

/** Returns the range from the start of `first` to the end of `last`. */
export function span(first: Field, last: Field): Field {
  return { offset: first.offset, bytes: last.offset + last.bytes - first.offset };
}

/** Splits a field into the largest pieces of at most `width` bytes. */
export function split(field: Field, width: Width): Field[] {
  if (field.bytes === 0) return [];
  if (field.bytes < width) return split(field, (width / 2) as Width);
  return [slice(field, 0, width), ...split(slice(field, width, field.bytes - width), width)];
}

/** An assembler that addresses memory by field. */
export class StructAssembler extends BpfAssembler {
  get(dst: Register, [base, field]: Operand): this {
    return this.load(widthOf(field), dst, base, field.offset);
  }

  put([base, field]: Operand, src: Register | number): this {
    return this.store(widthOf(field), base, field.offset, src);
  }

  /** Loads the address of a field into dst. */
  address(dst: Register, [base, field]: Operand): this {
    return this.move(dst, base).compute("add", dst, field.offset);
  }

  /** Copies all bytes of the source. Overwrites r0. On the stack, both fields must be aligned to `width`. */
  copy([toBase, to]: Operand, [fromBase, from]: Operand, width: Width = 4): this {
    if (from.bytes > to.bytes) throw new Error(`${from.bytes} bytes do not fit in a field of ${to.bytes} bytes`);
    for (const piece of split(from, width)) {
      this.get("r0", [fromBase, piece]).put([toBase, slice(to, piece.offset - from.offset, piece.bytes)], "r0");
    }
    return this;
  }

  /** Jumps unless the second field starts with the bytes of the first. Overwrites r0 and r1. */
  jumpIfDifferent([base, field]: Operand, [otherBase, other]: Operand, label: string): this {
    for (const piece of split(field, 4)) {
      this.get("r0", [base, piece]).get("r1", [otherBase, slice(other, piece.offset - field.offset, piece.bytes)]);
      this.jumpIf("r0", "!=", "r1", label);
    }
    return this;
  }

  /** Emits `body` with the label of the instruction that follows it. */
  block(body: (end: string) => void): this {
    const end = this.uniqueLabel("end");
    body(end);
    return this.label(end);
  }
}

function widthOf({ bytes }: Field): Width {
  if (bytes === 1 || bytes === 2 || bytes === 4 || bytes === 8) return bytes;
  throw new Error(`a field of ${bytes} bytes does not fit in a register`);
}
