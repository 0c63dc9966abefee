import { hasErrno } from "../../lib/error.ts";
import { fromCString } from "../../lib/formats/bytes.ts";
import type { Kernel, Link } from "../kernel.ts";
import { type Attributes, MessageWriter, readAttributes, readU32 } from "../netlink/attribute.ts";
import { NETLINK_ROUTE, Netlink, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST } from "../netlink/netlink.ts";
import { TC_HANDLES } from "../packet-path/identifiers.ts";

/** Constants from linux/rtnetlink.h, linux/pkt_sched.h and linux/pkt_cls.h. */
const RTM = { newQdisc: 36, deleteQdisc: 37, getQdisc: 38, newFilter: 44, deleteFilter: 45, getFilter: 46 } as const;
const TCA = { kind: 1, options: 2, ingressBlock: 13, egressBlock: 14 } as const;
export const TCA_BPF = { length: 4, program: 5, descriptor: 6, name: 7, flags: 8, id: 11 } as const;
const TCA_BPF_FLAG_ACT_DIRECT = 1;
const TCMSG_LENGTH = 20;
const PARENT = { root: 0xffffffff, clsact: 0xfffffff1, ingress: 0xfffffff2, egress: 0xfffffff3 } as const;
const CLASSIC_INSTRUCTION_BYTES = 8;
const CLSACT_HANDLE = 0xffff0000;
/** ETH_P_ALL in network byte order. */
const ALL_PROTOCOLS = 0x0300;
const ALREADY_GONE = ["ENODEV", "ENOENT"];

export type Direction = "ingress" | "egress";
export const DIRECTIONS: readonly Direction[] = ["ingress", "egress"];

export type LinkId = Pick<Link, "index" | "name">;

/** The position of a filter on a link. Filters with a lower priority run first. */
export interface FilterId {
  readonly direction: Direction;
  readonly priority: number;
  readonly handle: number;
}

export interface Filter extends FilterId {
  /** Undefined for the filters of other programs. */
  readonly owner: keyof typeof TC_HANDLES | undefined;
  /** The {@link TCA_BPF} attributes of a managed filter. */
  readonly options: Attributes;
}

/** A BPF filter whose program returns the verdict. */
export interface WantedFilter extends FilterId {
  /** A loaded eBPF program, or the instructions of a classic one. */
  readonly program: { readonly descriptor: number; readonly name: string } | Uint8Array;
}

export interface Qdisc {
  readonly link: number;
  readonly kind: string;
  /** `filters` is the place of a clsact or ingress qdisc. */
  readonly place: "root" | "filters";
  /** True if other links may use the same filters. */
  readonly isShared: boolean;
}

export function withRouteSocket<T>(kernel: Kernel, action: (socket: Netlink) => T): T {
  using socket = kernel.enter(() => Netlink.open(NETLINK_ROUTE));
  return action(socket);
}

/** Lists the top-level qdiscs of all links. */
export function listQdiscs(socket: Netlink): Qdisc[] {
  const message = startMessage(RTM.getQdisc, 0, 0, 0, 0).finish();
  return socket.dump({ message, tried: () => "list the queueing disciplines" }, ({ payload }): Qdisc | undefined => {
    const parent = readU32(payload, 12);
    if (parent !== PARENT.root && parent !== PARENT.clsact) return undefined;
    const attributes = readAttributes(payload, TCMSG_LENGTH);
    return {
      link: readU32(payload, 4),
      kind: readKind(attributes),
      place: parent === PARENT.root ? "root" : "filters",
      isShared: attributes.has(TCA.ingressBlock) || attributes.has(TCA.egressBlock),
    };
  });
}

/** Returns an empty list if the link or its qdisc does not exist. */
function listFilters(socket: Netlink, { index, name }: LinkId, direction: Direction): Filter[] {
  const message = startMessage(RTM.getFilter, 0, index, 0, PARENT[direction]).finish();
  return socket.dump({ message, tried: () => `list the traffic filters of ${name}` }, ({ payload }) => {
    const handle = readU32(payload, 8);
    // The handle 0 describes a priority, not a filter.
    if (handle === 0) return undefined;
    const attributes = readAttributes(payload, TCMSG_LENGTH);
    const owner = readKind(attributes) === "bpf" ? findOwner(handle) : undefined;
    const options = readAttributes((owner && attributes.get(TCA.options)?.slice()) ?? new Uint8Array());
    return { direction, priority: readU32(payload, 16) >>> 16, handle, owner, options };
  });
}

