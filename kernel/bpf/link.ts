import { trySystemCall } from "../system/ffi.ts";
import { attachTypeOf, type CgroupHook } from "./program.ts";
import { bpf, bpfError, encodeBpfAttribute, openPinnedBpf, pinBpf, readBpfInfo, tryBpf } from "./syscall.ts";

/** linux/bpf.h, enum bpf_link_type. */
const BPF_LINK_TYPE_CGROUP = 3;
const LINK_INFO_BYTES = 32;
const EPERM = 1;

/**
 * Attaches a program to a cgroup (BPF_LINK_CREATE, Linux 5.7) for as long as the link is open or pinned. The program
 * shares its hook with other programs, unless another program was attached exclusively, in which case attaching fails.
 */
export class CgroupLink {
  private constructor(readonly descriptor: number) {}

  /** Attaches a program to the cgroup whose directory is open as `cgroupFd`. */
  static attach(program: number, cgroupFd: number, hook: CgroupHook): CgroupLink {
    const attribute = encodeBpfAttribute({ u32: { 0: program, 4: cgroupFd, 8: attachTypeOf(hook) } });
    const result = tryBpf("linkCreate", attribute);
    if (result >= 0) return new CgroupLink(result);
    const tried = `attach a BPF program to cgroup hook ${hook}`;
    if (result !== -EPERM) throw bpfError(-result, { tried });
    const reason = "permission denied, or another program is attached exclusively";
    throw bpfError(EPERM, {
      tried,
      reason,
      remedy: "run as root, and check for other programs with `bpftool cgroup tree`",
    });
  }

  /** Opens the link pinned at `path`, if any. */
  static pinned(path: string): CgroupLink | undefined {
    const descriptor = openPinnedBpf(path);
    return descriptor === undefined ? undefined : new CgroupLink(descriptor);
  }

  /**
   * Reads struct bpf_link_info (type, id, prog_id, cgroup_id, attach_type). Returns undefined for other link types.
   * `cgroup` is 0 if the link was detached or the cgroup was removed.
   */
  info():
    | { readonly id: number; readonly program: number; readonly cgroup: bigint; readonly attachType: number }
    | undefined {
    const info = readBpfInfo(this.descriptor, LINK_INFO_BYTES);
    if (info.getUint32(0, true) !== BPF_LINK_TYPE_CGROUP) return undefined;
    return {
      id: info.getUint32(4, true),
      program: info.getUint32(8, true),
      cgroup: info.getBigUint64(16, true),
      attachType: info.getUint32(24, true),
    };
  }

  /** Atomically replaces the attached program. */
  update(program: number): void {
    bpf(
      "replace an attached BPF program",
      "linkUpdate",
      encodeBpfAttribute({ u32: { 0: this.descriptor, 4: program } }),
    );
  }

  /** Detaches the program, even if other processes have the link open. */
  detach(): void {
    bpf("detach a BPF program", "linkDetach", encodeBpfAttribute({ u32: { 0: this.descriptor } }));
  }

  pin(path: string): void {
    pinBpf(this.descriptor, path);
  }

  close(): void {
    trySystemCall("close", this.descriptor);
  }
}
