import type { Kernel } from "../../../kernel/kernel.ts";
import { DIRECTIONS, type Direction, type LinkId } from "../../../kernel/links/clsact.ts";
import { attachTcx, detachTcx, hasTcx, listTcxPrograms, replaceTcx } from "../../../kernel/links/tcx.ts";
import { TCX_POSITIONS } from "../../../kernel/packet-path/identifiers.ts";
import { ignoreErrno } from "../../../lib/error.ts";

// The kernel drops a link's output for about 2 ms while it adds or deletes a clsact qdisc. A link without that qdisc
// has no tc filter that should run first, so it gets the programs through tcx if the kernel has it.

type Programs = Readonly<Record<Direction, { readonly descriptor: number; readonly id: number }>>;

const isOurs = ({ name }: { readonly name: string }): boolean => name.startsWith("dcos_fc_");

/** Adds or replaces our programs, after all others. Returns false if the kernel has no tcx. */
export function attachTcxPrograms(kernel: Kernel, link: LinkId, programs: Programs): boolean {
  if (!hasTcx(kernel, link)) return false;
  // The learn program goes first, so that every noted packet loses its token again.
  for (const direction of DIRECTIONS.toReversed()) {
    const [hook, program] = [{ kernel, link, direction }, programs[direction]];
    const present = listTcxPrograms(hook) ?? [];
    const replaced = present.slice(-1).find(isOurs);
    for (const { id } of present.filter((each) => each !== replaced && isOurs(each))) detachTcx(hook, id);
    if (replaced?.id === program.id) continue;
    if (replaced === undefined) attachTcx(hook, program.descriptor, TCX_POSITIONS.flowCache);
    else replaceTcx(hook, replaced.id, program.descriptor);
  }
  return true;
}

/** Returns true if the link has these programs, and they are its last ones. */
export function hasTcxPrograms(kernel: Kernel, link: LinkId, programs: Programs): boolean {
  return DIRECTIONS.every(
    (direction) => listTcxPrograms({ kernel, link, direction })?.at(-1)?.id === programs[direction].id,
  );
}

export function hasForeignTcxProgram(kernel: Kernel, link: LinkId): boolean {
  return DIRECTIONS.some((direction) => listTcxPrograms({ kernel, link, direction })?.some((each) => !isOurs(each)));
}

export function detachTcxPrograms(kernel: Kernel, link: LinkId): void {
  for (const { direction, id } of listOurs(kernel, link)) {
    ignoreErrno(["ENODEV", "ENOENT"], () => detachTcx({ kernel, link, direction }, id));
  }
}

/** Lists our programs on all links of the namespace. */
export function findTcxPrograms(kernel: Kernel): { readonly link: number; readonly programId: number }[] {
  return kernel
    .links()
    .flatMap((link) => listOurs(kernel, link).map(({ id }) => ({ link: link.index, programId: id })));
}

function listOurs(kernel: Kernel, link: LinkId): { readonly direction: Direction; readonly id: number }[] {
  return DIRECTIONS.flatMap((direction) =>
    (listTcxPrograms({ kernel, link, direction }) ?? []).filter(isOurs).map(({ id }) => ({ direction, id })),
  );
}
