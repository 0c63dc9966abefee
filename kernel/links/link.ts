import { formatMac, type Ip, ipBytes, ipFromBytes } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { fromCString } from "../../lib/formats/bytes.ts";
import type {
  BridgeOptions,
  Link,
  LinkChanges,
  LinkSpec,
  Mac,
  Netns,
  PortChanges,
  VethSpec,
  VxlanSpec,
} from "../kernel.ts";
import {
  type Attributes,
  MessageWriter,
  readAttributes,
  readU8,
  readU16Network,
  readU32,
} from "../netlink/attribute.ts";
import { type Message, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST } from "../netlink/netlink.ts";

/** Constants from linux/rtnetlink.h, linux/if.h, linux/if_link.h and linux/veth.h. */
export const RTM_NEWLINK = 16;
export const RTM_DELLINK = 17;
const RTM_GETLINK = 18;
const IFF_UP = 0x1;
const IFF_LOOPBACK = 0x8;
const IFF_PROMISC = 0x100;
const IFLA_ADDRESS = 1;
const IFLA_IFNAME = 3;
const IFLA_MTU = 4;
const IFLA_LINK = 5;
const IFLA_MASTER = 10;
const IFLA_OPERSTATE = 16;
const IFLA_LINKINFO = 18;
const IFLA_IFALIAS = 20;
const IFLA_AF_SPEC = 26;
const IFLA_INET_CONF = 1;
const IPV4_DEVCONF_ARP_NOTIFY = 22;
const AF_INET = 2;
const IFLA_NET_NS_FD = 28;
const IFLA_EXT_MASK = 29;
const IFLA_LINK_NETNSID = 37;
const IFLA_TARGET_NETNSID = 46;
const IFLA_INFO_KIND = 1;
const IFLA_INFO_DATA = 2;
const IFLA_INFO_SLAVE_KIND = 4;
const IFLA_INFO_SLAVE_DATA = 5;
const IFLA_BR_VLAN_FILTERING = 7;
const IFLA_BR_NF_CALL_IPTABLES = 36;
const IFLA_BR_NF_CALL_IP6TABLES = 37;
const IFLA_BR_MULTI_BOOLOPT = 46;
const NO_LINK_LOCAL_LEARNING = 0x1;
const NF_CALL_ATTRIBUTES = [IFLA_BR_NF_CALL_IPTABLES, IFLA_BR_NF_CALL_IP6TABLES];
const IFLA_BRPORT_STATE = 1;
const IFLA_BRPORT_MODE = 4;
const IFLA_BRPORT_LEARNING = 8;
const IFLA_BRPORT_UNICAST_FLOOD = 9;
const IFLA_BRPORT_MULTICAST_ROUTER = 25;
const MDB_RTR_TYPE_PERM = 2;
const IFLA_BRPORT_ISOLATED = 33;
const IFLA_VXLAN_ID = 1;
const IFLA_VXLAN_LOCAL = 4;
const IFLA_VXLAN_TTL = 5;
const IFLA_VXLAN_LEARNING = 7;
const IFLA_VXLAN_PROXY = 11;
const IFLA_VXLAN_PORT = 15;
const IFLA_VXLAN_LOCAL6 = 17;
const IFLA_VXLAN_UDP_CSUM = 18;
const IFLA_TUN_VNET_HDR = 5;
const VETH_INFO_PEER = 1;
const RTEXT_FILTER_SKIP_STATS = 8;
const BR_STATE_FORWARDING = 3;
const IF_OPER_UNKNOWN = 0;
const IF_OPER_UP = 6;
const AF_UNSPEC = 0;
const IFINFOMSG_LENGTH = 16;
const ALIAS_BYTES_MAX = 255;
const utf8 = new TextEncoder();

/** A namespace handle backed by a file descriptor. The fake kernel's handles have no descriptor. */
export interface OpenNetns extends Netns {
  readonly descriptor: number;
}

/** Writes struct ifinfomsg. `change` is the mask of flags to modify. */
function writeIfinfo(writer: MessageWriter, index: number, flags = 0, change = 0): MessageWriter {
  return writer.u8(AF_UNSPEC).u8(0).u16(0).u32(index).u32(flags).u32(change);
}

