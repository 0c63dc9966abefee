import type { Overlay } from "../cluster/networks/cluster.ts";
import { bridgeName, overlayRange } from "../cluster/networks/subnet.ts";
import type { Hook } from "../kernel/packet-path/hooks.ts";
import { ORIGINAL_DESTINATION_PORT, SOURCE_PORT } from "../kernel/packet-path/rules/agent-fields.ts";
import { hasTcpFlags } from "../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../kernel/packet-path/rules/commands.ts";
import {
  type AddressField,
  DESTINATION,
  DESTINATION_PORT,
  INPUT_LINK,
  ORIGINAL_DESTINATION,
  OUTPUT_LINK,
  PROTOCOL,
  SOURCE,
} from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet, type SetSpec, toKeys } from "../kernel/packet-path/rules/sets.ts";
import { accept, hasState, inSet, is, isAnyOf } from "../kernel/packet-path/rules/statements.ts";
import type { Command, Field, Key, Rule, Statement, Table } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, formatPrefix, type Prefix } from "../lib/address.ts";

/** The overlay's nftables table. dcos-net owns all of its contents. */
export const ISOLATION_TABLE = "dcos_overlay";
export const OVERLAY_TABLE: Table = { family: "inet", name: ISOLATION_TABLE };

/** Returns the names of an overlay's two bridges: the Mesos and CNI bridge, and the Docker bridge. */
export function listBridges({ name }: Overlay): string[] {
  return [bridgeName("m", name), bridgeName("d", name)];
}

export interface FilteredOverlay extends Overlay {
  /** The parts of the ranges that belong to the overlay; the rules treat the rest as external. Defaults to all. */
  readonly claimed?: readonly Prefix[];
}

/** Returns the overlays' addresses as elements of an interval set. */
export function listRanges(family: Family, overlays: readonly FilteredOverlay[]): string[] {
  return overlays
    .flatMap((overlay) => overlay.claimed ?? overlayRange(overlay, family)?.subnet ?? [])
    .filter(({ ip }) => ip.family === family)
    .map(formatPrefix);
}

export function addLinkSet(name: string, links: readonly string[]): Command {
  return addSet(OVERLAY_TABLE, { name, key: ["ifname"] }, toKeys(links));
}

/** Adds the set of prefixes `NAME4` or `NAME6`. */
export function addRangeSet(name: string, family: Family, ranges: readonly string[]): Command {
  const set: SetSpec = { name: `${name}${family}`, key: [ADDRESS_TYPE[family]], intervals: "disjoint" };
  return addSet(OVERLAY_TABLE, set, toKeys(ranges));
}

/** Adds the set of addresses `NAME4` or `NAME6`. */
export function addAddressSet(name: string, family: Family, addresses: readonly string[]): Command {
  return addSet(OVERLAY_TABLE, { name: `${name}${family}`, key: [ADDRESS_TYPE[family]] }, toKeys(addresses));
}

/** Adds a chain with its rules to the overlay's table. */
export function defineChain(name: string, rules: readonly Rule[], hook?: Hook): Command[] {
  return buildChain(OVERLAY_TABLE, name, rules, hook);
}

/** A field that is the same for both address families, or one for each. */
export type FamilyKey = readonly (Field | AddressField)[];

export function selectKey(key: FamilyKey, family: Family): Key {
  return key.map((field) => (family in field ? (field as AddressField)[family] : (field as Field)));
}

/** Returns a rule for each address family, which applies the actions if the set `NAME4` or `NAME6` has the key. */
export function ifInSet(key: FamilyKey, name: string, ...actions: Rule): Rule[] {
  return FAMILIES.map((family) => [inSet(selectKey(key, family), `${name}${family}`), ...actions]);
}

/** Restricts each rule by the same matches. */
export function onlyIf(matches: Rule, rules: readonly Rule[]): Rule[] {
  return rules.map((rule) => [...matches, ...rule]);
}

/**
 * Where a packet has the client and the server of its connection. Both directions are filtered, so that a change of the
 * rules also ends open connections. The filter hooks run between DNAT and SNAT, where the addresses in a packet are
 * those of the real client and the real server.
 */
export interface Direction {
  readonly name: "request" | "reply";
  readonly clientLink: Field<string>;
  readonly client: AddressField;
  readonly server: AddressField;
  /** The server's address, protocol and port. */
  readonly service: FamilyKey;
}

export const REQUEST: Direction = {
  name: "request",
  clientLink: INPUT_LINK,
  client: SOURCE,
  server: DESTINATION,
  service: [DESTINATION, PROTOCOL, DESTINATION_PORT],
};

export const REPLY: Direction = {
  name: "reply",
  clientLink: OUTPUT_LINK,
  client: DESTINATION,
  server: SOURCE,
  service: [SOURCE, PROTOCOL, SOURCE_PORT],
};

/**
 * Returns the rules that apply `verdict` to connections whose client addressed a virtual IP. nft needs the protocol to
 * determine the type of the original port.
 */
export function matchVip(verdict: Statement): Rule[] {
  const rules = ifInSet([ORIGINAL_DESTINATION, PROTOCOL, ORIGINAL_DESTINATION_PORT], "vips", verdict);
  return (["tcp", "udp"] as const).flatMap((protocol) => onlyIf([is(PROTOCOL, protocol)], rules));
}

/**
 * Matches a TCP connection that conntrack first saw in mid-stream. Conntrack takes the first sender for the client, so
 * a forbidden connection could pass as a permitted one in the opposite direction.
 */
export const MID_STREAM: Rule = [hasState("new"), hasTcpFlags(["syn", "ack"], "!=", ["syn"])];

export const IS_ICMP = isAnyOf(PROTOCOL, ["icmp", "icmpv6"]);
export const IS_TCP_OR_UDP = isAnyOf(PROTOCOL, ["tcp", "udp"]);
export const FROM_TUNNEL = inSet([INPUT_LINK], "tunnels");
export const ACCEPT_ICMP_ERRORS: Rule = [hasState("related"), IS_ICMP, accept];
/** With br_netfilter, the forward hook also sees bridged packets, such as neighbor discovery and multicast. */
export const ACCEPT_BRIDGED: Rule = [inSet([INPUT_LINK, OUTPUT_LINK], "same_bridge"), accept];
export const ACCEPT_OWN_NETWORK: readonly Rule[] = [
  ...ifInSet([INPUT_LINK, DESTINATION], "own", accept),
  ...onlyIf([FROM_TUNNEL], ifInSet([OUTPUT_LINK, SOURCE], "own", accept)),
];
