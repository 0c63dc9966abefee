import { defineStruct, slice } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { DONT_FRAGMENT, type Frame, splitEnds } from "../headers.ts";
import { CONTROL, defineDeparture, KIND, LINK, ROUTE, ROUTES } from "../layout.ts";
import type { End } from "../model.ts";
import { inEntry, inNote, inPacket, LOCAL, localKey, onStack, PASS, type Program, R } from "../program.ts";

// An edge has no copy of routes or neighbors. The programs ask the kernel, and reuse the answer for one lease.

/** struct bpf_fib_lookup and the helper's results (linux/bpf.h). */
const FIB = defineStruct(
  { family: 1, transport: 5, length: 2, link: 4, tos: 4, source: 16, destination: 16, vlan: 4, ownMac: 6, nextMac: 6 },
  LOCAL.scratch.offset,
);
const FIB_RESULT = { success: 0, noNeighbor: 7 } as const;
const ADDRESS_FAMILY = { 4: 2, 6: 10 } as const;
/** Fits every link, so that a lookup does not fail because of an MTU. */
const SMALL_PACKET_BYTES = 68;
const DEPARTURE = defineDeparture(ROUTE.departure.offset);
const MACS = slice(DEPARTURE.headers, 0, LINK.macs.bytes);
const [CONTAINER_MAC, BRIDGE_MAC] = splitEnds(LINK.macs);

/** Stores the way from `LOCAL.from` to `LOCAL.to` in `LOCAL.departure`, or passes the packet on. */
export function findRoute(p: Program, frame: Frame, sender: End): void {
  const { addresses } = localKey(frame.family);
  loadDemand(p, frame);
  p.hash("r1", addresses).compute("and", "r1", ROUTES - 1);
  p.put(onStack(LOCAL.index), "r1").lookUp(R.note, "routes", onStack(LOCAL.index));
  p.block((found) => {
    p.block((miss) => {
      p.jumpIfDifferent(onStack(addresses), inNote(ROUTE.addresses), miss).require(
        inNote(ROUTE.family),
        frame.family,
        miss,
      );
      for (const end of ["from", "to"] as const) p.jumpIfDifferent(onStack(LOCAL[end]), inNote(ROUTE[end]), miss);
      if (frame.hasEthernet) p.jumpIfDifferent(inPacket(frame.ethernet.macs), inNote(ROUTE.arrivalMacs), miss);
      p.loadControl("r2").jumpIfDifferent(inNote(ROUTE.generation), ["r2", CONTROL.generation], miss);
      p.requireBefore(inNote(ROUTE.until), miss);
      p.get("r0", onStack(LOCAL.demand)).get("r1", inNote(ROUTE.maxSegment)).jumpIf("r0", "<=", "r1", found);
    });
    claimRoute(p, frame);
    resolve(p, frame, sender);
    p.loadControl("r2").get("r1", ["r2", CONTROL.leaseNs]);
    p.get("r0", onStack(LOCAL.now)).compute("add", "r0", "r1").put(inNote(ROUTE.until), "r0");
  });
  requirePort(p);
  p.copy(onStack(LOCAL.departure), inNote(ROUTE.departure), 8);
}

/** The kernel would fragment a packet without DF, but would first judge it as a new flow. A tunnel can fragment too. */
function loadDemand(p: Program, { family, ipv4 }: Frame): void {
  p.copy(onStack(LOCAL.demand), onStack(LOCAL.segment));
  if (family === 6) return;
  p.block((done) => {
    p.get("r0", inPacket(ipv4.fragment)).compute("and", "r0", DONT_FRAGMENT).jumpIf("r0", "!=", 0, done);
    p.put(onStack(LOCAL.demand), SMALL_PACKET_BYTES);
  });
}

/** The generation dates from before the lookups, so that a revocation also covers a lookup that is under way. */
function claimRoute(p: Program, { family, hasEthernet, ethernet }: Frame): void {
  p.put(inNote(ROUTE.until), 0).put(inNote(ROUTE.family), family);
  p.loadControl("r2").copy(inNote(ROUTE.generation), ["r2", CONTROL.generation]);
  for (const end of ["from", "to"] as const) p.copy(inNote(ROUTE[end]), onStack(LOCAL[end]));
  p.copy(inNote(ROUTE.maxSegment), onStack(LOCAL.demand));
  p.copy(inNote(ROUTE.addresses), onStack(localKey(family).addresses), 8);
  if (hasEthernet) p.copy(inNote(ROUTE.arrivalMacs), inPacket(ethernet.macs));
}

