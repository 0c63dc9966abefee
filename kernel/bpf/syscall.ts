import type { NetErrorDetails } from "../../lib/error.ts";
import { cString } from "../../lib/formats/bytes.ts";
import { errnoError } from "../system/errno.ts";
import { bufferAddress, trySystemCall } from "../system/ffi.ts";

/** The bpf(2) commands that dcos-net uses (linux/bpf.h, enum bpf_cmd). */
const COMMAND = {
  mapCreate: 0,
  mapLookup: 1,
  mapUpdate: 2,
  mapDelete: 3,
  programLoad: 5,
  objectPin: 6,
  objectGet: 7,
  programAttach: 8,
  programDetach: 9,
  programTestRun: 10,
  programById: 13,
  mapById: 14,
  objectInfo: 15,
  programQuery: 16,
  rawTracepointOpen: 17,
  mapFreeze: 22,
  mapLookupBatch: 24,
  mapUpdateBatch: 26,
  mapDeleteBatch: 27,
  linkCreate: 28,
  linkUpdate: 29,
  linkDetach: 34,
} as const;

export type BpfCommand = keyof typeof COMMAND;

/** Maximum length of a map or program name, excluding the NUL terminator (linux/bpf.h, BPF_OBJ_NAME_LEN). */
export const BPF_NAME_MAX = 15;

const ENOENT = 2;

/** Size of the part of union bpf_attr that dcos-net uses. The kernel treats the rest as zero. */
const ATTRIBUTE_BYTES = 128;

/** Fields of union bpf_attr, keyed by offset. Pointers are plain numbers, so the caller must keep the buffers alive. */
export interface BpfFields {
  readonly u32?: Readonly<Record<number, number>>;
  readonly u64?: Readonly<Record<number, number>>;
  /** An object name of at most {@link BPF_NAME_MAX} bytes. */
  readonly name?: readonly [offset: number, text: string];
}

/** Encodes union bpf_attr. Unspecified fields are zero. */
export function encodeBpfAttribute({ u32 = {}, u64 = {}, name }: BpfFields): Uint8Array {
  const bytes = new Uint8Array(ATTRIBUTE_BYTES);
  const view = new DataView(bytes.buffer);
  for (const [offset, value] of Object.entries(u32)) view.setUint32(Number(offset), value, true);
  for (const [offset, value] of Object.entries(u64)) view.setBigUint64(Number(offset), BigInt(value), true);
  if (name !== undefined) bytes.set(cString(name[1]).subarray(0, BPF_NAME_MAX), name[0]);
  return bytes;
}

/** Calls bpf(2) and returns its result or a negative errno. */
export function tryBpf(command: BpfCommand, attribute: Uint8Array): number {
  return trySystemCall("bpf", COMMAND[command], attribute, attribute.length);
}

/** Like {@link tryBpf}, but throws the error from {@link bpfError} on failure. */
export function bpf(tried: string, command: BpfCommand, attribute: Uint8Array): number {
  const result = tryBpf(command, attribute);
  if (result < 0) throw bpfError(-result, { tried });
  return result;
}

/** Creates a NetError for a failed bpf(2) call. Suggests a fix for missing kernel support or privileges. */
export function bpfError(errno: number, details: Omit<NetErrorDetails, "errno">): Error {
  const error = errnoError(errno, details);
  const remedy = error.errno === undefined ? undefined : REMEDY[error.errno];
  return remedy === undefined || details.remedy !== undefined ? error : errnoError(errno, { ...details, remedy });
}

const REMEDY: Readonly<Record<string, string>> = {
  ENOSYS: "use a kernel built with CONFIG_BPF_SYSCALL",
  EPERM:
    "run as root with CAP_BPF, CAP_NET_ADMIN and CAP_PERFMON (CAP_SYS_ADMIN before Linux 5.8), outside kernel lockdown",
};

/** Pins a map, program or link in a BPF file system so that it outlives the process. Throws EEXIST if `path` exists. */
export function pinBpf(descriptor: number, path: string): void {
  const text = cString(path);
  bpf(
    `pin a BPF object at ${path}`,
    "objectPin",
    encodeBpfAttribute({ u64: { 0: bufferAddress(text) }, u32: { 8: descriptor } }),
  );
}

/** Returns a file descriptor for the object pinned at `path`, if any. */
export function openPinnedBpf(path: string): number | undefined {
  const text = cString(path);
  const result = tryBpf("objectGet", encodeBpfAttribute({ u64: { 0: bufferAddress(text) } }));
  if (result === -ENOENT) return undefined;
  if (result < 0) throw bpfError(-result, { tried: `open the BPF object at ${path}` });
  return result;
}

/**
 * Reads the first `size` bytes of an object's bpf_map_info, bpf_prog_info or bpf_link_info. Fields unknown to an older
 * kernel remain zero. `prepare` can set pointers to output buffers.
 */
export function readBpfInfo(descriptor: number, size: number, prepare?: (view: DataView) => void): DataView {
  const info = new Uint8Array(size);
  const view = new DataView(info.buffer);
  prepare?.(view);
  const attribute = encodeBpfAttribute({ u32: { 0: descriptor, 4: size }, u64: { 8: bufferAddress(info) } });
  bpf("query a BPF object", "objectInfo", attribute);
  return view;
}
