import { ADDRESS_TYPE, type DirectType } from "../../kernel/packet-path/rules/sets.ts";
import type { Family } from "../../lib/address.ts";
import { READY_SET } from "../../lib/net/network-guard.ts";
import type { Direction, PolicyProtocol, Selectable, Selector } from "../model.ts";
import { matchesPeer, RANK, rankSelector } from "../selector.ts";
import { portKey } from "./keys.ts";
import type { HostPort, Member } from "./member.ts";
import { nameByContent, type TableSet } from "./objects.ts";
import { HOST_PORT_TERM, listSelectorTerms } from "./terms.ts";

export type FamilySets = Readonly<Record<Family, TableSet>>;

const NO_KEYS: readonly string[] = [];
export const SERVICE = ["address", "inet_proto", "inet_service"] as const;
const ADDRESSES: Shape = { key: ["address"] };
const VERDICTS: Shape = { key: ["address"], data: "verdict" };

/** The limits of the sets that traffic fills. */
export const DYNAMIC = { size: 16_384, timeoutSeconds: 3600 } as const;

/** `address` stands for the address type of a family. */
interface Shape extends Pick<TableSet, "data" | "dynamic"> {
  readonly key: readonly (DirectType | "address")[];
}

/** Defines one set per address family. */
export function defineSets(
  name: string,
  shape: Shape,
  keysOf?: (member: Member, family: Family) => readonly string[],
): FamilySets {
  const define = (family: Family): TableSet => ({
    name: `${name}${family}`,
    ...shape,
    key: shape.key.map((type) => (type === "address" ? ADDRESS_TYPE[family] : type)),
    ...(keysOf && { keysOf: (member: Member) => keysOf(member, family) }),
  });
  return { 4: define(4), 6: define(6) };
}

function defineLinkSet(name: string): TableSet {
  return { name, key: ["ifname"] };
}

function perDirection<T>(define: (direction: Direction) => T): Readonly<Record<Direction, T>> {
  return { ingress: define("ingress"), egress: define("egress") };
}

export const BRIDGES = defineLinkSet("bridges");
/** The bridges on which an enforced policy could select a container. Containers without an identity are closed. */
export const GUARDED = perDirection((direction) => defineLinkSet(`guarded_${direction}`));
/** The bridges on which an enforced policy selects a container. Link-local and multicast traffic is closed. */
export const RESTRICTED = perDirection((direction) => defineLinkSet(`restricted_${direction}`));

/** The guarded bridges of both directions. A container waits to attach to a guarded bridge until it is listed. */
export const READY = defineLinkSet(READY_SET);

/** Counts the TCP packets of containers that conntrack has picked up in mid-stream. */
export const PICKED_UP: TableSet = { name: "picked_up", key: ["inet_proto"], dynamic: DYNAMIC };

export const NODES = defineSets("nodes", ADDRESSES);
export const DNS = defineSets("dns", ADDRESSES);
/** Pairs each local address with itself, because nftables cannot compare two fields. */
export const SELF = defineSets("self", { key: ["address", "address"] });
/** The addresses of all workloads. */
export const KNOWN = defineSets("known", ADDRESSES, ({ keys }, family) => keys[family]);
/** The addresses of the workloads that are local or not on an overlay. */
export const NOT_REMOTE = defineSets("not_remote", ADDRESSES, ({ isLocal, network, keys }, family) =>
  isLocal || network === undefined ? keys[family] : NO_KEYS,
);
/** The host ports of all workloads on other nodes. */
export const HOST_PORTS = defineHostPortSets("host_ports", () => true);

/** Leads from the address of a local workload to its rules. */
export const LOCAL = perDirection((direction) => defineSets(`local_${direction}`, VERDICTS));
/** Lead from an address or a host port of a remote workload to its rules for clients that this node masquerades. */
export const REMOTE = defineSets("remote_ingress", VERDICTS);
export const REMOTE_HOST_PORTS = defineSets("remote_host_ports", { key: SERVICE, data: "verdict" });

export function definePeerSets(peer: Selector): FamilySets {
  return defineSelectorSets("tasks", peer, (identity) => matchesPeer(peer, identity));
}

/** The sets omit the workloads that the policy selects only as a fallback. */
export function defineSubjectSets(tasks: Selector): FamilySets {
  return defineSelectorSets("selected", tasks, (identity) => rankSelector(tasks, identity) === RANK.firm);
}

function defineSelectorSets(kind: string, selector: Selector, includes: (identity: Selectable) => boolean): FamilySets {
  if (Object.keys(selector).length === 0) return KNOWN;
  const name = `${nameByContent(kind, JSON.stringify(selector))}_`;
  const sets = defineSets(name, ADDRESSES, ({ keys, workload }, family) =>
    includes(workload) ? keys[family] : NO_KEYS,
  );
  return restrictToTerms(sets, listSelectorTerms(selector));
}

function restrictToTerms(sets: FamilySets, terms: readonly string[]): FamilySets {
  return { 4: { ...sets[4], terms }, 6: { ...sets[6], terms } };
}

/** The sets contain `address . port` for each workload that has the named port. */
export function defineNamedPortSets(protocol: PolicyProtocol, portName: string): FamilySets {
  const name = `${nameByContent(`named_${protocol}`, portName)}_`;
  return defineSets(name, { key: ["address", "inet_service"] }, ({ keys, workload }, family) =>
    workload.ports
      .filter((port) => port.name === portName && port.protocol === protocol)
      .flatMap(({ container }) => keys[family].map((key) => key + portKey(container))),
  );
}

export function defineHostPortSets(name: string, includes: (member: Member, port: HostPort) => boolean): FamilySets {
  const sets = defineSets(name, { key: SERVICE }, (member, family) =>
    member.hostPorts.filter((port) => port.family === family && includes(member, port)).map(({ key }) => key),
  );
  return restrictToTerms(sets, [HOST_PORT_TERM]);
}
