import { defineStruct, type Field, span } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { type Frame, PROTOCOL, TCP_FLAG } from "../headers.ts";
import { encapsulate } from "../peer.ts";
import { inNote, inPacket, LOCAL, localKey, onStack, PASS, type Program, R, SKB } from "../program.ts";
import { decrementTtl, redirect } from "../rewrite.ts";
import { countTraffic } from "./count.ts";
import { ROUTE, SHORTCUT_TERMS, WAY } from "./layout.ts";
import { type Arrival, findRoute } from "./route.ts";
import type { Symbols } from "./symbols.ts";
import { copyTuple, jumpIfClientPort, otherKey } from "./tuple.ts";

/** The first version of struct bpf_ct_opts, which later kernels still accept. */
const CONNTRACK_OPTIONS = defineStruct({ netns: 4, error: 4, protocol: 4 }, LOCAL.scratch.offset);
const CURRENT_NETNS = -1;

export interface ShortcutOptions extends Arrival {
  readonly symbols: Symbols;
}

/**
 * Forwards a parsed, plain frame between two containers of one network. A packet that conntrack knows belongs to the
 * kernel, which covers every kind of NAT without a copy of its state. Does not fall through.
 */
export function takeShortcut(p: Program, frame: Frame, options: ShortcutOptions): void {
  p.call("ktime_get_coarse_ns").put(onStack(LOCAL.now), "r0");
  p.loadControl("r1", "terms").get("r1", ["r1", SHORTCUT_TERMS.until]).jumpIf("r0", ">=", "r1", PASS);
  p.require(SKB.mark, 0).get("r0", inPacket(frame.ip.ttl)).jumpIf("r0", "<=", 1, PASS);
  findRoute(p, frame, options);
  requireUntracked(p, frame.family, options);
  countTraffic(p, frame, options.role);
  forward(p, frame, options.role);
}

/**
 * A direct connection must not have the tuple that NAT has given to another one. NAT avoids the client ports (see
 * overlay/egress.ts), so only a SYN and a datagram from a lower port need a lookup of the opposite direction.
 */
function requireUntracked(p: Program, family: Family, options: ShortcutOptions): void {
  const key = localKey(family);
  p.block((unique) => {
    p.block((mayCollide) => {
      p.block((notSyn) => {
        p.require(onStack(LOCAL.flags), TCP_FLAG.syn, notSyn);
        requireExaminedRules(p, options.symbols);
        if (options.role === "container") {
          jumpIfClientPort(p, family, "source", mayCollide);
          p.jump(PASS);
        } else p.jump(mayCollide);
      });
      p.require(onStack(key.protocol), PROTOCOL.udp, unique);
      jumpIfClientPort(p, family, "source", unique);
    });
    copyTuple(p, family, "reversed");
    requireNoEntry(p, otherKey(family), options.symbols);
  });
  requireNoEntry(p, key, options.symbols);
}

/** Where the kernel shows the ruleset's generation, a new rule applies to the very next TCP connection. */
function requireExaminedRules(p: Program, { ruleset }: Symbols): void {
  if (ruleset !== undefined) {
    p.move("r1", R.skb).call(ruleset.cast);
    p.load(8, "r0", "r0", ruleset.device).load(8, "r0", "r0", ruleset.net).load(4, "r0", "r0", ruleset.generation);
  }
  p.loadControl("r1", "terms").get("r1", ["r1", SHORTCUT_TERMS.ruleset]).jumpIf("r1", "==", 0, PASS);
  if (ruleset !== undefined) p.jumpIf("r0", "!=", "r1", PASS);
}

function requireNoEntry(p: Program, key: Record<"addresses" | "ports" | "protocol", Field>, symbols: Symbols): void {
  const [tuple, options] = [span(key.addresses, key.ports), CONNTRACK_OPTIONS];
  p.put(onStack(options.netns), CURRENT_NETNS).put(onStack(options.error), 0);
  p.copy(onStack(options.protocol), onStack(key.protocol));
  p.move("r1", R.skb).address("r2", onStack(tuple)).move("r3", tuple.bytes);
  p.address("r4", onStack(options)).move("r5", options.bytes).call(symbols.findConnection);
  p.block((untracked) =>
    p.jumpIf("r0", "==", 0, untracked).move("r1", "r0").call(symbols.releaseConnection).jump(PASS),
  );
}

function forward(p: Program, frame: Frame, role: Arrival["role"]): void {
  const [way, link] = [inNote(ROUTE.way), inNote(ROUTE.link)];
  p.block((ready) => {
    if (role === "container") p.get("r0", way).jumpIf("r0", "==", WAY.bridged, ready);
    decrementTtl(p, frame);
    if (role === "tunnel") {
      p.block((hasPort) => {
        p.require(way, WAY.neighbor, hasPort).move("r0", 0).put(SKB.tcIndex, "r0");
        p.get("r1", link).move("r2", 0).move("r3", 0).move("r4", 0).call("redirect_neigh").exit();
      });
    }
    p.copy(inPacket(frame.ethernet.macs), inNote(ROUTE.macs));
    // Without a lease, the VXLAN link's own program earns one.
    if (role === "container") p.attempt(() => encapsulate(p.require(way, WAY.tunnel), frame, PASS));
  });
  redirect(p, link, "egress");
}
