import { closeProgram, programInfoById } from "../bpf/program.ts";
import { bpf, encodeBpfAttribute, tryBpf } from "../bpf/syscall.ts";
import type { Kernel } from "../kernel.ts";
import { bufferAddress } from "../system/ffi.ts";
import { DIRECTIONS, type Direction, type LinkId } from "./clsact.ts";

// tcx (Linux 6.6) runs programs ahead of a link's tc filters. It needs no qdisc, so attaching drops no packet.

/** BPF_TCX_INGRESS and BPF_TCX_EGRESS, and BPF_F_BEFORE, which attaches ahead of other programs (linux/bpf.h). */
const ATTACH_TYPE = { ingress: 46, egress: 47 } as const;
const BPF_F_BEFORE = 8;
const BPF_F_REPLACE = 4;
/** The kernel's limit for one link and direction. */
const MAX_PROGRAMS = 64;

export interface TcxHook {
  readonly kernel: Kernel;
  readonly link: LinkId;
  readonly direction: Direction;
}

/** Returns true if the kernel has tcx (Linux 6.6) and this process may use it. */
export function hasTcx(kernel: Kernel, link: LinkId): boolean {
  return DIRECTIONS.every((direction) => listTcxPrograms({ kernel, link, direction }) !== undefined);
}

/** Lists the programs in the order in which they run. Returns undefined if tcx or the link is unavailable. */
export function listTcxPrograms({ kernel, link, direction }: TcxHook): { id: number; name: string }[] | undefined {
  const ids = new Uint8Array(new ArrayBuffer(4 * MAX_PROGRAMS));
  const query = encodeBpfAttribute({
    u32: { 0: link.index, 4: ATTACH_TYPE[direction], 24: MAX_PROGRAMS },
    u64: { 16: bufferAddress(ids) },
  });
  if (kernel.enter(() => tryBpf("programQuery", query)) < 0) return undefined;
  return [...new Uint32Array(ids.buffer)].flatMap((id) => {
    const name = id === 0 ? undefined : programInfoById(id)?.name;
    return name === undefined ? [] : [{ id, name }];
  });
}

/** The program stays attached after this process exits. */
export function attachTcx(hook: TcxHook, descriptor: number, position: "first" | "last"): void {
  change(hook, "programAttach", descriptor, position === "first" ? BPF_F_BEFORE : 0);
}

/** Unlike an attachment and a detachment, a replacement leaves no gap and does not wait for the kernel's readers. */
export function replaceTcx(hook: TcxHook, id: number, descriptor: number): void {
  withProgram(hook, id, (previous) => change(hook, "programAttach", descriptor, BPF_F_REPLACE, previous));
}

export function detachTcx(hook: TcxHook, id: number): void {
  withProgram(hook, id, (descriptor) => change(hook, "programDetach", descriptor, 0));
}

function withProgram(hook: TcxHook, id: number, action: (descriptor: number) => void): void {
  const descriptor = bpf(describeChange(hook), "programById", encodeBpfAttribute({ u32: { 0: id } }));
  try {
    action(descriptor);
  } finally {
    closeProgram(descriptor);
  }
}

function change(
  hook: TcxHook,
  command: "programAttach" | "programDetach",
  descriptor: number,
  flags: number,
  replaced = 0,
): void {
  const { kernel, link, direction } = hook;
  const attribute = encodeBpfAttribute({
    u32: { 0: link.index, 4: descriptor, 8: ATTACH_TYPE[direction], 12: flags, 16: replaced },
  });
  kernel.enter(() => bpf(describeChange(hook), command, attribute));
}

function describeChange({ link }: TcxHook): string {
  return `change the traffic filter of ${link.name}`;
}