/**
 * Encodes `ip link add`, which fails with EEXIST if the link exists. The kernel ignores an alias at creation, so the
 * alias is only validated here and must be applied with {@link encodeLinkSet}.
 */
export function encodeLinkAdd(spec: LinkSpec): Uint8Array {
  if (spec.alias !== undefined) encodeAlias(spec.alias);
  const writer = new MessageWriter(RTM_NEWLINK, NLM_F_REQUEST | NLM_F_CREATE | NLM_F_EXCL);
  const up = spec.up === true ? IFF_UP : 0;
  writeIfinfo(writer, 0, up, up).attributeText(IFLA_IFNAME, spec.name);
  if (spec.mac !== undefined) writer.attribute(IFLA_ADDRESS, macBytes(spec.mac));
  if (spec.mtu !== undefined) writer.attributeU32(IFLA_MTU, spec.mtu);
  writer.nest(IFLA_LINKINFO, (info) => {
    info.attributeText(IFLA_INFO_KIND, spec.kind);
    if (spec.kind === "veth")
      info.nest(IFLA_INFO_DATA, (data) => data.nest(VETH_INFO_PEER, (peer) => writeVethPeer(peer, spec)));
    if (spec.kind === "vxlan") info.nest(IFLA_INFO_DATA, (data) => writeVxlanData(data, spec));
    if (spec.kind === "bridge" && spec.vlanFiltering === true) {
      info.nest(IFLA_INFO_DATA, (data) => data.attributeU8(IFLA_BR_VLAN_FILTERING, 1));
    }
  });
  return writer.finish();
}

function writeVethPeer(writer: MessageWriter, { peer }: VethSpec): void {
  writeIfinfo(writer, 0).attributeText(IFLA_IFNAME, peer.name);
  if (peer.mac !== undefined) writer.attribute(IFLA_ADDRESS, macBytes(peer.mac));
  if (peer.mtu !== undefined) writer.attributeU32(IFLA_MTU, peer.mtu);
  if (peer.netns !== undefined) writer.attributeU32(IFLA_NET_NS_FD, descriptorOf(peer.netns));
}

function writeVxlanData(writer: MessageWriter, spec: VxlanSpec): void {
  writer.attributeU32(IFLA_VXLAN_ID, spec.vni);
  if (spec.local !== undefined) {
    writer.attribute(spec.local.family === 4 ? IFLA_VXLAN_LOCAL : IFLA_VXLAN_LOCAL6, ipBytes(spec.local));
  }
  writer
    .attributeU8(IFLA_VXLAN_TTL, spec.ttl ?? 0)
    .attributeU8(IFLA_VXLAN_LEARNING, spec.learning ? 1 : 0)
    .attributeU16Network(IFLA_VXLAN_PORT, spec.port);
  if (spec.keepsNeighborsLocal === true) writer.attributeU8(IFLA_VXLAN_PROXY, 1);
  if (spec.udpChecksum !== undefined) writer.attributeU8(IFLA_VXLAN_UDP_CSUM, spec.udpChecksum ? 1 : 0);
}

/** Encodes `ip link set`. `master` is the index of the bridge to join, or 0 to leave the current bridge. */
export function encodeLinkSet(index: number, changes: LinkChanges, master: number | undefined): Uint8Array {
  const writer = new MessageWriter(RTM_NEWLINK, NLM_F_REQUEST);
  const flags = (changes.up === true ? IFF_UP : 0) | (changes.promiscuous === true ? IFF_PROMISC : 0);
  const mask = (changes.up === undefined ? 0 : IFF_UP) | (changes.promiscuous === undefined ? 0 : IFF_PROMISC);
  writeIfinfo(writer, index, flags, mask);
  if (changes.mac !== undefined) writer.attribute(IFLA_ADDRESS, macBytes(changes.mac));
  if (changes.name !== undefined) writer.attributeText(IFLA_IFNAME, changes.name);
  if (changes.mtu !== undefined) writer.attributeU32(IFLA_MTU, changes.mtu);
  if (master !== undefined) writer.attributeU32(IFLA_MASTER, master);
  if (changes.alias !== undefined) writer.attribute(IFLA_IFALIAS, encodeAlias(changes.alias));
  if (changes.arpNotify !== undefined) writeInetSetting(writer, IPV4_DEVCONF_ARP_NOTIFY, changes.arpNotify ? 1 : 0);
  if (changes.netns !== undefined) writer.attributeU32(IFLA_NET_NS_FD, descriptorOf(changes.netns));
  if (changes.bridge !== undefined) writeBridgeOptions(writer, changes.bridge);
  return writer.finish();
}

