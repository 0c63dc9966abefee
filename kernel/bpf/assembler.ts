/**
 * eBPF registers (RFC 9669 section 2.1). r0 is the return value, r1 to r5 are arguments, r6 to r9 are callee-saved, and
 * r10 is the frame pointer of the 512-byte stack.
 */
export type Register = "r0" | "r1" | "r2" | "r3" | "r4" | "r5" | "r6" | "r7" | "r8" | "r9" | "r10";

/** Size of a load or store in bytes. */
export type Width = 1 | 2 | 4 | 8;

const WIDTH: Readonly<Record<Width, number>> = { 4: 0x00, 2: 0x08, 1: 0x10, 8: 0x18 };

/** Arithmetic opcodes (RFC 9669 section 4.1). */
const ARITHMETIC = {
  add: 0x00,
  sub: 0x10,
  mul: 0x20,
  div: 0x30,
  or: 0x40,
  and: 0x50,
  lsh: 0x60,
  rsh: 0x70,
  mod: 0x90,
  xor: 0xa0,
  mov: 0xb0,
} as const;

/** Unsigned comparison opcodes (RFC 9669 section 4.3). */
const COMPARISON = { "==": 0x10, ">": 0x20, ">=": 0x30, "!=": 0x50, "<": 0xa0, "<=": 0xb0 } as const;

export type Operator = keyof typeof ARITHMETIC;
export type Comparison = keyof typeof COMPARISON;

/** Kernel helper function IDs (linux/bpf.h, enum bpf_func_id). */
const HELPER = {
  map_lookup_elem: 1,
  map_update_elem: 2,
  map_delete_elem: 3,
  ktime_get_ns: 5,
  get_prandom_u32: 7,
  skb_store_bytes: 9,
  l3_csum_replace: 10,
  l4_csum_replace: 11,
  redirect: 23,
  skb_load_bytes: 26,
  get_hash_recalc: 34,
  skb_pull_data: 39,
  csum_update: 40,
  skb_change_head: 43,
  get_socket_cookie: 46,
  skb_adjust_room: 50,
  fib_lookup: 69,
  probe_read_kernel: 113,
  get_netns_cookie: 122,
  ringbuf_output: 130,
  csum_level: 135,
  ktime_get_coarse_ns: 160,
  check_mtu: 163,
  snprintf: 165,
  set_retval: 187,
} as const;

export type Helper = keyof typeof HELPER;

/** Instruction classes and modes (RFC 9669 section 3). */
const LD = 0x00;
const LDX = 0x01;
const ST = 0x02;
const STX = 0x03;
const ALU32 = 0x04;
const JMP = 0x05;
const ALU64 = 0x07;
const FROM_REGISTER = 0x08;
const MEM = 0x60;
const ATOMIC = 0xc0;
/** Makes an atomic operation return the previous value (RFC 9669 section 5.3). */
const FETCH = 0x01;
const COMPARE_AND_SWAP = 0xf0 | FETCH;
const TO_BIG_ENDIAN = 0xd8;
const IMM64 = 0x18;
const JUMP_ALWAYS = 0x00;
const CALL = 0x80;
const EXIT = 0x90;
/** In the source register field of a 64-bit load, marks the immediate as a map file descriptor. */
const PSEUDO_MAP_FD = 1;
const PSEUDO_MAP_VALUE = 2;
/** In the source register field of a call, marks the immediate as a BTF ID. */
const PSEUDO_KFUNC_CALL = 2;

/** A function that the kernel exports to programs by name (kfunc). */
export interface KernelFunction {
  readonly id: number;
}

interface Instruction {
  readonly code: number;
  readonly dst: number;
  readonly src: number;
  readonly offset: number | string;
  readonly imm: number;
}

/**
 * Assembles eBPF programs in memory. {@link finish} resolves jump labels to offsets. Misuse is a programming error and
 * throws a plain Error.
 */
export class BpfAssembler {
  readonly #instructions: Instruction[] = [];
  readonly #labels = new Map<string, number>();
  #nextLabelId = 0;

  /** Returns a unique label name. */
  uniqueLabel(name: string): string {
    return `${name}#${this.#nextLabelId++}`;
  }

