import { requireIpChecksum, requireOuterUdpChecksum, requireUnchangedEcn } from "./checks.ts";
import type { LinkRole } from "./datapath.ts";
import { type Frame, OUTER, type Side, TCP_FLAG } from "./headers.ts";
import { CONTROL, ENTRY, HANDED_OVER, type MapDescriptors, UNPACKED } from "./layout.ts";
import { notePacket, readLease, TERMS } from "./lease.ts";
import { forEachFamily, listArrivalWords } from "./parse.ts";
import { learnFromPeer, receiveFromPeer } from "./peer.ts";
import { inEntry, LOCAL, LOCAL_DEPARTURE, localKey, onStack, PASS, Program, R, SKB } from "./program.ts";
import { addRoom, decapsulate, depart, rewritePacket } from "./rewrite.ts";
import { takeShortcut } from "./shortcut/forward.ts";
import { learnFromOtherFrame } from "./shortcut/stations.ts";
import type { Symbols } from "./shortcut/symbols.ts";

/** The cache forwards an RST for this long after the lease. The agent releases an idle connection sooner. */
const RESET_GRACE_NS = 30_000_000_000n;

export interface TakeOptions {
  /** Replaces BPF_F_ADJ_ROOM_DECAP_L4_UDP. With an undefined flag, any kernel behaves like one that lacks it. */
  readonly gsoDecapFlag?: bigint;
  /** Includes the code for peers and for the shortcut. */
  readonly symbols?: Symbols | undefined;
}

/**
 * The program for the ingress of a link. It forwards a packet itself if the packet's entry has a lease, and otherwise
 * notes the packet for the learn program and leaves it to the kernel. A packet without an entry may take the shortcut.
 */
export function assembleTake(maps: MapDescriptors, role: LinkRole, options: TakeOptions): Uint8Array {
  const { gsoDecapFlag, symbols } = options;
  return Program.assemble(maps, (p) => {
    const takeConnection = (frame: Frame): void => {
      p.block((noEntry) => {
        p.lookUp(R.entry, `flows${frame.family}`, onStack(LOCAL.key), noEntry);
        takePacket(p, role, frame, gsoDecapFlag);
      });
    };
    const takeConnections = (): void =>
      forEachFamily(p, sideOf(role), (frame) => {
        takeConnection(frame);
        p.jump(PASS);
      });
    if (symbols === undefined) {
      if (role === "tunnel") claimTcIndex(p, HANDED_OVER, PASS);
      takeConnections();
    } else if (role === "uplink") {
      forEachFamily(p, "wire", (frame) => {
        takeConnection(frame);
        const from = onStack(LOCAL_DEPARTURE.link);
        receiveFromPeer(p, frame, gsoDecapFlag, (plain) => takeShortcut(p, plain, { role: "tunnel", from, symbols }));
      });
    } else if (role === "tunnel") {
      p.block((byDriver) => claimTcIndex(p, UNPACKED, byDriver).leave());
      learnFromPeer(p);
      p.block((notHandedOver) => {
        claimTcIndex(p, HANDED_OVER, notHandedOver);
        takeConnections();
        p.jump(PASS);
      });
      forEachFamily(p, "plain", (frame) => takeShortcut(p, frame, { role, from: SKB.link, symbols }));
    } else {
      p.attempt(() =>
        forEachFamily(p, "plain", (frame) => {
          p.attempt(() => {
            takeConnection(frame);
            takeShortcut(p, frame, { role, from: SKB.link, symbols });
          }).leave();
        }),
      );
      learnFromOtherFrame(p);
    }
  });
}

/** Jumps unless the packet has this `tc_index`, and clears it. */
function claimTcIndex(p: Program, value: number, otherwise: string): Program {
  return p.require(SKB.tcIndex, value, otherwise).move("r0", 0).put(SKB.tcIndex, "r0");
}

function sideOf(role: LinkRole): Side {
  return role === "uplink" ? "wire" : "plain";
}

function takePacket(p: Program, role: LinkRole, frame: Frame, gsoDecapFlag: bigint | undefined): void {
  const arrival = listArrivalWords(sideOf(role), frame);
  const [miss, unsuitable] = [p.uniqueLabel("miss"), p.uniqueLabel("unsuitable")];
  const departure = role === "container" ? "wire" : "plain";
  p.require(inEntry(ENTRY.ended), 0).require(SKB.mark, 0);
  if (role === "uplink") {
    p.require(inEntry(ENTRY.isHandedOver), 0, unsuitable);
    requireIpChecksum(p, OUTER);
  }
  if (frame.family === 4) requireIpChecksum(p, frame);
  readLease(p, { departure, arrival, miss, requireTerms: () => requireTerms(p, miss) });

  if (role === "container") addRoom(p, unsuitable);
  if (role === "uplink") {
    requireUnchangedEcn(p, unsuitable);
    requireOuterUdpChecksum(p, frame, unsuitable);
    decapsulate(p, frame.family, unsuitable, gsoDecapFlag);
  }
  rewritePacket(p, departure, frame.family);
  p.block((done) => p.require(onStack(LOCAL.flags), TCP_FLAG.rst, done).endEntry("reset"));
  depart(p);

  p.label(unsuitable);
  if (role === "uplink") handOver(p);
  if (role === "container") holdBackFollowers(p);
  p.label(miss);
  endUnlessOrdinary(p);
  notePacket(p, frame, {
    stage: role === "container" ? "sent" : "received",
    key: onStack(localKey(frame.family)),
    arrival,
  });
  p.jump(PASS);
}

/**
 * Lets the VXLAN driver decapsulate the packet, and the tunnel's take program continue from there. That is slower, but
 * still skips routing, netfilter and the bridge. The entry keeps to this way so that its packets stay in order.
 */
function handOver(p: Program): void {
  p.put(inEntry(ENTRY.isHandedOver), 1).move("r0", HANDED_OVER).put(SKB.tcIndex, "r0").jump(PASS);
}

/** Later packets must not overtake one that takes the kernel's path, so they follow it until one has been learned. */
function holdBackFollowers(p: Program): void {
  p.put(inEntry(ENTRY.maxSegment), 0);
}

function requireTerms(p: Program, miss: string): void {
  const { control, now, until } = TERMS;
  p.block((valid) => {
    p.block((notData) => {
      p.require(onStack(LOCAL.flags), TCP_FLAG.ack, notData).jumpIf(now, ">=", until, miss);
      p.get("r0", onStack(LOCAL.segment)).get("r1", inEntry(ENTRY.maxSegment)).jumpIf("r0", "<=", "r1", valid);
      holdBackFollowers(p);
      p.jump(miss);
    });
    // Conntrack has missed most of the connection and could drop an RST as invalid, so the cache forwards it.
    p.compute("and", "r0", ~TCP_FLAG.ack).jumpIf("r0", "!=", TCP_FLAG.rst, miss).put(onStack(LOCAL.flags), "r0");
    p.require(SKB.gsoSize, 0, miss).get("r0", [control, CONTROL.deadline]).jumpIf(now, ">=", "r0", miss);
    p.constant("r0", RESET_GRACE_NS).compute("add", until, "r0").jumpIf(now, ">=", until, miss);
  });
}

/** Passes a SYN, FIN or RST on without a note, and ends the entry. */
function endUnlessOrdinary(p: Program): void {
  p.block((ordinary) => {
    p.get("r0", onStack(LOCAL.flags)).jumpIf("r0", "==", TCP_FLAG.ack, ordinary).jumpIf("r0", "==", 0, PASS);
    p.endEntry("closing").jump(PASS);
  });
}
