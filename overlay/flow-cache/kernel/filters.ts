import type { Kernel } from "../../../kernel/kernel.ts";
import {
  DIRECTIONS,
  type Direction,
  deleteClsact,
  deleteFilters,
  type Filter,
  type LinkId,
  listAllFilters,
  listQdiscs,
  putFilters,
  type Qdisc,
  TCA_BPF,
  withRouteSocket,
} from "../../../kernel/links/clsact.ts";
import { readU32 } from "../../../kernel/netlink/attribute.ts";
import type { Netlink } from "../../../kernel/netlink/netlink.ts";
import { TC_HANDLES, TC_PRIORITIES } from "../../../kernel/packet-path/identifiers.ts";
import { tryOr } from "../../../lib/error.ts";
import { attachTcxPrograms, detachTcxPrograms, findTcxPrograms, hasForeignTcxProgram, hasTcxPrograms } from "./tcx.ts";

const PRIORITY = TC_PRIORITIES.flowCache;
/** The handle records whether we added the qdisc, so that a later run knows it too. */
const HANDLE = { ownQdisc: TC_HANDLES.flowCache + 1, foreignQdisc: TC_HANDLES.flowCache + 2 } as const;

export interface LoadedProgram {
  readonly name: string;
  readonly descriptor: number;
  readonly id: number;
}

export type LinkPrograms = Readonly<Record<Direction, LoadedProgram>>;

const isOurs = ({ owner }: Filter): boolean => owner === "flowCache";
const mayRunAfterOurs = (filter: Filter): boolean => !isOurs(filter) && filter.priority === PRIORITY;
const programIdOf = ({ options }: Filter): number => readU32(options.get(TCA_BPF.id) ?? new Uint8Array(4));
const identify = (index: number): LinkId => ({ index, name: `link ${index}` });

/** Adds or replaces our filters. Returns false if they could not run last, or would also run on other links. */
export function attachFilters(kernel: Kernel, link: LinkId, programs: LinkPrograms): boolean {
  return withRouteSocket(kernel, (socket) => {
    const qdisc = findQdisc(socket, link, "filters");
    if (qdisc !== undefined && (qdisc.kind !== "clsact" || qdisc.isShared)) return false;
    if (qdisc === undefined && attachTcxPrograms(kernel, link, programs)) return true;
    const filters = listAllFilters(socket, link);
    if (filters.some(mayRunAfterOurs)) return false;
    detachTcxPrograms(kernel, link);
    const handle = filters.find(isOurs)?.handle ?? (qdisc === undefined ? HANDLE.ownQdisc : HANDLE.foreignQdisc);
    // The learn program goes first, so that every noted packet loses its token again.
    const writes = DIRECTIONS.toReversed().map((direction) => {
      return { direction, priority: PRIORITY, handle, program: programs[direction] };
    });
    try {
      putFilters(socket, link, writes);
    } catch (error) {
      if (qdisc === undefined) tryOr(() => deleteClsact(socket, link), undefined);
      throw error;
    }
    return true;
  });
}

/** Returns true if the link has these programs, and they still run last. */
export function hasFilters(kernel: Kernel, index: number, programs: LinkPrograms): boolean {
  const filters = withRouteSocket(kernel, (socket) => listAllFilters(socket, identify(index)));
  if (filters.length === 0) return hasTcxPrograms(kernel, identify(index), programs);
  if (filters.some(mayRunAfterOurs)) return false;
  return Object.values(programs).every(({ id }) => filters.some((filter) => programIdOf(filter) === id));
}

/** Returns true if the link has a qdisc or a filter of another program, which cached packets would bypass. */
export function hasForeignTrafficControl(kernel: Kernel, link: LinkId): boolean {
  if (hasForeignTcxProgram(kernel, link)) return true;
  return withRouteSocket(kernel, (socket) => {
    const root = findQdisc(socket, link, "root")?.kind ?? "noqueue";
    return root !== "noqueue" || listAllFilters(socket, link).some(({ owner }) => owner === undefined);
  });
}

export function detachFilters(kernel: Kernel, index: number): void {
  const link = identify(index);
  detachTcxPrograms(kernel, link);
  withRouteSocket(kernel, (socket) => {
    const filters = listAllFilters(socket, link);
    const ours = filters.filter(isOurs);
    const isQdiscUnused = ours.length === filters.length && ours[0]?.handle === HANDLE.ownQdisc;
    if (isQdiscUnused) deleteClsact(socket, link);
    else deleteFilters(socket, link, ours);
  });
}

/** Lists our filters on all links of the namespace. */
export function findFilters(kernel: Kernel): { readonly link: number; readonly programId: number }[] {
  return withRouteSocket(kernel, (socket) =>
    listQdiscs(socket)
      .filter(({ kind }) => kind === "clsact")
      .flatMap(({ link }) =>
        listAllFilters(socket, identify(link))
          .filter(isOurs)
          .map((filter) => ({ link, programId: programIdOf(filter) })),
      )
      .concat(findTcxPrograms(kernel)),
  );
}

function findQdisc(socket: Netlink, { index }: LinkId, place: Qdisc["place"]): Qdisc | undefined {
  return listQdiscs(socket).find((qdisc) => qdisc.link === index && qdisc.place === place);
}
