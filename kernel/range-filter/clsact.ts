import type { Prefix } from "../../lib/address.ts";
import { tryOr } from "../../lib/error.ts";
import type { Kernel } from "../kernel.ts";
import {
  DIRECTIONS,
  deleteClsact,
  deleteFilters,
  type Filter,
  type LinkId,
  listAllFilters,
  putFilters,
  TCA_BPF,
  withRouteSocket,
} from "../links/clsact.ts";
import { TC_HANDLES, TC_PRIORITIES } from "../packet-path/identifiers.ts";
import { compileClassic } from "./program.ts";

/** Keeps a program within the buffer of MessageWriter. */
const RANGES_PER_FILTER = 32;

const isManaged = ({ owner }: Filter): boolean => owner === "rangeFilter";

/** Sets the filter of range-filter.ts as classifiers (Linux 4.5). */
export function setClsactFilter(kernel: Kernel, link: LinkId, ranges: readonly Prefix[]): boolean {
  const programs = compilePrograms(ranges);
  const [priority, firstHandle] = [TC_PRIORITIES.rangeFilter, TC_HANDLES.rangeFilter];
  const wanted = DIRECTIONS.flatMap((direction) =>
    programs.map((program, index) => ({ direction, priority, handle: firstHandle + index, program })),
  );
  return withRouteSocket(kernel, (socket) => {
    const present = listAllFilters(socket, link).filter(isManaged);
    const writes = wanted.filter(({ direction, handle, program }) => {
      const found = present.find((filter) => filter.direction === direction && filter.handle === handle);
      return !Bun.deepEquals(found?.options.get(TCA_BPF.program), program);
    });
    const removals = present.filter(({ handle }) => handle >= firstHandle + programs.length);
    if (writes.length + removals.length === 0) return false;
    putFilters(socket, link, writes);
    deleteFilters(socket, link, removals);
    // An empty qdisc that remains is harmless.
    if (listAllFilters(socket, link).length === 0) tryOr(() => deleteClsact(socket, link), undefined);
    return true;
  });
}

/** Returns the links that have a managed filter. */
export function findClsactFilters<T extends LinkId>(kernel: Kernel, links: readonly T[]): T[] {
  return withRouteSocket(kernel, (socket) => links.filter((link) => listAllFilters(socket, link).some(isManaged)));
}

function compilePrograms(ranges: readonly Prefix[]): Uint8Array[] {
  const programs: Uint8Array[] = [];
  for (let start = 0; start < ranges.length; start += RANGES_PER_FILTER) {
    programs.push(compileClassic(ranges.slice(start, start + RANGES_PER_FILTER)));
  }
  return programs;
}