function writeBridgeOptions(writer: MessageWriter, { callsNetfilter, noLinkLocalLearning }: BridgeOptions): void {
  writer.nest(IFLA_LINKINFO, (info) => {
    info.attributeText(IFLA_INFO_KIND, "bridge");
    info.nest(IFLA_INFO_DATA, (data) => {
      if (callsNetfilter !== undefined)
        for (const type of NF_CALL_ATTRIBUTES) data.attributeU8(type, Number(callsNetfilter));
      if (noLinkLocalLearning === undefined) return;
      // struct br_boolopt_multi: the values and their mask.
      const option = Uint32Array.of(noLinkLocalLearning ? NO_LINK_LOCAL_LEARNING : 0, NO_LINK_LOCAL_LEARNING);
      data.attribute(IFLA_BR_MULTI_BOOLOPT, new Uint8Array(option.buffer));
    });
  });
}

/** Omits the NUL terminator, which would count against the 255-byte limit (IFALIASZ). */
function encodeAlias(alias: string): Uint8Array {
  const bytes = utf8.encode(alias);
  if (bytes.length <= ALIAS_BYTES_MAX) return bytes;
  throw new NetError("invalid", {
    tried: `set a link alias of ${bytes.length} bytes`,
    reason: `ERANGE (at most ${ALIAS_BYTES_MAX} bytes are allowed)`,
    errno: "ERANGE",
  });
}

/** Sets net.ipv4.conf.<link>.<setting> over netlink, which avoids entering the link's namespace. */
function writeInetSetting(writer: MessageWriter, setting: number, value: number): void {
  writer.nest(IFLA_AF_SPEC, (families) =>
    families.nest(AF_INET, (inet) => inet.nest(IFLA_INET_CONF, (settings) => settings.attributeU32(setting, value))),
  );
}

/** Encodes `ip link set dev … type bridge_slave`. */
export function encodePortSet(index: number, changes: PortChanges): Uint8Array {
  const writer = new MessageWriter(RTM_NEWLINK, NLM_F_REQUEST);
  writeIfinfo(writer, index).nest(IFLA_LINKINFO, (info) => {
    info.attributeText(IFLA_INFO_SLAVE_KIND, "bridge");
    info.nest(IFLA_INFO_SLAVE_DATA, (data) => {
      if (changes.hairpin !== undefined) data.attributeU8(IFLA_BRPORT_MODE, changes.hairpin ? 1 : 0);
      if (changes.isolated !== undefined) data.attributeU8(IFLA_BRPORT_ISOLATED, changes.isolated ? 1 : 0);
      if (changes.carriesOnlyMulticast) {
        data.attributeU8(IFLA_BRPORT_LEARNING, 0).attributeU8(IFLA_BRPORT_UNICAST_FLOOD, 0);
        // A bridge that hears an IGMP querier sends a group's frames only to its members and to router ports.
        data.attributeU8(IFLA_BRPORT_MULTICAST_ROUTER, MDB_RTR_TYPE_PERM);
      }
    });
  });
  return writer.finish();
}

/** Encodes `ip link delete` for a link index or name. */
export function encodeLinkDelete(link: number | string): Uint8Array {
  return writeLinkSelector(new MessageWriter(RTM_DELLINK, NLM_F_REQUEST), link).finish();
}