  /** Labels the next instruction. */
  label(name: string): this {
    if (this.#labels.has(name)) throw new Error(`duplicate label ${name}`);
    this.#labels.set(name, this.#instructions.length);
    return this;
  }

  /** dst = dst `operator` src, in 64 bits. An immediate is sign-extended from 32 bits. */
  compute(operator: Operator, dst: Register, src: Register | number): this {
    return this.#emitArithmetic(ALU64, operator, dst, src);
  }

  /** dst = dst `operator` src, in 32 bits. Clears the upper half of dst. */
  compute32(operator: Operator, dst: Register, src: Register | number): this {
    return this.#emitArithmetic(ALU32, operator, dst, src);
  }

  move(dst: Register, src: Register | number): this {
    return this.compute("mov", dst, src);
  }

  /** Converts the low 16 bits of dst between host and network byte order, and clears the other bits. */
  swap16(dst: Register): this {
    return this.#emit(ALU32 | TO_BIG_ENDIAN, registerNumber(dst), 0, 0, 16);
  }

  /** Loads a 64-bit immediate into dst. */
  constant(dst: Register, value: bigint): this {
    return this.#emitWideLoad(dst, 0, Number(BigInt.asIntN(32, value)), Number(BigInt.asIntN(32, value >> 32n)));
  }

  /** Loads a reference to a map into dst. */
  map(dst: Register, descriptor: number): this {
    return this.#emitWideLoad(dst, PSEUDO_MAP_FD, descriptor, 0);
  }

  /** Loads the address of the value of a single-element array into dst. */
  mapValue(dst: Register, descriptor: number): this {
    return this.#emitWideLoad(dst, PSEUDO_MAP_VALUE, descriptor, 0);
  }

  /** Loads `width` bytes from base + offset into dst, zero-extended. */
  load(width: Width, dst: Register, base: Register, offset: number): this {
    return this.#emit(LDX | MEM | WIDTH[width], registerNumber(dst), registerNumber(base), offset, 0);
  }

  /** Stores `width` bytes of src at base + offset. */
  store(width: Width, base: Register, offset: number, src: Register | number): this {
    if (typeof src === "number") return this.#emit(ST | MEM | WIDTH[width], registerNumber(base), 0, offset, src);
    return this.#emit(STX | MEM | WIDTH[width], registerNumber(base), registerNumber(src), offset, 0);
  }

  /** Atomically adds src to the 64-bit value at base + offset. */
  atomicAdd(base: Register, offset: number, src: Register): this {
    return this.#emit(STX | ATOMIC | WIDTH[8], registerNumber(base), registerNumber(src), offset, ARITHMETIC.add);
  }

  /** Like {@link atomicAdd}, but returns the previous value in src and is a memory barrier. Requires Linux 5.12. */
  fetchAndAdd(base: Register, offset: number, src: Register): this {
    return this.#emit(
      STX | ATOMIC | WIDTH[8],
      registerNumber(base),
      registerNumber(src),
      offset,
      ARITHMETIC.add | FETCH,
    );
  }

  /**
   * Atomically replaces the 64-bit value at base + offset with src if that value equals r0. Returns the previous value
   * in r0. Requires Linux 5.12.
   */
  compareAndSwap(base: Register, offset: number, src: Register): this {
    return this.#emit(STX | ATOMIC | WIDTH[8], registerNumber(base), registerNumber(src), offset, COMPARE_AND_SWAP);
  }

  jump(label: string): this {
    return this.#emit(JMP | JUMP_ALWAYS, 0, 0, label, 0);
  }

  /** Jumps if the 64-bit comparison is true. */
  jumpIf(dst: Register, comparison: Comparison, src: Register | number, label: string): this {
    const code = JMP | COMPARISON[comparison];
    if (typeof src === "number") return this.#emit(code, registerNumber(dst), 0, label, src);
    return this.#emit(code | FROM_REGISTER, registerNumber(dst), registerNumber(src), label, 0);
  }

  /**
   * Calls a helper or a kernel function with the arguments in r1 to r5. The call overwrites those registers. The
   * result is in r0.
   */
  call(helper: Helper | KernelFunction): this {
    if (typeof helper === "object") return this.#emit(JMP | CALL, 0, PSEUDO_KFUNC_CALL, 0, helper.id);
    return this.#emit(JMP | CALL, 0, 0, 0, HELPER[helper]);
  }

  exit(): this {
    return this.#emit(JMP | EXIT, 0, 0, 0, 0);
  }

  /** Returns the bytecode: eight little-endian bytes per instruction. */
  finish(): Uint8Array {
    const bytes = new Uint8Array(this.#instructions.length * 8);
    const view = new DataView(bytes.buffer);
    for (const [index, { code, dst, src, offset, imm }] of this.#instructions.entries()) {
      const distance = typeof offset === "number" ? offset : this.#positionOf(offset) - index - 1;
      if (distance < -0x8000 || distance > 0x7fff) throw new Error(`offset ${distance} does not fit in 16 bits`);
      view.setUint8(index * 8, code);
      view.setUint8(index * 8 + 1, dst | (src << 4));
      view.setInt16(index * 8 + 2, distance, true);
      view.setInt32(index * 8 + 4, imm, true);
    }
    return bytes;
  }

  #positionOf(label: string): number {
    const position = this.#labels.get(label);
    if (position === undefined) throw new Error(`undefined label ${label}`);
    return position;
  }

  #emitArithmetic(group: number, operator: Operator, dst: Register, src: Register | number): this {
    const code = group | ARITHMETIC[operator];
    if (typeof src === "number") return this.#emit(code, registerNumber(dst), 0, 0, src);
    return this.#emit(code | FROM_REGISTER, registerNumber(dst), registerNumber(src), 0, 0);
  }

  #emitWideLoad(dst: Register, src: number, low: number, high: number): this {
    this.#emit(LD | IMM64, registerNumber(dst), src, 0, low);
    return this.#emit(0, 0, 0, 0, high);
  }

  #emit(code: number, dst: number, src: number, offset: number | string, imm: number): this {
    if (imm !== (imm | 0)) throw new Error(`${imm} does not fit in a signed 32-bit integer`);
    this.#instructions.push({ code, dst, src, offset, imm });
    return this;
  }
}

function registerNumber(register: Register): number {
  return Number(register.slice(1));
}
