import { defineStruct, type Field, slice } from "../../../../kernel/bpf/struct.ts";
import {
  defineFrame,
  type Frame,
  frameOffset,
  ICMP_PROTOCOL,
  PLAIN_IPV4,
  PROTOCOL,
  RELATED,
  splitEnds,
  toNetwork16,
} from "../headers.ts";
import type { End } from "../model.ts";
import { inPacket, LOCAL, localKey, onStack, PASS, type Program, R, SKB } from "../program.ts";
import { defineDatagram } from "./layout.ts";

// Conntrack cannot relate a fragment or an ICMP error to a flow that it does not know, and a policy would refuse them.

const IPV6_FRAGMENT = 44;
const OFFSET_MASK = { 4: toNetwork16(0x1fff), 6: toNetwork16(0xfff8) } as const;
/** Destination unreachable, packet too big, time exceeded and parameter problem. */
const ERROR_TYPES = { 4: [3, 11, 12], 6: [1, 2, 3, 4] } as const;
const ICMP_HEADER_BYTES = 8;
const DATAGRAM = defineDatagram(LOCAL.otherKey.offset);

/** Gives a UDP fragment or an ICMP error the key of the other packets that its flow has in this direction. */
export function parseRelated(p: Program, frame: Frame, sender: End): void {
  p.require(SKB.gsoSize, 0);
  p.block((parsed) => {
    p.block((notIcmp) => {
      p.require(inPacket(frame.ip.protocol), ICMP_PROTOCOL[frame.family], notIcmp);
      parseError(p, frame, sender);
      p.put(onStack(LOCAL.flags), RELATED.error).jump(parsed);
    });
    parseFragment(p, frame);
    p.put(onStack(LOCAL.flags), RELATED.fragment);
  });
}

/** A node can report an error for a container behind it, but a container only for itself. */
function parseError(p: Program, { family, ip, ipv4, udp }: Frame, sender: End): void {
  const key = localKey(family);
  const quoted = defineFrame(family, LOCAL.scratch.offset + frameOffset("raw"));
  const [[source, destination], [quotedSource, quotedDestination]] = [
    splitEnds(key.addresses),
    splitEnds(quoted.ip.addresses),
  ];
  const [ports, quotedPorts] = [splitEnds(key.ports), splitEnds(quoted.udp.ports)];
  const requireFirstFragment = ({ fragment }: Frame["ipv4"], read: typeof inPacket): Program =>
    p.get("r0", read(fragment)).compute("and", "r0", OFFSET_MASK[4]).jumpIf("r0", "!=", 0, PASS);
  if (family === 4) requireFirstFragment(ipv4, inPacket);
  p.block((isError) => {
    p.requireData(udp).get("r0", inPacket(slice(udp, 0, 1)));
    for (const type of ERROR_TYPES[family]) p.jumpIf("r0", "==", type, isError);
    p.jump(PASS);
  });
  loadBytes(p, udp.offset + ICMP_HEADER_BYTES, slice(LOCAL.scratch, 0, ip.bytes + key.ports.bytes));
  if (family === 4) requireFirstFragment(quoted.ipv4, onStack).require(onStack(quoted.ip.version), PLAIN_IPV4);
  p.jumpIfDifferent(onStack(destination), onStack(quotedSource), PASS);
  if (sender === "port") p.jumpIfDifferent(onStack(source), onStack(quotedDestination), PASS);
  p.copy(onStack(source), onStack(quotedDestination));
  p.copy(onStack(ports[0]), onStack(quotedPorts[1])).copy(onStack(ports[1]), onStack(quotedPorts[0]));
  p.get("r0", onStack(quoted.ip.protocol)).put(onStack(key.protocol), "r0");
}

/** Only the first fragment has the ports. If another one arrives before it, the kernel gets the whole datagram. */
function parseFragment(p: Program, { family, ip, ipv4, udp }: Frame): void {
  const key = localKey(family);
  const extension = defineStruct({ protocol: 1, unused: 1, fragment: 2, id: 4 }, udp.offset);
  const { protocol, fragment, id } = family === 4 ? ipv4 : extension;
  const ports = onStack(key.ports);
  if (family === 6) p.require(inPacket(ip.protocol), IPV6_FRAGMENT).requireData(extension);
  p.require(inPacket(protocol), PROTOCOL.udp).put(onStack(key.protocol), PROTOCOL.udp);
  p.clear(onStack(DATAGRAM)).copy(onStack(DATAGRAM.addresses), onStack(key.addresses));
  p.copy(onStack(DATAGRAM.id), inPacket(id)).copy(onStack(DATAGRAM.link), onStack(LOCAL.from));
  p.block((parsed) => {
    p.block((isLater) => {
      p.get("r0", inPacket(fragment)).compute("and", "r0", OFFSET_MASK[family]).jumpIf("r0", "!=", 0, isLater);
      p.block((isInOrder) => {
        p.lookUp("r1", "datagrams", onStack(DATAGRAM), isInOrder).require(
          ["r1", { offset: 0, bytes: 4 }],
          0,
          isInOrder,
        );
        p.delete("datagrams", onStack(DATAGRAM)).jump(PASS);
      });
      loadBytes(p, udp.offset + (family === 6 ? extension.bytes : 0), key.ports);
      p.update("datagrams", onStack(DATAGRAM), ports, "replace").jump(parsed);
    });
    p.block((unknown) =>
      p
        .lookUp("r1", "datagrams", onStack(DATAGRAM), unknown)
        .copy(ports, ["r1", { offset: 0, bytes: 4 }])
        .jump(parsed),
    );
    p.put(ports, 0).update("datagrams", onStack(DATAGRAM), ports, "add").jump(PASS);
  });
}

/** Also reads beyond the linear data. */
function loadBytes(p: Program, offset: number, to: Field): void {
  p.move("r1", R.skb).move("r2", offset).address("r3", onStack(to)).move("r4", to.bytes);
  p.call("skb_load_bytes").jumpIf("r0", "!=", 0, PASS);
}
