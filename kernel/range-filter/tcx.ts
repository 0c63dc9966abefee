import type { Prefix } from "../../lib/address.ts";
import { closeProgram, loadProgram } from "../bpf/program.ts";
import type { Kernel } from "../kernel.ts";
import { DIRECTIONS, type LinkId } from "../links/clsact.ts";
import { attachTcx, detachTcx, listTcxPrograms, type TcxHook } from "../links/tcx.ts";
import { TCX_POSITIONS } from "../packet-path/identifiers.ts";
import { compileExtended } from "./program.ts";

/** The rest of a managed program's name is a hash of its instructions. */
const NAME_PREFIX = "dcos_rf_";

export function hasTcxFilter(kernel: Kernel, link: LinkId): boolean {
  return DIRECTIONS.some((direction) => listManaged({ kernel, link, direction }).length > 0);
}

/** Sets the filter of range-filter.ts as tcx programs, which stay attached after this process exits. */
export function setTcxFilter(kernel: Kernel, link: LinkId, ranges: readonly Prefix[]): boolean {
  const instructions = compileExtended(ranges);
  const name =
    NAME_PREFIX +
    new Bun.CryptoHasher("sha256").update(instructions).digest("base64url").replace(/\W/g, "").slice(0, 7);
  const changes = DIRECTIONS.map((direction) => {
    const hook = { kernel, link, direction };
    const present = listManaged(hook);
    const isMissing = ranges.length > 0 && !present.some((program) => program.name === name);
    if (isMissing) {
      const program = loadProgram({ name, hook: "traffic", instructions });
      try {
        attachTcx(hook, program, TCX_POSITIONS.rangeFilter);
      } finally {
        closeProgram(program);
      }
    }
    const obsolete = present.filter((program) => program.name !== name);
    for (const { id } of obsolete) detachTcx(hook, id);
    return isMissing || obsolete.length > 0;
  });
  return changes.includes(true);
}

function listManaged(hook: TcxHook): { readonly id: number; readonly name: string }[] {
  return (listTcxPrograms(hook) ?? []).filter(({ name }) => name.startsWith(NAME_PREFIX));
}
