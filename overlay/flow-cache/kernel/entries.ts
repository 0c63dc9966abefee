import type { Field } from "../../../kernel/bpf/struct.ts";
import type { Tuple } from "../../../kernel/conntrack/linux.ts";
import type { Mac } from "../../../kernel/kernel.ts";
import { macBytes } from "../../../kernel/links/link.ts";
import type { PortRange } from "../../../kernel/sockets/port-range.ts";
import {
  addressBits,
  FAMILIES,
  type Family,
  ipBytes,
  ipFromBytes,
  networkPrefix,
  type Prefix,
} from "../../../lib/address.ts";
import { equalBytes } from "../../../lib/formats/bytes.ts";
import { defineKey } from "./headers.ts";
import { defineEvent, definePeerKey, END, ENTRY, EVENT, KIND, LEASE, LINK, PEER } from "./layout.ts";
import type { CachedLink, EndReason, FlowEntry, FlowEvent } from "./model.ts";

const KEY = { 4: defineKey(4), 6: defineKey(6) } as const;
const PEER_KEY = definePeerKey();
const RECORD = defineEvent();
const END_REASONS = new Map(Object.entries(END).map(([reason, code]) => [code as number, reason as EndReason]));

const viewOf = (bytes: Uint8Array) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
const bytesOf = (bytes: Uint8Array, { offset, bytes: length }: Field) => bytes.subarray(offset, offset + length);

export function encodeKey({ protocol, source, destination, sourcePort, destinationPort }: Tuple): Uint8Array {
  const layout = KEY[source.family];
  const key = new Uint8Array(layout.bytes);
  const view = viewOf(key);
  key.set(ipBytes(source));
  key.set(ipBytes(destination), layout.addresses.bytes / 2);
  view.setUint16(layout.ports.offset, sourcePort);
  view.setUint16(layout.ports.offset + 2, destinationPort);
  view.setUint32(layout.protocol.offset, protocol, true);
  return key;
}

export function decodeKey(family: Family, key: Uint8Array): Tuple {
  const { addresses, ports, protocol } = KEY[family];
  const view = viewOf(key);
  return {
    protocol: view.getUint32(protocol.offset, true),
    source: ipFromBytes(key.subarray(0, addresses.bytes / 2)),
    destination: ipFromBytes(key.subarray(addresses.bytes / 2, addresses.bytes)),
    sourcePort: view.getUint16(ports.offset),
    destinationPort: view.getUint16(ports.offset + 2),
  };
}

/** Encodes an entry without a lease, for packets that arrive with `key` and must leave with the tuple `leaving`. */
export function encodeEntry(id: number, isReply: boolean, key: Uint8Array, leaving: Tuple): Uint8Array {
  const { addresses, ports } = KEY[leaving.source.family];
  const translated = encodeKey(leaving);
  const entry = new Uint8Array(ENTRY.bytes);
  const view = viewOf(entry);
  const deltaOf = (field: Field) => computeChecksumDelta(bytesOf(key, field), bytesOf(translated, field));
  view.setUint32(ENTRY.id.offset, id, true);
  view.setUint16(ENTRY.isReply.offset, Number(isReply), true);
  view.setUint16(ENTRY.isTranslated.offset, Number(!equalBytes(key, translated)), true);
  view.setUint32(ENTRY.addressDelta.offset, deltaOf(addresses), true);
  view.setUint32(ENTRY.portDelta.offset, deltaOf(ports), true);
  entry.set(translated, ENTRY.translated.offset);
  return entry;
}

/** One's complement sums are sums modulo 0xffff. The words are in host byte order, as in the programs. */
function computeChecksumDelta(before: Uint8Array, after: Uint8Array): number {
  const sum = (bytes: Uint8Array) => bytes.reduce((total, byte, index) => total + (byte << (8 * (index % 2))), 0);
  return (sum(after) + 0xffff - (sum(before) % 0xffff)) % 0xffff;
}

export function decodeEntry(entry: Uint8Array): FlowEntry {
  const view = viewOf(entry);
  return {
    id: view.getUint32(ENTRY.id.offset, true),
    isReply: view.getUint16(ENTRY.isReply.offset, true) !== 0,
    ...decodeCounts(entry),
    ended: END_REASONS.get(view.getUint32(ENTRY.ended.offset, true)),
  };
}

export function decodeCounts(entry: Uint8Array): Pick<FlowEntry, "packets" | "bytes"> {
  const read = ({ offset }: Field) => Number(viewOf(entry).getBigUint64(offset, true));
  return { packets: read(LEASE.packets), bytes: read(LEASE.byteCount) };
}

/** Returns the keys for the packets that are sent to a peer, and for those that are received from it. */
export function encodePeerKeys(mac: Mac): readonly [sent: Uint8Array, received: Uint8Array] {
  const sent = new Uint8Array(PEER_KEY.bytes);
  sent.set(macBytes(mac), PEER_KEY.mac.offset);
  return [sent, sent.with(PEER_KEY.isReceived.offset, 1)];
}

export function encodePeer({ low, high }: PortRange): Uint8Array {
  const entry = new Uint8Array(PEER.bytes);
  viewOf(entry).setUint32(PEER.firstPort.offset, low, true);
  viewOf(entry).setUint32(PEER.lastPort.offset, high, true);
  return entry;
}

export function decodeLeavingTuple(family: Family, entry: Uint8Array): Tuple {
  return decodeKey(family, bytesOf(entry, ENTRY.translated));
}

export function decodeEvent(record: Uint8Array): FlowEvent {
  const view = viewOf(record);
  const read = ({ offset }: Field) => view.getUint32(offset, true);
  const [kind, subject, detail] = [read(RECORD.kind), read(RECORD.subject), read(RECORD.detail)];
  if (kind === EVENT.ended) return { kind: "ended", id: subject, reason: END_REASONS.get(detail) ?? "closing" };
  const tuple = decodeKey(read(RECORD.family) === 4 ? 4 : 6, record.subarray(RECORD.bytes));
  return kind === EVENT.busy ? { kind: "busy", tuple, isSenderLocal: subject !== 0 } : { kind: "learned", tuple };
}

export function encodeLink({ role, bridge, bridgeMac, containerMac = bridgeMac, ...network }: CachedLink): Uint8Array {
  const entry = new Uint8Array(LINK.bytes);
  viewOf(entry).setUint16(LINK.kind.offset, KIND[role], true);
  viewOf(entry).setUint32(LINK.bridge.offset, bridge, true);
  entry[LINK.isJudged.offset] = Number(network.guard?.bridgeNetfilter === true);
  entry[LINK.allowsLeases.offset] = Number(network.allowsLeases === true);
  if (role !== "wireguard") entry.set([...macBytes(containerMac), ...macBytes(bridgeMac)], LINK.macs.offset);
  for (const family of FAMILIES) {
    const range = network.ranges?.find(({ ip }) => ip.family === family);
    entry.set(encodeRange(family, range), LINK[`range${family}`].offset);
  }
  return entry;
}

/** Without a range, the address has bits outside its mask, so that nothing matches. */
function encodeRange(family: Family, range: Prefix | undefined): number[] {
  const all = (1n << BigInt(addressBits(family))) - 1n;
  const values = range === undefined ? [all, 0n] : [networkPrefix(range).ip.value, all ^ (all >> BigInt(range.length))];
  return values.flatMap((value) => [...ipBytes({ family, value })]);
}
