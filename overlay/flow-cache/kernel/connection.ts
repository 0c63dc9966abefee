import { reportIfBusy } from "./busy.ts";
import { requireIpChecksum } from "./checks.ts";
import { type Frame, TCP_FLAG } from "./headers.ts";
import { CONTROL, ENTRY, type KIND, LINK, NOTE } from "./layout.ts";
import { grantLease, readLease, TERMS } from "./lease.ts";
import { listArrivalWords } from "./parse.ts";
import { inEntry, inNote, LOCAL, LOCAL_DEPARTURE, localKey, onStack, PASS, type Program, R, SKB } from "./program.ts";
import { countPacket, decrementTtl, ensureEthernet, translate } from "./rewrite.ts";

// A busy connection that cannot use an edge, for example because NAT translates it, stays in conntrack. The programs
// repeat the kernel's treatment of one packet for a lease.

/** The cache forwards an RST for this long after the lease. The agent releases an idle connection sooner. */
const RESET_GRACE_NS = 30_000_000_000n;

/** Rewrites the packet into a plain frame for `LOCAL.departure` if its connection has a lease. */
export function takeConnection(p: Program, frame: Frame, miss: string): Program {
  p.lookUp(R.entry, `connections${frame.family}`, onStack(LOCAL.key), miss).require(inEntry(ENTRY.ended), 0);
  if (frame.family === 4) requireIpChecksum(p, frame);
  p.block((leased) => {
    p.block((expired) => {
      const arrival = listArrivalWords(frame);
      readLease(p, { departure: "plain", arrival, miss: expired, requireTerms: () => requireTerms(p, expired) });
      p.jump(leased);
    });
    p.get("r0", onStack(LOCAL.flags)).jumpIf("r0", "==", TCP_FLAG.ack, miss).jumpIf("r0", "==", 0, PASS);
    p.endEntry("closing").jump(PASS);
  });
  const plain = ensureEthernet(p, frame);
  p.block((done) => translate(p.require(inEntry(ENTRY.isTranslated), 1, done), plain));
  decrementTtl(p, plain, inEntry(ENTRY.addressDelta));
  p.block((done) => p.require(onStack(LOCAL.flags), TCP_FLAG.rst, done).endEntry("reset"));
  countPacket(p);
  return p.copy(SKB.priority, onStack(LOCAL_DEPARTURE.priority));
}

function requireTerms(p: Program, miss: string): void {
  const { control, now, until } = TERMS;
  p.block((valid) => {
    p.block((notData) => {
      p.require(onStack(LOCAL.flags), TCP_FLAG.ack, notData).jumpIf(now, ">=", until, miss);
      p.get("r0", onStack(LOCAL.segment)).get("r1", inEntry(ENTRY.maxSegment)).jumpIf("r0", "<=", "r1", valid);
      // Later packets must not overtake this one, so they follow it until one has been learned.
      p.put(inEntry(ENTRY.maxSegment), 0).jump(miss);
    });
    // Conntrack has missed most of the connection and could drop an RST as invalid, so the cache forwards it.
    p.compute("and", "r0", ~TCP_FLAG.ack).jumpIf("r0", "!=", TCP_FLAG.rst, miss).put(onStack(LOCAL.flags), "r0");
    p.require(SKB.gsoSize, 0, miss).get("r0", [control, CONTROL.deadline]).jumpIf(now, ">=", "r0", miss);
    p.constant("r0", RESET_GRACE_NS).compute("add", until, "r0").jumpIf(now, ">=", until, miss);
  });
}

/** Grants a lease for a noted packet between a port and a tunnel, or reports its connection. Does not fall through. */
export function learnConnection(p: Program, frame: Frame, kind: keyof typeof KIND, windowNs?: bigint): void {
  const [port, tunnel] = kind === "port" ? [LOCAL.to, LOCAL.from] : [LOCAL.from, LOCAL.to];
  p.require(onStack(LOCAL.flags), TCP_FLAG.ack).require(onStack(tunnel), 0);
  p.findLink(onStack(port)).require(inEntry(LINK.allowsLeases), 1);
  // The take programs decrement the TTL and keep the DSCP. A flow whose rules do anything else is never cached.
  p.get("r0", onStack(LOCAL.dscpAndTtl)).compute("add", "r0", 1);
  p.get("r1", inNote(NOTE.dscpAndTtl)).jumpIf("r0", "!=", "r1", PASS);
  p.block((noEntry) => {
    p.lookUp(R.entry, `connections${frame.family}`, inNote(NOTE.key), noEntry).require(inEntry(ENTRY.ended), 0);
    p.block((mistranslated) => {
      p.jumpIfDifferent(onStack(localKey(frame.family)), inEntry(ENTRY.translated), mistranslated);
      grantLease(p, frame, kind);
      p.jump(PASS);
    });
    p.endEntry("translation").jump(PASS);
  });
  reportIfBusy(p, frame.family, windowNs);
  p.jump(PASS);
}
