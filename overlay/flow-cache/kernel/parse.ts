import type { Register } from "../../../kernel/bpf/assembler.ts";
import { defineStruct, type Field, type Operand, slice, span, split } from "../../../kernel/bpf/struct.ts";
import {
  DSCP_MASK,
  defineFrame,
  ETHER_TYPE,
  FRAGMENT_MASK,
  type Frame,
  frameOffset,
  OUTER,
  OUTER_PORT,
  PLAIN_IPV4,
  PLAIN_VXLAN,
  PROTOCOL,
  type Side,
  TCP_FLAG,
  VXLAN,
} from "./headers.ts";
import { inPacket, LOCAL, localKey, onStack, PASS, type Program, R, SKB } from "./program.ts";

/**
 * Emits `body` once for each address family, behind the code that parses a TCP or UDP packet of that family into the
 * stack frame. `body` must not fall through.
 * Anything unusual is passed on: VLAN tags, IP options, extension headers and wrong lengths. So are fragments and other
 * protocols, unless `parseOther` supplies their key and flags.
 */
export function forEachFamily(
  p: Program,
  side: Side,
  body: (frame: Frame) => void,
  parseOther?: (p: Program, frame: Frame) => void,
): void {
  const [ipv4, ipv6] = [defineFrame(4, frameOffset(side)), defineFrame(6, frameOffset(side))];
  p.require(SKB.hasVlan, 0);
  if (side === "wire") {
    p.require(SKB.protocol, ETHER_TYPE[4]).loadPacket(OUTER.ip).require(inPacket(OUTER.ip.protocol), PROTOCOL.udp);
  }
  pullHeaders(p, ipv4);
  if (side === "wire") parseEncapsulation(p);
  for (const frame of [ipv4, ipv6]) {
    p.block((otherFamily) => {
      p.require(
        frame.hasEthernet ? inPacket(frame.ethernet.type) : SKB.protocol,
        ETHER_TYPE[frame.family],
        otherFamily,
      );
      if (frame === ipv6) pullHeaders(p, ipv6);
      parseIp(p, frame);
      if (parseOther === undefined) parseTransport(p, frame, PASS);
      else {
        p.block((parsed) => {
          p.block((other) => parseTransport(p, frame, other).jump(parsed));
          parseOther(p, frame);
        });
      }
      p.call("ktime_get_coarse_ns").put(onStack(LOCAL.now), "r0");
      body(frame);
    });
  }
}

/**
 * Loads the packet pointer, after moving the headers into the linear data if necessary. Drivers often leave everything
 * after the outer headers in a page.
 */
function pullHeaders(p: Program, { ip, tcp }: Frame): void {
  const wanted = tcp.offset + tcp.bytes;
  p.block((done) => {
    p.get("r2", SKB.length);
    p.block((short) => p.jumpIf("r2", "<=", wanted, short).move("r2", wanted));
    p.get("r0", SKB.dataEnd).get("r1", SKB.data).compute("sub", "r0", "r1").jumpIf("r0", ">=", "r2", done);
    p.move("r1", R.skb).call("skb_pull_data");
  });
  p.loadPacket(ip);
}

function parseEncapsulation(p: Program): void {
  p.require(inPacket(VXLAN.flags), PLAIN_VXLAN);
  p.require(inPacket(OUTER.ipv4.version), PLAIN_IPV4);
  requireUnfragmented(p, OUTER, PASS);
  requireLength(p, OUTER.ip.length, OUTER.ip.offset);
  requireLength(p, OUTER.udp.length, OUTER.udp.offset);
}

function requireUnfragmented(p: Program, { ipv4 }: Frame, otherwise: string): void {
  p.get("r0", inPacket(ipv4.fragment)).compute("and", "r0", FRAGMENT_MASK).jumpIf("r0", "!=", 0, otherwise);
}

/** Requires that a length field counts exactly the bytes from `start` to the end of the packet. */
function requireLength(p: Program, field: Field, start: number): void {
  p.get("r0", inPacket(field)).swap16("r0").compute("add", "r0", start);
  p.get("r1", SKB.length).jumpIf("r0", "!=", "r1", PASS);
}