/** Encodes `ip link show` for one link. `nsid` selects another namespace by its local ID (Linux 4.15). */
export function encodeLinkGet(link: number | string, nsid?: number): Uint8Array {
  const writer = writeLinkSelector(new MessageWriter(RTM_GETLINK, NLM_F_REQUEST), link);
  if (nsid !== undefined) writer.attributeU32(IFLA_TARGET_NETNSID, nsid);
  return writer.attributeU32(IFLA_EXT_MASK, RTEXT_FILTER_SKIP_STATS).finish();
}

/** Encodes `ip link show` for all links. */
export function encodeLinkDump(): Uint8Array {
  return writeIfinfo(new MessageWriter(RTM_GETLINK, NLM_F_REQUEST), 0)
    .attributeU32(IFLA_EXT_MASK, RTEXT_FILTER_SKIP_STATS)
    .finish();
}

function writeLinkSelector(writer: MessageWriter, link: number | string): MessageWriter {
  return typeof link === "number" ? writeIfinfo(writer, link) : writeIfinfo(writer, 0).attributeText(IFLA_IFNAME, link);
}

/** The attribute types to decode at each nesting level. */
const LINK_ATTRIBUTES = [
  IFLA_ADDRESS,
  IFLA_IFNAME,
  IFLA_MTU,
  IFLA_LINK,
  IFLA_MASTER,
  IFLA_OPERSTATE,
  IFLA_LINKINFO,
  IFLA_IFALIAS,
  IFLA_LINK_NETNSID,
];
const INFO_ATTRIBUTES = [IFLA_INFO_KIND, IFLA_INFO_DATA, IFLA_INFO_SLAVE_KIND, IFLA_INFO_SLAVE_DATA];
const BRIDGE_ATTRIBUTES = [IFLA_BR_VLAN_FILTERING, IFLA_BR_MULTI_BOOLOPT, ...NF_CALL_ATTRIBUTES];
const PORT_ATTRIBUTES = [IFLA_BRPORT_MODE, IFLA_BRPORT_ISOLATED, IFLA_BRPORT_STATE];

/** Decodes an RTM_NEWLINK message. */
export function decodeLink({ payload }: Message): Link {
  const attributes = readAttributes(payload, IFINFOMSG_LENGTH, LINK_ATTRIBUTES);
  const info = readNested(attributes, IFLA_LINKINFO, INFO_ATTRIBUTES);
  const kind = optionalString(info.get(IFLA_INFO_KIND));
  const flags = readU32(payload, 8);
  const operState = optionalNumber(attributes.get(IFLA_OPERSTATE), readU8) ?? IF_OPER_UNKNOWN;
  const peerNetnsId = optionalNumber(attributes.get(IFLA_LINK_NETNSID), readU32);
  return {
    index: readU32(payload, 4),
    name: optionalString(attributes.get(IFLA_IFNAME)) ?? "",
    kind,
    mac: formatMac(attributes.get(IFLA_ADDRESS) ?? new Uint8Array(0)),
    mtu: optionalNumber(attributes.get(IFLA_MTU), readU32) ?? 0,
    up: (flags & IFF_UP) !== 0,
    loopback: (flags & IFF_LOOPBACK) !== 0,
    running: operState === IF_OPER_UP || operState === IF_OPER_UNKNOWN,
    promiscuous: (flags & IFF_PROMISC) !== 0,
    alias: optionalString(attributes.get(IFLA_IFALIAS)),
    master: optionalNumber(attributes.get(IFLA_MASTER), readU32),
    peer: optionalNumber(attributes.get(IFLA_LINK), readU32),
    ...(peerNetnsId !== undefined && { peerNetnsId }),
    ...(kind === "tun" &&
      readNested(info, IFLA_INFO_DATA).get(IFLA_TUN_VNET_HDR)?.[0] === 1 && { hasTunOffloads: true }),
    vxlan: kind === "vxlan" ? decodeVxlan(readNested(info, IFLA_INFO_DATA)) : undefined,
    bridge:
      kind === "bridge" ? decodeBridge(readNested(info, IFLA_INFO_DATA, BRIDGE_ATTRIBUTES), operState) : undefined,
    bridgePort:
      optionalString(info.get(IFLA_INFO_SLAVE_KIND)) === "bridge"
        ? decodePort(readNested(info, IFLA_INFO_SLAVE_DATA, PORT_ATTRIBUTES))
        : undefined,
  };
}

