import { BpfAssembler, type Register } from "../bpf/assembler.ts";
import { IP_LAYOUT, type PacketPattern } from "./headers.ts";

/**
 * The kernel lets only programs with a GPL-compatible license read kernel memory. This license applies to the
 * instructions that this file generates.
 */
export const DROP_PROGRAM_LICENSE = "Dual BSD/GPL";

/** Offsets in a drop record. */
export const RECORD = {
  reason: 0,
  netns: 4,
  pattern: 8,
  device: 16,
  network: 32,
  transport: 72,
  location: 160,
  bytes: 224,
} as const;
export const MAX_DROPS = 128;

/** Byte offsets in the running kernel's structs. */
export interface KernelOffsets {
  readonly head: number;
  readonly networkHeader: number;
  readonly device: number;
  readonly socket: number;
  readonly deviceName: number;
  readonly deviceNet: number;
  readonly socketNet: number;
  readonly netInode: number;
}

export interface DropProgram {
  readonly offsets: KernelOffsets;
  readonly patterns: readonly PacketPattern[];
  /** An array whose first element counts the drops, and whose other elements hold their records. */
  readonly records: number;
  /** A constant array with the format string `%ps`, which prints a function's name. */
  readonly format: number;
}

/** Stack offsets. */
export const RECORD_AT = -RECORD.bytes;
const SCRATCH = RECORD_AT - 8;
/** Offsets of the tracepoint's arguments. */
export const ARGUMENT = { packet: 0, location: 8, reason: 16 } as const;

/** Assembles the program for the raw tracepoint `kfree_skb`. r6 holds the arguments, and r7 the sk_buff. */
export function assembleDropProgram(program: DropProgram): Uint8Array {
  const code = new BpfAssembler();
  code.move("r6", "r1").load(8, "r7", "r6", ARGUMENT.packet);
  for (let offset = 0; offset < RECORD.bytes; offset += 8) code.store(8, "r10", RECORD_AT + offset, 0);
  copyHeaders(code, program.offsets);
  matchPatterns(code, program.patterns);
  copyOrigin(code, program);
  appendRecord(code, program.records);
  return code.label("done").move("r0", 0).exit().finish();
}

/** Copies kernel memory to the stack. An invalid address yields zeros. */
function copy(code: BpfAssembler, stackOffset: number, bytes: number, base: Register, offset: number): void {
  code.move("r3", base).compute("add", "r3", offset);
  code.move("r1", "r10").compute("add", "r1", stackOffset).move("r2", bytes).call("probe_read_kernel");
}

function read(code: BpfAssembler, width: 2 | 8, target: Register, base: Register, offset: number): void {
  copy(code, SCRATCH, width, base, offset);
  code.load(width, target, "r10", SCRATCH);
}

/** Leaves the transport protocol in r9. The sk_buff's own transport offset is not yet valid for early drops. */
export function copyHeaders(code: BpfAssembler, offsets: KernelOffsets): void {
  const network = RECORD_AT + RECORD.network;
  read(code, 8, "r8", "r7", offsets.head);
  read(code, 2, "r1", "r7", offsets.networkHeader);
  code.compute("add", "r8", "r1");
  copy(code, network, RECORD.transport - RECORD.network, "r8", 0);
  code.load(1, "r1", "r10", network).move("r2", "r1").compute("rsh", "r2", 4);
  code.jumpIf("r2", "==", 6, "ipv6").jumpIf("r2", "!=", 4, "done");
  code.compute("and", "r1", 0xf).compute("lsh", "r1", 2).compute("add", "r8", "r1");
  code.load(1, "r9", "r10", network + IP_LAYOUT[4].protocolAt).jump("transport");
  code.label("ipv6").compute("add", "r8", IP_LAYOUT[6].headerBytes);
  code.load(1, "r9", "r10", network + IP_LAYOUT[6].protocolAt).label("transport");
  copy(code, RECORD_AT + RECORD.transport, RECORD.location - RECORD.transport, "r8", 0);
}

function matchPatterns(code: BpfAssembler, patterns: readonly PacketPattern[]): void {
  for (const [index, { protocol, fields }] of patterns.entries()) {
    const next = code.uniqueLabel("next");
    code.jumpIf("r9", "!=", protocol, next);
    for (const { isNetwork, isAnyBit, offset, bytes, value } of fields) {
      const swapped = bytes === 1 ? value : (value >> 8) | ((value & 0xff) << 8);
      code.load(bytes, "r1", "r10", RECORD_AT + (isNetwork ? RECORD.network : RECORD.transport) + offset);
      if (isAnyBit) code.compute("and", "r1", swapped).jumpIf("r1", "==", 0, next);
      else code.jumpIf("r1", "!=", swapped, next);
    }
    code.store(4, "r10", RECORD_AT + RECORD.pattern, index);
    code.jump("matched").label(next);
  }
  code.jump("done").label("matched");
}

/** Records the device, and the namespace of the device or, failing that, of the socket. */
export function copyNamespace(code: BpfAssembler, offsets: KernelOffsets): void {
  read(code, 8, "r8", "r7", offsets.device);
  copy(code, RECORD_AT + RECORD.device, RECORD.network - RECORD.device, "r8", offsets.deviceName);
  read(code, 8, "r8", "r8", offsets.deviceNet);
  code.jumpIf("r8", "!=", 0, "namespace");
  read(code, 8, "r8", "r7", offsets.socket);
  read(code, 8, "r8", "r8", offsets.socketNet);
  code.label("namespace");
  copy(code, RECORD_AT + RECORD.netns, 4, "r8", offsets.netInode);
}

/** Records the reason, the namespace and the function. */
function copyOrigin(code: BpfAssembler, { offsets, format }: DropProgram): void {
  code.load(8, "r1", "r6", ARGUMENT.reason).store(4, "r10", RECORD_AT + RECORD.reason, "r1");
  copyNamespace(code, offsets);
  // /proc/kallsyms hides its addresses from a process without CAP_SYSLOG, so the kernel resolves the name.
  code.load(8, "r1", "r6", ARGUMENT.location).store(8, "r10", SCRATCH, "r1");
  code.move("r1", "r10").compute("add", "r1", RECORD_AT + RECORD.location);
  code.move("r2", RECORD.bytes - RECORD.location).mapValue("r3", format);
  code.move("r4", "r10").compute("add", "r4", SCRATCH).move("r5", 8).call("snprintf");
}

/** The update fails harmlessly if the array is full. */
function appendRecord(code: BpfAssembler, records: number): void {
  code.store(4, "r10", SCRATCH, 0).map("r1", records).move("r2", "r10").compute("add", "r2", SCRATCH);
  code.call("map_lookup_elem").jumpIf("r0", "==", 0, "done");
  code.move("r1", 1).fetchAndAdd("r0", 0, "r1").compute("add", "r1", 1).store(4, "r10", SCRATCH, "r1");
  code.map("r1", records).move("r2", "r10").compute("add", "r2", SCRATCH);
  code.move("r3", "r10").compute("add", "r3", RECORD_AT).move("r4", 0).call("map_update_elem");
}
