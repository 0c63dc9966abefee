import { cString, fromCString } from "../../lib/formats/bytes.ts";
import { bufferAddress, trySystemCall } from "../system/ffi.ts";
import { withoutSignals } from "../system/signal.ts";
import { BPF_NAME_MAX, bpfError, encodeBpfAttribute, readBpfInfo, tryBpf } from "./syscall.ts";

/** Program types (linux/bpf.h, enum bpf_prog_type). */
const TYPE = { classifier: 3, "cgroup-sock": 9, "raw-tracepoint": 17, "cgroup-sock-addr": 18 } as const;

/** The attach type (linux/bpf.h, enum bpf_attach_type) and program type of each cgroup hook. */
const HOOK = {
  connect4: { attach: 10, type: TYPE["cgroup-sock-addr"] },
  connect6: { attach: 11, type: TYPE["cgroup-sock-addr"] },
  sendmsg4: { attach: 14, type: TYPE["cgroup-sock-addr"] },
  sendmsg6: { attach: 15, type: TYPE["cgroup-sock-addr"] },
  recvmsg4: { attach: 19, type: TYPE["cgroup-sock-addr"] },
  recvmsg6: { attach: 20, type: TYPE["cgroup-sock-addr"] },
  getpeername4: { attach: 29, type: TYPE["cgroup-sock-addr"] },
  getpeername6: { attach: 30, type: TYPE["cgroup-sock-addr"] },
  release: { attach: 34, type: TYPE["cgroup-sock"] },
} as const;

const PROGRAM_HOOK = {
  ...HOOK,
  traffic: { attach: 0, type: TYPE.classifier },
  tracepoint: { attach: 0, type: TYPE["raw-tracepoint"] },
} as const;

/** Supported cgroup hooks, named after their system calls. `release` runs when a socket is closed. */
export type CgroupHook = keyof typeof HOOK;

const INSTRUCTION_BYTES = 8;
const LOG_BYTES = 1 << 20;
/** Errors include only the last lines of the verifier log, which explain the rejection. */
const LOG_LINES = 25;
const LINE_MAX = 200;
const PROGRAM_INFO_BYTES = 80;
const MAPS_MAX = 64;
const EINVAL = 22;

export interface ProgramSpec {
  /** At most 15 letters, digits, `_` and `.`. */
  readonly name: string;
  /** `traffic` is a link's ingress or egress. */
  readonly hook: CgroupHook | "traffic" | "tracepoint";
  /** The license to declare. The kernel offers some helpers only to programs with a GPL-compatible license. */
  readonly license?: string;
  readonly instructions: Uint8Array;
}

/** Kernel metadata for a loaded program. */
export interface ProgramInfo {
  readonly id: number;
  readonly name: string;
  /** IDs of the maps that the program uses. */
  readonly maps: readonly number[];
}

export function attachTypeOf(hook: CgroupHook): number {
  return HOOK[hook].attach;
}

/**
 * Loads a program and returns its file descriptor. If the verifier rejects the program, throws a NetError with the last
 * lines of the verifier log.
 */
export function loadProgram(spec: ProgramSpec): number {
  const result = load(spec, undefined);
  if (result >= 0) return result;
  const log = new Uint8Array(new ArrayBuffer(LOG_BYTES));
  const retryResult = load(spec, log);
  if (retryResult >= 0) return retryResult;
  throw loadError(spec, -result, fromCString(log));
}

function load(
  { name, hook, instructions, license: licenseName = "" }: ProgramSpec,
  log: Uint8Array | undefined,
): number {
  const license = cString(licenseName);
  const { attach, type } = PROGRAM_HOOK[hook];
  const attribute = encodeBpfAttribute({
    u32: {
      0: type,
      4: instructions.length / INSTRUCTION_BYTES,
      24: log === undefined ? 0 : 1,
      28: log?.length ?? 0,
      68: attach,
    },
    u64: {
      8: bufferAddress(instructions),
      16: bufferAddress(license),
      32: log === undefined ? 0 : bufferAddress(log),
    },
    name: [48, name],
  });
  // A signal makes the verifier fail with EAGAIN, and Bun's garbage collector sends signals.
  return withoutSignals(() => tryBpf("programLoad", attribute));
}

function loadError({ name, hook }: ProgramSpec, errno: number, log: string): Error {
  const tried = `load BPF program ${name} for ${hook}`;
  const lines = log.trimEnd().split("\n");
  const logTail = lines.slice(-LOG_LINES).map((line) => line.slice(0, LINE_MAX));
  if (log !== "") return bpfError(errno, { tried, reason: `verifier log:\n${logTail.join("\n")}` });
  if (errno !== EINVAL) return bpfError(errno, { tried });
  return bpfError(errno, { tried, reason: `the kernel does not support ${hook}`, remedy: "use Linux 5.9 or later" });
}

/** Closes the descriptor. An attached program remains loaded. */
export function closeProgram(descriptor: number): void {
  trySystemCall("close", descriptor);
}

export function programInfo(descriptor: number): ProgramInfo {
  const maps = new Uint8Array(new ArrayBuffer(4 * MAPS_MAX));
  const info = readBpfInfo(descriptor, PROGRAM_INFO_BYTES, (view) => {
    view.setUint32(52, MAPS_MAX, true);
    view.setBigUint64(56, BigInt(bufferAddress(maps)), true);
  });
  const count = Math.min(info.getUint32(52, true), MAPS_MAX);
  const view = new DataView(maps.buffer);
  return {
    id: info.getUint32(4, true),
    name: fromCString(new Uint8Array(info.buffer, 64, BPF_NAME_MAX + 1)),
    maps: Array.from({ length: count }, (_, index) => view.getUint32(4 * index, true)),
  };
}

/** Returns undefined if the program no longer exists. */
export function programInfoById(id: number): ProgramInfo | undefined {
  const descriptor = tryBpf("programById", encodeBpfAttribute({ u32: { 0: id } }));
  if (descriptor < 0) return undefined;
  try {
    return programInfo(descriptor);
  } finally {
    closeProgram(descriptor);
  }
}
