import { hasErrno } from "../../lib/error.ts";
import type { Mac, Netns } from "../kernel.ts";
import { MessageWriter, readAttributes, readU32 } from "../netlink/attribute.ts";
import { type Message, NETLINK_ROUTE, Netlink, NLM_F_REQUEST } from "../netlink/netlink.ts";
import { decodeLink, encodeLinkGet, type OpenNetns } from "./link.ts";

/** Constants from linux/rtnetlink.h and linux/net_namespace.h. */
const RTM_GETNSID = 90;
const NETNSA_NSID = 1;
const NETNSA_FD = 3;
/** Size of struct rtgenmsg, padded to four bytes. */
const HEADER = 4;

/**
 * Checks whether the peer of a link in the current namespace is in `netns`. Comparing link indexes is not enough,
 * because they are unique only within a namespace.
 */
export function isPeerInNetns(index: number, netns: Netns): boolean {
  using socket = Netlink.open(NETLINK_ROUTE);
  const tried = () => "find the namespace of a link's peer";
  const peerNsid = socket.get({ message: encodeLinkGet(index), tried }, decodeLink).peerNetnsId;
  return peerNsid !== undefined && peerNsid === readNetnsId(netns);
}

/** Returns the ID by which the current namespace knows `netns`. */
export function readNetnsId(netns: Netns): number | undefined {
  using socket = Netlink.open(NETLINK_ROUTE);
  const tried = () => "read the ID of a network namespace";
  const request = new MessageWriter(RTM_GETNSID, NLM_F_REQUEST).u32(0);
  request.attributeU32(NETNSA_FD, (netns as OpenNetns).descriptor);
  return socket.get({ message: request.finish(), tried }, createU32Decoder(HEADER, NETNSA_NSID));
}

/** Returns the MAC address of a veth's peer in any namespace, or undefined if the pair is gone. */
export function readPeerMac(index: number): Mac | undefined {
  using socket = Netlink.open(NETLINK_ROUTE);
  const tried = () => "read the MAC address of a link's peer";
  try {
    const { peer = index, peerNetnsId } = socket.get({ message: encodeLinkGet(index), tried }, decodeLink);
    return socket.get({ message: encodeLinkGet(peer, peerNetnsId), tried }, decodeLink).mac;
  } catch (error) {
    // EINVAL means that the peer's namespace is being deleted.
    if (hasErrno(error, "ENODEV") || hasErrno(error, "EINVAL")) return undefined;
    throw error;
  }
}

function createU32Decoder(header: number, type: number): (message: Message) => number | undefined {
  const wanted = [type];
  return (message) => {
    const bytes = readAttributes(message.payload, header, wanted).get(type);
    return bytes === undefined ? undefined : readU32(bytes);
  };
}
