import { defineStruct, type Operand, slice, split } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import type { Frame } from "../headers.ts";
import { CONTROL } from "../layout.ts";
import { inEntry, inNote, inPacket, LOCAL, localKey, onStack, PASS, type Program, R } from "../program.ts";
import { LINK, ROUTE, ROUTES, WAY } from "./layout.ts";
import { findLink, findStation, learnStation, requirePort } from "./stations.ts";
import { splitEnds } from "./tuple.ts";

// The shortcut keeps no copy of routes or neighbors. It asks the kernel, and reuses the answer for one lease.

/** struct bpf_fib_lookup and the helper's results (linux/bpf.h). */
const FIB = defineStruct(
  { family: 1, transport: 5, length: 2, link: 4, tos: 4, source: 16, destination: 16, vlan: 4, ownMac: 6, nextMac: 6 },
  LOCAL.scratch.offset,
);
const FIB_RESULT = { success: 0, notForwarded: 4, noNeighbor: 7 } as const;
const ADDRESS_FAMILY = { 4: 2, 6: 10 } as const;
/** Fits every link, so that a lookup does not fail because of an MTU. */
const SMALL_PACKET_BYTES = 68;

/** The link on which a plain frame arrives: a container's port, or the VXLAN link. */
export interface Arrival {
  readonly role: "container" | "tunnel";
  readonly from: Operand;
}

/** Loads the packet's route into the note's register, or passes the packet on. */
export function findRoute(p: Program, frame: Frame, arrival: Arrival): void {
  const { addresses } = localKey(frame.family);
  p.hash("r1", addresses).compute("and", "r1", ROUTES - 1);
  p.put(onStack(LOCAL.index), "r1").lookUp(R.note, "routes", onStack(LOCAL.index));
  p.block((found) => {
    p.block((miss) => {
      p.jumpIfDifferent(onStack(addresses), inNote(ROUTE.addresses), miss);
      p.require(inNote(ROUTE.family), frame.family, miss).jumpIfDifferent(arrival.from, inNote(ROUTE.from), miss);
      p.jumpIfDifferent(inPacket(frame.ethernet.macs), inNote(ROUTE.arrivalMacs), miss);
      p.loadControl("r2").jumpIfDifferent(inNote(ROUTE.generation), ["r2", CONTROL.generation], miss);
      p.get("r0", onStack(LOCAL.now)).get("r1", inNote(ROUTE.until)).jumpIf("r0", ">=", "r1", miss);
      p.get("r0", onStack(LOCAL.segment)).get("r1", inNote(ROUTE.maxSegment)).jumpIf("r0", ">", "r1", miss);
      p.get("r0", inNote(ROUTE.way)).jumpIf("r0", "==", WAY.kernel, PASS).jumpIf("r0", "==", WAY.tunnel, found);
      requirePort(p, inNote(ROUTE.link), miss);
      p.jump(found);
    });
    resolve(p, frame, arrival, found);
  });
}

/** Fills the route. Its way stays `kernel` for the lease, unless the cause may be gone by the next packet. */
function resolve(p: Program, frame: Frame, { role, from }: Arrival, found: string): void {
  const [destinationMac] = splitEnds(frame.ethernet.macs);
  const choose = (way: keyof typeof WAY): Program => p.put(inNote(ROUTE.way), WAY[way]).jump(found);
  findLink(p, from);
  if (role === "container") {
    requireRange(p, frame.family);
    learnStation(p);
  }
  claimRoute(p, frame, from);
  p.block((unsettled) => {
    p.block((toGateway) => {
      p.block((toOther) => p.jumpIfDifferent(inPacket(destinationMac), inEntry(LINK.mac), toOther).jump(toGateway));
      if (role === "container") {
        findStation(p, inPacket(destinationMac), unsettled);
        p.get("r0", inNote(ROUTE.link)).get("r1", from).jumpIf("r0", "==", "r1", PASS);
        choose("bridged");
      } else p.jump(PASS);
    });
    lookUpBothWays(p, frame.family, unsettled);
    findLink(p, inNote(ROUTE.link));
    const hasNeighbor = (otherwise: string): Program =>
      p.require(onStack(LOCAL.routeResult), FIB_RESULT.success, otherwise);
    if (role === "container") {
      p.block((toBridge) => {
        p.require(inEntry(LINK.isTunnel), 1, toBridge);
        hasNeighbor(unsettled);
        choose("tunnel");
      });
    }
    requireRange(p, frame.family);
    p.block((unknown) => {
      hasNeighbor(unknown);
      findStation(p, inNote(splitEnds(ROUTE.macs)[0]), unknown);
      choose("port");
    });
    // A local server without the programs would answer through conntrack, which has not seen the request.
    if (role === "tunnel") p.put(inNote(ROUTE.until), 0).put(inNote(ROUTE.way), WAY.neighbor).jump(found);
  });
  p.put(inNote(ROUTE.until), 0).jump(PASS);
}