function resolve(p: Program, { family, hasEthernet, ethernet }: Frame, sender: End): void {
  const [destinationMac, sourceMac] = splitEnds(ethernet.macs);
  const toPort = (kind: "port" | "bridged"): Program =>
    p.copy(inNote(DEPARTURE.link), onStack(LOCAL.to)).put(inNote(DEPARTURE.kind), KIND[kind]);
  p.findLink(onStack(LOCAL.from)).clear(onStack(FIB)).copy(onStack(FIB.link), inEntry(LINK.bridge));
  p.block((resolved) => {
    if (sender === "port") {
      p.jumpIfDifferent(inPacket(sourceMac), inEntry(CONTAINER_MAC), PASS);
      p.block((toGateway) => {
        p.block((toOther) => p.jumpIfDifferent(inPacket(destinationMac), inEntry(BRIDGE_MAC), toOther).jump(toGateway));
        findReceiver(p);
        p.jumpIfDifferent(inPacket(destinationMac), inEntry(CONTAINER_MAC), PASS);
        toPort("bridged").copy(inNote(MACS), inPacket(ethernet.macs)).jump(resolved);
      });
    } else if (hasEthernet) p.jumpIfDifferent(inPacket(destinationMac), inEntry(BRIDGE_MAC), PASS);
    lookUpRoute(p, family);
    if (sender === "port") p.block((isLocal) => chooseTunnel(p.require(onStack(LOCAL.to), 0, isLocal)).jump(resolved));
    findReceiver(p);
    // These packets do not refresh the neighbor entry, so it can expire. A different MAC address shows a moved IP.
    p.block((fits) => {
      p.require(onStack(LOCAL.routeResult), FIB_RESULT.success, fits);
      p.copy(inNote(MACS), onStack(FIB.nextMac), 2).jumpIfDifferent(inEntry(CONTAINER_MAC), inNote(MACS), PASS);
    });
    toPort("port").copy(inNote(MACS), inEntry(LINK.macs));
  });
}

/** Loads the entry of the receiver's port, which must be on the bridge in `FIB.link`. */
function findReceiver(p: Program): void {
  p.findLink(onStack(LOCAL.to)).jumpIfDifferent(inEntry(LINK.bridge), onStack(FIB.link), PASS);
}

/** Only the kernel's route selects the tunnel, so a packet never leaves through a different link. */
function chooseTunnel(p: Program): Program {
  const [nextMac, ownMac] = splitEnds(MACS);
  p.findLink(onStack(FIB.link)).get("r2", inEntry(LINK.kind)).put(inNote(DEPARTURE.kind), "r2");
  p.block((fits) => {
    p.jumpIf("r2", "==", KIND.wireguard, fits).jumpIf("r2", "!=", KIND.vxlan, PASS);
    p.require(onStack(LOCAL.routeResult), FIB_RESULT.success);
  });
  p.copy(inNote(nextMac), onStack(FIB.nextMac), 2).copy(inNote(ownMac), onStack(FIB.ownMac), 2);
  return p.copy(inNote(DEPARTURE.link), onStack(FIB.link));
}

/** Replaces the incoming link in `FIB.link` with the outgoing one. */
function lookUpRoute(p: Program, family: Family): void {
  const [source, destination] = splitEnds(localKey(family).addresses);
  p.put(onStack(FIB.family), ADDRESS_FAMILY[family]).get("r0", onStack(LOCAL.demand)).put(onStack(FIB.length), "r0");
  p.copy(onStack(FIB.source), onStack(source)).copy(onStack(FIB.destination), onStack(destination));
  p.move("r1", R.skb).address("r2", onStack(FIB)).move("r3", FIB.bytes).move("r4", 0).call("fib_lookup");
  p.put(onStack(LOCAL.routeResult), "r0");
  p.block((routed) => p.jumpIf("r0", "==", FIB_RESULT.success, routed).jumpIf("r0", "!=", FIB_RESULT.noNeighbor, PASS));
}

/** Passes the packet on if the receiver's port cannot take its size, or has disappeared with its container. */
function requirePort(p: Program): void {
  p.block((isRemote) => {
    p.get("r2", onStack(LOCAL.to)).jumpIf("r2", "==", 0, isRemote).copy(onStack(LOCAL.scratch), onStack(LOCAL.segment));
    p.move("r1", R.skb).address("r3", onStack(LOCAL.scratch)).move("r4", 0).move("r5", 0);
    p.call("check_mtu").jumpIf("r0", "!=", 0, PASS);
  });
}