function parseIp(p: Program, frame: Frame): void {
  const { family, ip, udp } = frame;
  if (family === 4) {
    p.require(inPacket(ip.version), PLAIN_IPV4);
    requireLength(p, ip.length, ip.offset);
    p.get("r2", inPacket(ip.tos));
  } else {
    requireLength(p, ip.length, udp.offset);
    p.get("r2", inPacket(span(ip.version, ip.tos))).swap16("r2");
    p.move("r0", "r2").compute("rsh", "r0", 12).jumpIf("r0", "!=", 6, PASS);
    p.compute("rsh", "r2", 4).compute("and", "r2", 0xff);
  }
  p.put(onStack(LOCAL.trafficClass), "r2");
  p.compute("and", "r2", DSCP_MASK).compute("lsh", "r2", 8).get("r0", inPacket(ip.ttl)).compute("or", "r2", "r0");
  p.put(onStack(LOCAL.dscpAndTtl), "r2");
  p.copy(onStack(localKey(family).addresses), inPacket(ip.addresses));
  p.get("r0", SKB.length).compute("sub", "r0", ip.offset);
  p.put(onStack(LOCAL.length), "r0").put(onStack(LOCAL.segment), "r0");
}

function parseTransport(p: Program, frame: Frame, other: string): Program {
  const { family, ip, udp, tcp } = frame;
  const [protocol, headerBytes] = ["r2", "r3"] as const;
  const key = localKey(family);
  if (family === 4) requireUnfragmented(p, frame, other);
  p.requireData(udp).get(protocol, inPacket(ip.protocol)).put(onStack(key.protocol), protocol);
  p.copy(onStack(key.ports), inPacket(udp.ports));
  p.block((parsed) => {
    p.block((notUdp) => {
      p.jumpIf(protocol, "!=", PROTOCOL.udp, notUdp);
      requireLength(p, udp.length, udp.offset);
      p.put(onStack(LOCAL.flags), TCP_FLAG.ack).move(headerBytes, udp.bytes).jump(parsed);
    });
    p.jumpIf(protocol, "!=", PROTOCOL.tcp, other).requireData(tcp);
    p.get("r0", inPacket(tcp.flags)).compute("and", "r0", TCP_FLAG.fin | TCP_FLAG.syn | TCP_FLAG.rst | TCP_FLAG.ack);
    p.put(onStack(LOCAL.flags), "r0");
    p.get(headerBytes, inPacket(tcp.dataOffset)).compute("rsh", headerBytes, 4).compute("lsh", headerBytes, 2);
    p.jumpIf(headerBytes, "<", tcp.bytes, PASS);
  });
  p.compute("add", headerBytes, ip.bytes);
  p.get("r0", onStack(LOCAL.length)).jumpIf(headerBytes, ">", "r0", PASS);
  return p.block((done) => {
    p.get("r0", SKB.gsoSize).jumpIf("r0", "==", 0, done);
    p.compute("add", "r0", headerBytes).put(onStack(LOCAL.segment), "r0");
  });
}

/**
 * Lists the values that must be the same as in the packet that earned a connection's lease. They cover everything
 * outside the tuple on which the bridge and the usual firewall rules base their verdicts.
 */
export function listArrivalWords(frame: Frame): Operand[] {
  return [
    onStack(LOCAL.from),
    onStack(LOCAL.dscpAndTtl),
    ...(frame.hasEthernet ? listHeaderWords("plain", frame) : []),
  ];
}

/** Finds the link and the MAC addresses among the stored {@link listArrivalWords}. */
export function defineArrival({ offset }: Field) {
  return defineStruct({ link: 4, dscpAndTtl: 4, macs: 12 }, offset);
}

/**
 * The arrival words from the headers before the inner IP header. The outer source port is left out, because the peer
 * derives it from a hash that can change.
 */
export function listHeaderWords(side: Side, { ethernet }: Frame): Operand[] {
  const outer = side === "wire" ? [OUTER.ethernet.macs, OUTER.ip.addresses, OUTER_PORT, VXLAN.vni] : [];
  return [ethernet.macs, ...outer].flatMap((field) => split(field, 4)).map(inPacket);
}

/** Returns the slot for one of the arrival words. */
export function arrivalSlot(arrival: Field, index: number): Field {
  if (4 * index >= arrival.bytes) throw new Error(`there is no room for arrival word ${index}`);
  return slice(arrival, 4 * index, 4);
}

/**
 * Loads fields that tell the packets of a flow apart and that neither NAT nor GRO changes: the IP identification, and
 * the TCP sequence number or the UDP length. Overwrites r0.
 */
export function loadFingerprint(p: Program, dst: Register, { family, ip, tcp, udp }: Frame): void {
  p.get(dst, inPacket(udp.length));
  p.block((done) => {
    p.require(onStack(localKey(family).protocol), PROTOCOL.tcp, done).get(dst, inPacket(tcp.sequence));
  });
  p.get("r0", inPacket(ip.id)).compute("lsh", "r0", 32).compute("or", dst, "r0");
}