/** The lease starts before the lookups, so that a revocation also covers a lookup that is under way. */
function claimRoute(p: Program, { family, ethernet }: Frame, from: Operand): void {
  p.loadControl("r2").copy(inNote(ROUTE.generation), ["r2", slice(CONTROL.generation, 0, 4)]);
  p.get("r0", onStack(LOCAL.now)).get("r1", ["r2", CONTROL.leaseNs]).compute("add", "r0", "r1");
  p.put(inNote(ROUTE.until), "r0").put(inNote(ROUTE.family), family).put(inNote(ROUTE.way), WAY.kernel);
  p.copy(inNote(ROUTE.from), from).copy(inNote(ROUTE.maxSegment), onStack(LOCAL.segment));
  p.copy(inNote(ROUTE.addresses), onStack(localKey(family).addresses), 8);
  p.copy(inNote(ROUTE.arrivalMacs), inPacket(ethernet.macs));
}

/** Passes the packet on unless both of its addresses are in the network of the entry's link. */
function requireRange(p: Program, family: Family): void {
  const [network, mask] = splitEnds(LINK[`range${family}`]);
  for (const address of splitEnds(localKey(family).addresses)) {
    for (const word of split(address, 4)) {
      const at = word.offset - address.offset;
      p.get("r0", onStack(word)).get("r1", inEntry(slice(mask, at, 4)));
      p.compute("and", "r0", "r1").get("r1", inEntry(slice(network, at, 4)));
      p.jumpIf("r0", "!=", "r1", PASS);
    }
  }
}

/**
 * Stores the next link and its MAC addresses in the route, and the lookup's result in `LOCAL.routeResult`. As under a
 * strict reverse path filter, a reply must return through the entry's bridge.
 */
function lookUpBothWays(p: Program, family: Family, unsettled: string): void {
  const [source, destination] = splitEnds(localKey(family).addresses);
  const lookUp = (from: Operand, to: Operand, link: Operand): void => {
    p.put(onStack(FIB.family), ADDRESS_FAMILY[family]).copy(onStack(FIB.link), link);
    p.copy(onStack(FIB.source), from).copy(onStack(FIB.destination), to);
    p.move("r1", R.skb).address("r2", onStack(FIB)).move("r3", FIB.bytes).move("r4", 0).call("fib_lookup");
    p.block((routed) => {
      p.jumpIf("r0", "==", FIB_RESULT.success, routed).jumpIf("r0", "==", FIB_RESULT.noNeighbor, routed);
      p.jumpIf("r0", "==", FIB_RESULT.notForwarded, PASS).jump(unsettled);
    });
  };
  p.clear(onStack(FIB)).get("r0", onStack(LOCAL.segment)).put(onStack(FIB.length), "r0");
  lookUp(onStack(source), onStack(destination), inEntry(LINK.bridge));
  p.put(onStack(LOCAL.routeResult), "r0").copy(inNote(ROUTE.link), onStack(FIB.link));
  const [nextMac, ownMac] = splitEnds(ROUTE.macs);
  p.copy(inNote(nextMac), onStack(FIB.nextMac), 2).copy(inNote(ownMac), onStack(FIB.ownMac), 2);
  // The kernel sends an ICMP redirect for a packet that returns through its own link.
  p.get("r0", inNote(ROUTE.link)).get("r1", inEntry(LINK.bridge)).jumpIf("r0", "==", "r1", PASS);

  p.clear(onStack(FIB)).put(onStack(FIB.length), SMALL_PACKET_BYTES);
  lookUp(onStack(destination), onStack(source), inNote(ROUTE.link));
  p.jumpIfDifferent(onStack(FIB.link), inEntry(LINK.bridge), PASS);
}