/** Returns the priorities of other programs' classifiers, as `tc filter` shows them. */
export function listForeignPriorities(kernel: Kernel, link: LinkId, direction: Direction): number[] {
  const filters = withRouteSocket(kernel, (socket) => listFilters(socket, link, direction));
  return [...new Set(filters.filter(({ owner }) => owner === undefined).map(({ priority }) => priority))];
}

/** Lists the filters of both directions. */
export function listAllFilters(socket: Netlink, link: LinkId): Filter[] {
  return DIRECTIONS.flatMap((direction) => listFilters(socket, link, direction));
}

/**
 * Creates the filters in order, or replaces them atomically. Adds a clsact qdisc (Linux 4.5) if the link has none. The
 * kernel drops the link's outgoing packets for about a millisecond while it adds or deletes that qdisc.
 */
export function putFilters(socket: Netlink, link: LinkId, filters: readonly WantedFilter[]): void {
  if (filters.length === 0) return;
  const writes = filters.map((filter) => encodeFilter(link, filter));
  addClsact(socket, link);
  send(socket, link, writes, []);
}

/** Does nothing if the link already has a clsact or an `ingress` qdisc. */
export function addClsact(socket: Netlink, link: LinkId): void {
  send(socket, link, [encodeClsact(RTM.newQdisc, NLM_F_CREATE | NLM_F_EXCL, link)], ["EEXIST"]);
}

export function deleteFilters(socket: Netlink, link: LinkId, filters: readonly FilterId[]): void {
  const removals = filters.map((filter) => startFilterMessage(RTM.deleteFilter, 0, link, filter).finish());
  send(socket, link, removals, ALREADY_GONE);
}

/** Deletes the qdisc with all its filters. The kernel refuses to delete an `ingress` qdisc in its place. */
export function deleteClsact(socket: Netlink, link: LinkId): void {
  send(socket, link, [encodeClsact(RTM.deleteQdisc, 0, link)], ALREADY_GONE);
}

function send(socket: Netlink, link: LinkId, messages: readonly Uint8Array[], ignored: readonly string[]): void {
  const tried = () => `change the traffic filters of ${link.name}`;
  for (const error of socket.transact(messages.map((message) => ({ message, tried })))) {
    if (error !== undefined && !ignored.some((errno) => hasErrno(error, errno))) throw error;
  }
}

function encodeFilter(link: LinkId, { program, ...filter }: WantedFilter): Uint8Array {
  return startFilterMessage(RTM.newFilter, NLM_F_CREATE, link, filter)
    .nest(TCA.options, (options) => {
      if (program instanceof Uint8Array) {
        options.attributeU16(TCA_BPF.length, program.length / CLASSIC_INSTRUCTION_BYTES);
        options.attribute(TCA_BPF.program, program);
      } else options.attributeU32(TCA_BPF.descriptor, program.descriptor).attributeText(TCA_BPF.name, program.name);
      options.attributeU32(TCA_BPF.flags, TCA_BPF_FLAG_ACT_DIRECT);
    })
    .finish();
}

function findOwner(handle: number): Filter["owner"] {
  const owners = Object.keys(TC_HANDLES) as (keyof typeof TC_HANDLES)[];
  return owners.find((owner) => TC_HANDLES[owner] >>> 16 === handle >>> 16);
}

function readKind(attributes: Attributes): string {
  return fromCString(attributes.get(TCA.kind) ?? new Uint8Array());
}

function encodeClsact(type: number, flags: number, { index }: LinkId): Uint8Array {
  return startMessage(type, flags, index, CLSACT_HANDLE, PARENT.clsact).attributeText(TCA.kind, "clsact").finish();
}

function startFilterMessage(type: number, flags: number, { index }: LinkId, filter: FilterId): MessageWriter {
  const info = filter.priority * 0x10000 + ALL_PROTOCOLS;
  return startMessage(type, flags, index, filter.handle, PARENT[filter.direction], info).attributeText(TCA.kind, "bpf");
}

/** struct tcmsg: family, link, handle, parent, info. */
function startMessage(type: number, flags: number, link: number, handle: number, parent: number, info = 0) {
  return new MessageWriter(type, NLM_F_REQUEST | flags).u32(0).u32(link).u32(handle).u32(parent).u32(info);
}
