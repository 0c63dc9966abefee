import type { Prefix } from "../../lib/address.ts";
import { closeProgram, loadProgram, programInfoById } from "../bpf/program.ts";
import { bpf, encodeBpfAttribute, tryBpf } from "../bpf/syscall.ts";
import { bufferAddress } from "../ffi.ts";
import type { Kernel, Link } from "../kernel.ts";
import { compileExtended } from "./program.ts";

/** BPF_TCX_INGRESS and BPF_TCX_EGRESS, and BPF_F_BEFORE, which attaches ahead of other programs (linux/bpf.h). */
const DIRECTIONS = [46, 47];
const BPF_F_BEFORE = 8;
/** The kernel's limit for one link and direction. */
const MAX_PROGRAMS = 64;
/** The rest of a managed program's name is a hash of its instructions. */
const NAME_PREFIX = "dcos_rf_";

type LinkId = Pick<Link, "index" | "name">;

/** Returns true if the kernel has tcx (Linux 6.6) and this process may use it. */
export function hasTcx(kernel: Kernel, link: LinkId): boolean {
  return DIRECTIONS.every((direction) => listManaged(kernel, link, direction) !== undefined);
}

export function hasTcxFilter(kernel: Kernel, link: LinkId): boolean {
  return DIRECTIONS.some((direction) => (listManaged(kernel, link, direction)?.length ?? 0) > 0);
}

/** Sets the filter of range-filter.ts as tcx programs, which stay attached after this process exits. */
export function setTcxFilter(kernel: Kernel, link: LinkId, ranges: readonly Prefix[]): boolean {
  const instructions = compileExtended(ranges);
  const name =
    NAME_PREFIX +
    new Bun.CryptoHasher("sha256").update(instructions).digest("base64url").replace(/\W/g, "").slice(0, 7);
  const tried = `change the traffic filter of ${link.name}`;
  const changes = DIRECTIONS.map((direction) => {
    const call = (command: "programAttach" | "programDetach", program: number, flags: number): void => {
      const attribute = encodeBpfAttribute({ u32: { 0: link.index, 4: program, 8: direction, 12: flags } });
      try {
        kernel.enter(() => bpf(tried, command, attribute));
      } finally {
        closeProgram(program);
      }
    };
    const present = listManaged(kernel, link, direction) ?? [];
    const isMissing = ranges.length > 0 && !present.some((program) => program.name === name);
    if (isMissing) call("programAttach", loadProgram({ name, hook: "traffic", instructions }), BPF_F_BEFORE);
    const obsolete = present.filter((program) => program.name !== name);
    for (const { id } of obsolete)
      call("programDetach", bpf(tried, "programById", encodeBpfAttribute({ u32: { 0: id } })), 0);
    return isMissing || obsolete.length > 0;
  });
  return changes.includes(true);
}

/** Returns undefined if tcx is unavailable. */
function listManaged(kernel: Kernel, { index }: LinkId, direction: number) {
  const ids = new Uint8Array(new ArrayBuffer(4 * MAX_PROGRAMS));
  const query = encodeBpfAttribute({
    u32: { 0: index, 4: direction, 24: MAX_PROGRAMS },
    u64: { 16: bufferAddress(ids) },
  });
  if (kernel.enter(() => tryBpf("programQuery", query)) < 0) return undefined;
  return [...new Uint32Array(ids.buffer)].flatMap((id) => {
    const name = id === 0 ? undefined : programInfoById(id)?.name;
    return name?.startsWith(NAME_PREFIX) ? [{ id, name }] : [];
  });
}
