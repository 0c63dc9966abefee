import type { Operand } from "../../../../kernel/bpf/struct.ts";
import { defineFrame } from "../headers.ts";
import { inEntry, inNote, inPacket, LOCAL, onStack, PASS, type Program, R, SKB } from "../program.ts";
import { defineStation, defineStationKey, LINK, ROUTE } from "./layout.ts";
import { splitEnds } from "./tuple.ts";

// Programs cannot read a bridge's forwarding database, so they learn the port of each MAC address as the bridge does.

/** The default aging time of a bridge. */
const AGING_NS = 300_000_000_000n;
const KEY = defineStationKey(LOCAL.otherKey.offset);
const STATION = defineStation();
const NEW_STATION = defineStation(LOCAL.scratch.offset);
const { ethernet } = defineFrame(4, 0);

/** Loads the entry of a link that takes part in the shortcut. */
export function findLink(p: Program, link: Operand, otherwise = PASS): void {
  p.copy(onStack(LOCAL.index), link).lookUp(R.entry, "links", onStack(LOCAL.index), otherwise);
}

/** For a frame that is neither TCP nor UDP. ARP and neighbor discovery announce a container that only receives. */
export function learnFromOtherFrame(p: Program): void {
  p.loadPacket(ethernet);
  findLink(p, SKB.link);
  p.call("ktime_get_coarse_ns").put(onStack(LOCAL.now), "r0");
  learnStation(p);
}

/** Records the frame's source address. The entry must be that of its port. */
export function learnStation(p: Program): void {
  buildKey(p, inPacket(splitEnds(ethernet.macs)[1]));
  p.get("r0", onStack(LOCAL.now)).constant("r1", AGING_NS).compute("add", "r0", "r1");
  p.clear(onStack(NEW_STATION)).put(onStack(NEW_STATION.until), "r0").copy(onStack(NEW_STATION.link), SKB.link);
  p.block((done) => {
    // A replaced element could be reused while another CPU reads it.
    p.block((missing) => {
      p.lookUp("r1", "stations", onStack(KEY), missing).copy(["r1", STATION], onStack(NEW_STATION), 8).jump(done);
    });
    p.update("stations", onStack(KEY), onStack(NEW_STATION), "add");
  });
}

/** Stores the port that has a MAC address in the route. The entry must be on the same bridge, and is overwritten. */
export function findStation(p: Program, mac: Operand, otherwise: string): void {
  buildKey(p, mac);
  p.lookUp("r2", "stations", onStack(KEY), otherwise);
  p.get("r0", onStack(LOCAL.now)).get("r1", ["r2", STATION.until]).jumpIf("r0", ">=", "r1", otherwise);
  findLink(p, ["r2", STATION.link], otherwise);
  p.jumpIfDifferent(inEntry(LINK.bridge), onStack(KEY.bridge), otherwise);
  requirePort(p, onStack(LOCAL.index), otherwise);
  p.copy(inNote(ROUTE.link), onStack(LOCAL.index));
}

/** Jumps if the port cannot take a packet of this size, or has disappeared with its container. */
export function requirePort(p: Program, link: Operand, otherwise: string): void {
  p.copy(onStack(LOCAL.scratch), onStack(LOCAL.segment));
  p.move("r1", R.skb).get("r2", link).address("r3", onStack(LOCAL.scratch)).move("r4", 0).move("r5", 0);
  p.call("check_mtu").jumpIf("r0", "!=", 0, otherwise);
}

function buildKey(p: Program, mac: Operand): void {
  p.clear(onStack(KEY)).copy(onStack(KEY.bridge), inEntry(LINK.bridge)).copy(onStack(KEY.mac), mac, 2);
}
