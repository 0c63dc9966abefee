import { slice } from "../../../kernel/bpf/struct.ts";
import { takeConnection } from "./connection.ts";
import { admitPacket } from "./edges/flows.ts";
import { parseRelated } from "./edges/related.ts";
import { findRoute } from "./edges/route.ts";
import { defineFrame, type Frame, RELATED } from "./headers.ts";
import { KIND, type MapDescriptors, UNPACKED } from "./layout.ts";
import { notePacket } from "./lease.ts";
import type { End, LinkRole } from "./model.ts";
import { forEachFamily, listArrivalWords } from "./parse.ts";
import { encapsulate, learnFromPeer, receiveFromPeer } from "./peer.ts";
import { inPacket, LOCAL, LOCAL_DEPARTURE, localKey, onStack, PASS, Program, SKB } from "./program.ts";
import { decrementTtl, ensureEthernet, redirect } from "./rewrite.ts";
import type { RulesetSymbols } from "./ruleset-symbols.ts";

export interface TakeOptions {
  /** Replaces BPF_F_ADJ_ROOM_DECAP_L4_UDP. With an undefined flag, any kernel behaves like one that lacks it. */
  readonly gsoDecapFlag?: bigint;
  readonly symbols?: RulesetSymbols | undefined;
}

/**
 * The program for the ingress of a link. It forwards a packet that an edge admits or whose connection has a lease.
 * It notes any other packet for the learn program, and leaves it to the kernel.
 */
export function assembleTake(maps: MapDescriptors, role: LinkRole, { gsoDecapFlag, symbols }: TakeOptions): Uint8Array {
  return Program.assemble(maps, (p) => {
    if (role === "uplink") {
      // The VXLAN link's program sees the packets that remain, and notes them.
      const deliver = (plain: Frame): void => take(p, plain, "tunnel", symbols, () => {});
      forEachFamily(p, "wire", (frame) => receiveFromPeer(p, frame, gsoDecapFlag, deliver));
      return;
    }
    if (role === "vxlan") p.block((done) => learnFromPeer(p.get("r0", SKB.tcIndex).jumpIf("r0", "==", UNPACKED, done)));
    // A token that came with the packet must not pass for the kernel's verdict.
    p.move("r0", 0).put(SKB.tcIndex, "r0").copy(onStack(LOCAL.from), SKB.link);
    const sender = role === "port" ? "port" : "tunnel";
    const note = (frame: Frame): void => {
      p.requireOpenTerms();
      notePacket(p, frame, {
        stage: "forwarded",
        key: onStack(localKey(frame.family)),
        arrival: listArrivalWords(frame),
      });
    };
    forEachFamily(
      p,
      role === "wireguard" ? "raw" : "plain",
      (frame) => take(p, frame, sender, symbols, () => note(frame)),
      (_, frame) => parseRelated(p, frame, sender),
    );
  });
}

/** Does not fall through. */
function take(p: Program, frame: Frame, sender: End, symbols: RulesetSymbols | undefined, note: () => void): void {
  p.require(SKB.mark, 0).get("r0", inPacket(frame.ip.ttl)).jumpIf("r0", "<=", 1, PASS);
  p.block((ready) => {
    p.attempt(() => {
      admitPacket(p, frame.family, sender, symbols);
      findRoute(p, frame, sender);
      if (sender === "port") p.get("r0", onStack(LOCAL_DEPARTURE.kind)).jumpIf("r0", "==", KIND.bridged, ready);
      decrementTtl(p, ensureEthernet(p, frame));
      p.jump(ready);
    });
    p.get("r0", onStack(LOCAL.flags)).jumpIf("r0", ">=", RELATED.fragment, PASS);
    p.block((miss) => takeConnection(p, frame, miss).jump(ready));
    note();
    p.jump(PASS);
  });
  send(p, defineFrame(frame.family, 0), sender);
}

/** Sends a frame on its departure. Only the kind `vxlan` can lead to the uplink. */
function send(p: Program, frame: Frame, sender: End): void {
  const { macs } = frame.ethernet;
  p.copy(inPacket(macs), onStack(slice(LOCAL_DEPARTURE.headers, 0, macs.bytes)), 8);
  p.copy(onStack(LOCAL.to), onStack(LOCAL_DEPARTURE.link));
  // Without a lease, the VXLAN link's own program earns one.
  if (sender === "port")
    p.attempt(() => encapsulate(p.require(onStack(LOCAL_DEPARTURE.kind), KIND.vxlan), frame, PASS));
  redirect(p, onStack(LOCAL.to), "egress");
}