function decodeBridge(data: Attributes, operState: number): NonNullable<Link["bridge"]> {
  const isSet = (type: number) => optionalNumber(data.get(type), readU8) === 1;
  const options = optionalNumber(data.get(IFLA_BR_MULTI_BOOLOPT), readU32) ?? 0;
  return {
    vlanFiltering: isSet(IFLA_BR_VLAN_FILTERING),
    active: operState === IF_OPER_UP,
    ...(NF_CALL_ATTRIBUTES.every(isSet) && { callsNetfilter: true }),
    ...((options & NO_LINK_LOCAL_LEARNING) !== 0 && { noLinkLocalLearning: true }),
  };
}

function decodeVxlan(data: Attributes): NonNullable<Link["vxlan"]> {
  return {
    vni: optionalNumber(data.get(IFLA_VXLAN_ID), readU32) ?? 0,
    port: optionalNumber(data.get(IFLA_VXLAN_PORT), readU16Network) ?? 0,
    learning: optionalNumber(data.get(IFLA_VXLAN_LEARNING), readU8) === 1,
    local: decodeOptionalIp(data.get(IFLA_VXLAN_LOCAL) ?? data.get(IFLA_VXLAN_LOCAL6)),
  };
}

function decodePort(data: Attributes): NonNullable<Link["bridgePort"]> {
  return {
    hairpin: optionalNumber(data.get(IFLA_BRPORT_MODE), readU8) === 1,
    isolated: optionalNumber(data.get(IFLA_BRPORT_ISOLATED), readU8) === 1,
    forwarding: optionalNumber(data.get(IFLA_BRPORT_STATE), readU8) === BR_STATE_FORWARDING,
  };
}

const MAC_BYTES = 6;
const HEX_DIGITS = "0123456789abcdef";

/** Parses a colon-separated MAC address into six bytes, or throws an `invalid` NetError. */
export function macBytes(mac: Mac): Uint8Array {
  const bytes = new Uint8Array(MAC_BYTES);
  for (let at = 0; at < MAC_BYTES; at++) {
    const high = HEX_DIGITS.indexOf(mac.charAt(3 * at).toLowerCase());
    const low = HEX_DIGITS.indexOf(mac.charAt(3 * at + 1).toLowerCase());
    const separator = mac.charAt(3 * at + 2);
    if (mac.length !== 3 * MAC_BYTES - 1 || high < 0 || low < 0 || (separator !== ":" && separator !== "")) {
      throw invalidMacError(mac);
    }
    bytes[at] = (high << 4) | low;
  }
  return bytes;
}

function invalidMacError(mac: Mac): NetError {
  return new NetError("invalid", {
    tried: `read ${JSON.stringify(mac)} as a MAC address`,
    reason: "invalid format",
    remedy: "use six hexadecimal bytes such as 0a:58:0a:01:00:05",
  });
}

function descriptorOf(netns: Netns): number {
  return (netns as OpenNetns).descriptor;
}

function readNested(attributes: Attributes, type: number, wanted?: readonly number[]): Attributes {
  const bytes = attributes.get(type);
  return bytes === undefined ? new Map() : readAttributes(bytes, 0, wanted);
}

export function optionalString(bytes: Uint8Array | undefined): string | undefined {
  return bytes === undefined ? undefined : fromCString(bytes);
}

function optionalNumber(bytes: Uint8Array | undefined, read: (bytes: Uint8Array) => number): number | undefined {
  return bytes === undefined ? undefined : read(bytes);
}

/** In link attributes, an all-zero address means "not set". */
function decodeOptionalIp(bytes: Uint8Array | undefined): Ip | undefined {
  if (bytes === undefined) return undefined;
  const ip = ipFromBytes(bytes);
  return ip.value === 0n ? undefined : ip;
}
