import type { Prefix } from "../../lib/address.ts";
import { fromCString } from "../../lib/bytes.ts";
import { hasErrno } from "../../lib/error.ts";
import { MessageWriter, readAttributes, readU32 } from "../attribute.ts";
import type { Kernel, Link } from "../kernel.ts";
import { NETLINK_ROUTE, Netlink, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST } from "../netlink.ts";
import { compileClassic } from "./program.ts";

/** Constants from linux/rtnetlink.h, linux/pkt_sched.h and linux/pkt_cls.h. */
const RTM = { newQdisc: 36, deleteQdisc: 37, newFilter: 44, deleteFilter: 45, getFilter: 46 } as const;
const TCA_KIND = 1;
const TCA_OPTIONS = 2;
const TCA_BPF = { length: 4, program: 5, flags: 8 } as const;
const TCA_BPF_FLAG_ACT_DIRECT = 1;
const TCMSG_LENGTH = 20;
const CLSACT = { handle: 0xffff0000, parent: 0xfffffff1, ingress: 0xfffffff2, egress: 0xfffffff3 } as const;
const DIRECTIONS = [CLSACT.ingress, CLSACT.egress];

/** Priority 42 in the upper half, and ETH_P_ALL in network byte order in the lower half. */
const FILTER_INFO = 42 * 0x10000 + 0x0300;
/** Handles from this number upward mark the managed filters. */
const FIRST_HANDLE = 0xdc050000;
/** Keeps a program within the buffer of MessageWriter. */
const RANGES_PER_FILTER = 32;

type LinkId = Pick<Link, "index" | "name">;

interface Filter {
  readonly handle: number;
  readonly priority: number;
  /** Defined for managed filters. */
  readonly program: Uint8Array | undefined;
}

/**
 * Sets the filter of range-filter.ts as classifiers (Linux 4.5). The kernel drops the link's outgoing packets for about
 * a millisecond while it adds or removes the queueing discipline that holds them.
 */
export function setClsactFilter(kernel: Kernel, link: LinkId, ranges: readonly Prefix[]): boolean {
  return withSocket(kernel, (socket) => {
    const programs = compilePrograms(ranges);
    const changes = DIRECTIONS.flatMap((parent) =>
      planFilters(link, parent, programs, listFilters(socket, link, parent)),
    );
    if (changes.length === 0) return false;
    const tried = () => `change the traffic filter of ${link.name}`;
    const send = (messages: Uint8Array[]) => socket.transact(messages.map((message) => ({ message, tried })));
    const creation = programs.length === 0 ? [] : [encodeQdisc(RTM.newQdisc, NLM_F_CREATE | NLM_F_EXCL, link)];
    const errors = [...send(creation).filter((error) => !hasErrno(error, "EEXIST")), ...send(changes)];
    for (const error of errors) if (error !== undefined) throw error;
    const isUnused = (parent: number) => listFilters(socket, link, parent).length === 0;
    // The kernel refuses to delete another program's `ingress` discipline, which is the intended result.
    if (programs.length === 0 && DIRECTIONS.every(isUnused)) send([encodeQdisc(RTM.deleteQdisc, 0, link)]);
    return true;
  });
}

function planFilters(link: LinkId, parent: number, programs: readonly Uint8Array[], filters: readonly Filter[]) {
  const present = filters.filter(({ program }) => program !== undefined);
  const writes = programs.flatMap((program, index) => {
    const found = present.find(({ handle }) => handle === FIRST_HANDLE + index)?.program;
    return Bun.deepEquals(found, program) ? [] : [encodeFilter(link, parent, FIRST_HANDLE + index, program)];
  });
  const removals = present
    .filter(({ handle }) => handle >= FIRST_HANDLE + programs.length)
    .map(({ handle }) => startFilterMessage(RTM.deleteFilter, 0, link, parent, handle).finish());
  return [...writes, ...removals];
}

/** Returns the links that have a managed filter. */
export function findClsactFilters<T extends LinkId>(kernel: Kernel, links: readonly T[]): T[] {
  return withSocket(kernel, (socket) =>
    links.filter((link) =>
      DIRECTIONS.flatMap((parent) => listFilters(socket, link, parent)).some(({ program }) => program !== undefined),
    ),
  );
}

/** Returns the priorities of other programs' classifiers, as `tc filter` shows them. */
export function listForeignPriorities(kernel: Kernel, link: LinkId, direction: "ingress" | "egress"): number[] {
  const filters = withSocket(kernel, (socket) => listFilters(socket, link, CLSACT[direction]));
  return [...new Set(filters.filter(({ program }) => program === undefined).map(({ priority }) => priority))];
}

function withSocket<T>(kernel: Kernel, action: (socket: Netlink) => T): T {
  const socket = kernel.enter(() => Netlink.open(NETLINK_ROUTE));
  try {
    return action(socket);
  } finally {
    socket.close();
  }
}

function listFilters(socket: Netlink, { index, name }: LinkId, parent: number): Filter[] {
  const message = new MessageWriter(RTM.getFilter, NLM_F_REQUEST).u32(0).u32(index).u32(0).u32(parent).u32(0).finish();
  return socket.dump({ message, tried: () => `list the traffic filters of ${name}` }, ({ payload }) => {
    const handle = readU32(payload, 8);
    const attributes = readAttributes(payload, TCMSG_LENGTH);
    const [kind, options] = [attributes.get(TCA_KIND), attributes.get(TCA_OPTIONS)];
    const isManaged = handle >>> 16 === FIRST_HANDLE >>> 16 && kind !== undefined && fromCString(kind) === "bpf";
    const program = isManaged && options ? readAttributes(options).get(TCA_BPF.program)?.slice() : undefined;
    // The handle 0 describes a priority, not a filter.
    return handle === 0 ? undefined : { handle, priority: readU32(payload, 16) >>> 16, program };
  });
}

function encodeQdisc(type: number, flags: number, { index }: LinkId): Uint8Array {
  const writer = new MessageWriter(type, NLM_F_REQUEST | flags);
  // struct tcmsg: family, link, handle, parent, info.
  return writer
    .u32(0)
    .u32(index)
    .u32(CLSACT.handle)
    .u32(CLSACT.parent)
    .u32(0)
    .attributeText(TCA_KIND, "clsact")
    .finish();
}

function startFilterMessage(
  type: number,
  flags: number,
  { index }: LinkId,
  parent: number,
  handle: number,
): MessageWriter {
  const writer = new MessageWriter(type, NLM_F_REQUEST | flags);
  return writer.u32(0).u32(index).u32(handle).u32(parent).u32(FILTER_INFO).attributeText(TCA_KIND, "bpf");
}

/** Creates the filter, or replaces it atomically. */
function encodeFilter(link: LinkId, parent: number, handle: number, program: Uint8Array): Uint8Array {
  return startFilterMessage(RTM.newFilter, NLM_F_CREATE, link, parent, handle)
    .nest(TCA_OPTIONS, (options) =>
      options
        .attributeU16(TCA_BPF.length, program.length / 8)
        .attribute(TCA_BPF.program, program)
        .attributeU32(TCA_BPF.flags, TCA_BPF_FLAG_ACT_DIRECT),
    )
    .finish();
}

function compilePrograms(ranges: readonly Prefix[]): Uint8Array[] {
  const programs: Uint8Array[] = [];
  for (let start = 0; start < ranges.length; start += RANGES_PER_FILTER) {
    programs.push(compileClassic(ranges.slice(start, start + RANGES_PER_FILTER)));
  }
  return programs;
}
