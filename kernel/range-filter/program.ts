import { ipBytes, type Prefix } from "../../lib/address.ts";

/** Opcodes that classic BPF and eBPF share, and the special offsets of `load` (linux/filter.h). */
const OP = { load: 0x20, and: 0x54 } as const;
const SKF_AD_PROTOCOL = -0x1000;
const SKF_NET_OFF = -0x100000;
const CLASSIC = { jumpIfEqual: 0x15, return: 0x06 } as const;
/** eBPF opcodes with their registers: `r6 = r1`, `r0 = *(u32 *)(r6 + 16)`, `if w0 != K`, `r0 = K` and `exit`. */
const EXTENDED = {
  saveContext: 0x16bf,
  loadProtocol: 0x10_6061,
  jumpUnlessEqual: 0x56,
  set: 0xb7,
  exit: 0x95,
} as const;
const VERDICT = { continue: -1, drop: 2 } as const;
/** The EtherType in both byte orders, and the offsets of the source and destination addresses in the IP header. */
const HEADER = {
  4: { type: 0x0800, swappedType: 0x0008, offsets: [12, 16] },
  6: { type: 0x86dd, swappedType: 0xdd86, offsets: [8, 24] },
} as const;

/** Both instruction sets have a 32-bit word with the opcode and the jump distance, and a 32-bit operand. */
type Instruction = readonly [opcode: number, operand: number];

/** Returns a classic BPF program that drops packets from or to the ranges. */
export function compileClassic(ranges: readonly Prefix[]): Uint8Array {
  const blocks = listMatches(ranges).flatMap(({ range, offset }) => {
    const block: Instruction[] = [
      [OP.load, SKF_AD_PROTOCOL],
      [CLASSIC.jumpIfEqual, HEADER[range.ip.family].type],
      ...compareAddress(range, offset, CLASSIC.jumpIfEqual),
      [CLASSIC.return, VERDICT.drop],
    ];
    return skipOnMismatch(block, CLASSIC.jumpIfEqual, 24);
  });
  return encode([...blocks, [CLASSIC.return, VERDICT.continue]]);
}

/** Like {@link compileClassic}, for eBPF. */
export function compileExtended(ranges: readonly Prefix[]): Uint8Array {
  const finish = (verdict: number): Instruction[] => [
    [EXTENDED.set, verdict],
    [EXTENDED.exit, 0],
  ];
  const blocks = listMatches(ranges).flatMap(({ range, offset }) => {
    const block: Instruction[] = [
      [EXTENDED.loadProtocol, 0],
      [EXTENDED.jumpUnlessEqual, HEADER[range.ip.family].swappedType],
      ...compareAddress(range, offset, EXTENDED.jumpUnlessEqual),
      ...finish(VERDICT.drop),
    ];
    return skipOnMismatch(block, EXTENDED.jumpUnlessEqual, 16);
  });
  return encode([[EXTENDED.saveContext, 0], ...blocks, ...finish(VERDICT.continue)]);
}

function listMatches(ranges: readonly Prefix[]) {
  return ranges.flatMap((range) => HEADER[range.ip.family].offsets.map((offset) => ({ range, offset })));
}

function compareAddress({ ip, length }: Prefix, offset: number, jump: number): Instruction[] {
  const address = Buffer.from(ipBytes(ip));
  const instructions: Instruction[] = [];
  for (let bit = 0; bit < length; bit += 32) {
    const mask = -1 << Math.max(0, 32 - (length - bit));
    instructions.push([OP.load, SKF_NET_OFF + offset + bit / 8]);
    if (mask !== -1) instructions.push([OP.and, mask]);
    instructions.push([jump, address.readInt32BE(bit / 8) & mask]);
  }
  return instructions;
}

/** Makes each comparison jump past the end of the block. `shift` is the bit position of the jump distance. */
function skipOnMismatch(block: readonly Instruction[], jump: number, shift: number): Instruction[] {
  return block.map(([opcode, operand], index) => [
    opcode === jump ? opcode | ((block.length - index - 1) << shift) : opcode,
    operand,
  ]);
}

function encode(instructions: readonly Instruction[]): Uint8Array {
  return new Uint8Array(Uint32Array.from(instructions.flat()).buffer);
}
