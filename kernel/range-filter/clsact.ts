import type { Prefix } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import type { Kernel } from "../kernel.ts";
import {
  DIRECTIONS,
  type Direction,
  encodeClsactAdd,
  encodeClsactDelete,
  encodeFilter,
  encodeFilterDelete,
  type Filter,
  type LinkId,
  listFilters,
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
  return withRouteSocket(kernel, (socket) => {
    const programs = compilePrograms(ranges);
    const changes = DIRECTIONS.flatMap((direction) =>
      planFilters(link, direction, programs, listFilters(socket, link, direction).filter(isManaged)),
    );
    if (changes.length === 0) return false;
    const tried = () => `change the traffic filter of ${link.name}`;
    const send = (messages: Uint8Array[]) => socket.transact(messages.map((message) => ({ message, tried })));
    const creation = programs.length === 0 ? [] : [encodeClsactAdd(link)];
    const errors = [...send(creation).filter((error) => !hasErrno(error, "EEXIST")), ...send(changes)];
    for (const error of errors) if (error !== undefined) throw error;
    const isUnused = (direction: Direction) => listFilters(socket, link, direction).length === 0;
    if (programs.length === 0 && DIRECTIONS.every(isUnused)) send([encodeClsactDelete(link)]);
    return true;
  });
}

function planFilters(link: LinkId, direction: Direction, programs: readonly Uint8Array[], present: readonly Filter[]) {
  const writes = programs.flatMap((program, index) => {
    const handle = TC_HANDLES.rangeFilter + index;
    const found = present.find((filter) => filter.handle === handle)?.options.get(TCA_BPF.program);
    if (Bun.deepEquals(found, program)) return [];
    return encodeFilter(link, { direction, priority: TC_PRIORITIES.rangeFilter, handle }, (options) =>
      options.attributeU16(TCA_BPF.length, program.length / 8).attribute(TCA_BPF.program, program),
    );
  });
  const removals = present
    .filter(({ handle }) => handle >= TC_HANDLES.rangeFilter + programs.length)
    .map((filter) => encodeFilterDelete(link, filter));
  return [...writes, ...removals];
}

/** Returns the links that have a managed filter. */
export function findClsactFilters<T extends LinkId>(kernel: Kernel, links: readonly T[]): T[] {
  return withRouteSocket(kernel, (socket) =>
    links.filter((link) => DIRECTIONS.some((direction) => listFilters(socket, link, direction).some(isManaged))),
  );
}

function compilePrograms(ranges: readonly Prefix[]): Uint8Array[] {
  const programs: Uint8Array[] = [];
  for (let start = 0; start < ranges.length; start += RANGES_PER_FILTER) {
    programs.push(compileClassic(ranges.slice(start, start + RANGES_PER_FILTER)));
  }
  return programs;
}
