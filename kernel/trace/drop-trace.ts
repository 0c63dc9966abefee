import { NetError } from "../../lib/error.ts";
import { cString, fromCString } from "../../lib/formats/bytes.ts";
import { Btf, KERNEL_BTF } from "../bpf/btf.ts";
import { BpfMap } from "../bpf/map.ts";
import { closeProgram, loadProgram } from "../bpf/program.ts";
import { bpf, encodeBpfAttribute } from "../bpf/syscall.ts";
import { readU32 } from "../netlink/attribute.ts";
import { bufferAddress, trySystemCall } from "../system/ffi.ts";
import { assembleDropProgram, DROP_PROGRAM_LICENSE, type KernelOffsets, MAX_DROPS, RECORD } from "./drop-program.ts";
import type { DropEvent, PacketFilter } from "./events.ts";
import { decodePacket, listPatterns, type PacketPattern } from "./headers.ts";

const TRACEPOINT = cString("kfree_skb");

/** The struct offsets and drop reasons of the running kernel. Both change between kernel builds. */
export interface DropLayout {
  readonly offsets: KernelOffsets;
  readonly reasons: ReadonlyMap<number, string>;
}

/** Extracts the layout from the contents of {@link KERNEL_BTF} in small steps. Throws `unsupported`. */
export function* parseDropLayout(bytes: Uint8Array | undefined): Generator<void, DropLayout> {
  const unsupported = (reason: string) => new NetError("unsupported", { tried: "trace dropped packets", reason });
  if (bytes === undefined) throw unsupported(`the kernel has no type information (${KERNEL_BTF})`);
  const btf = yield* Btf.parse(bytes, ["sk_buff", "net_device", "sock", "net", "skb_drop_reason"]);
  const reasons = btf.enumNames("skb_drop_reason");
  if (reasons === undefined) throw unsupported("the kernel reports no drop reasons (Linux 5.17 added them)");
  const offsets = {
    head: btf.offsetOf("sk_buff", "head"),
    networkHeader: btf.offsetOf("sk_buff", "network_header"),
    device: btf.offsetOf("sk_buff", "dev"),
    socket: btf.offsetOf("sk_buff", "sk"),
    deviceName: btf.offsetOf("net_device", "name"),
    deviceNet: btf.offsetOf("net_device", "nd_net.net"),
    socketNet: btf.offsetOf("sock", "__sk_common.skc_net.net"),
    netInode: btf.offsetOf("net", "ns.inum"),
  };
  return { offsets, reasons };
}

export interface Drop {
  /** The inode number of the network namespace, or 0 if the packet had neither a device nor a socket. */
  readonly netns: number;
  readonly event: DropEvent;
}

/** Records the drops of one flow in all namespaces. Nothing is pinned, so everything disappears with the process. */
export class DropTrace {
  readonly #patterns: readonly PacketPattern[];
  readonly #reasons: DropLayout["reasons"];
  readonly #records: BpfMap;
  #link: number | undefined;

  /** Throws without CAP_BPF and CAP_PERFMON, or under kernel lockdown. */
  constructor({ offsets, reasons }: DropLayout, filter: PacketFilter) {
    this.#patterns = listPatterns(filter);
    this.#reasons = reasons;
    const spec = { name: "dcos_drops", type: "array", keyBytes: 4, valueBytes: RECORD.bytes } as const;
    this.#records = BpfMap.create({ ...spec, capacity: MAX_DROPS + 1 });
    try {
      this.#link = attach(offsets, this.#patterns, this.#records);
    } catch (error) {
      this.#records.close();
      throw error;
    }
  }

  /** Returns the drops in order and ends the trace. */
  finish(): { readonly drops: readonly Drop[]; readonly isTruncated: boolean } {
    try {
      const count = readU32(this.#read(0));
      const records = Array.from({ length: Math.min(count, MAX_DROPS) }, (_, index) => this.#read(index + 1));
      return { drops: records.flatMap((record) => this.#decode(record) ?? []), isTruncated: count > MAX_DROPS };
    } finally {
      this.close();
    }
  }

  close(): void {
    if (this.#link === undefined) return;
    trySystemCall("close", this.#link);
    this.#link = undefined;
    this.#records.close();
  }

  #read(index: number): Uint8Array {
    return this.#records.get(new Uint8Array(Uint32Array.of(index).buffer)) ?? new Uint8Array(RECORD.bytes);
  }

  #decode(record: Uint8Array): Drop | undefined {
    const pattern = this.#patterns[readU32(record, RECORD.pattern)];
    const packet = pattern && decodePacket(pattern, record.subarray(RECORD.network), record.subarray(RECORD.transport));
    if (packet === undefined) return undefined;
    const number = readU32(record, RECORD.reason);
    const reason = this.#reasons.get(number)?.replace(/^SKB_(?:DROP_REASON_)?/, "") ?? `0x${number.toString(16)}`;
    // Remove the compiler's suffixes and the module name, as in `ip_rcv_core.isra.0` and `vxlan_xmit [vxlan]`.
    const location = fromCString(record.subarray(RECORD.location)).replace(/[. ].*/, "");
    const device = fromCString(record.subarray(RECORD.device, RECORD.network)) || undefined;
    return { netns: readU32(record, RECORD.netns), event: { type: "drop", packet, reason, location, device } };
  }
}

/** Returns the link's descriptor. The link keeps the program and its maps alive. */
function attach(offsets: KernelOffsets, patterns: readonly PacketPattern[], records: BpfMap): number {
  const spec = { name: "dcos_drops_fmt", type: "array", keyBytes: 4, valueBytes: 4, capacity: 1 } as const;
  const format = BpfMap.create({ ...spec, isConstant: true });
  try {
    format.set(new Uint8Array(4), cString("%ps"));
    format.freeze();
    const instructions = assembleDropProgram({
      offsets,
      patterns,
      records: records.descriptor,
      format: format.descriptor,
    });
    return attachToDrops("dcos_drops", instructions);
  } finally {
    format.close();
  }
}

/** Loads a program for the raw tracepoint `kfree_skb`, and returns the descriptor of its link. */
export function attachToDrops(name: string, instructions: Uint8Array): number {
  const program = loadProgram({ name, hook: "tracepoint", license: DROP_PROGRAM_LICENSE, instructions });
  try {
    const attribute = encodeBpfAttribute({ u64: { 0: bufferAddress(TRACEPOINT) }, u32: { 8: program } });
    return bpf("attach a BPF program to tracepoint kfree_skb", "rawTracepointOpen", attribute);
  } finally {
    closeProgram(program);
  }
}
