import type { CgroupHook } from "../../kernel/bpf/program.ts";
import type { Family } from "../../lib/address.ts";
import {
  CONNECTION_VALUE,
  ENDPOINT_BYTES,
  MEMBER_VALUE,
  MH_ENTRIES,
  OWNED_KEY,
  PORT_AT,
  PROTOCOL,
  PROTOCOL_AT,
  REMEMBERED_VALUE,
  SCHEDULER_MH,
  SCHEDULER_SH,
  SERVICE_VALUE,
  SLOT_KEY,
  SLOT_VALUE,
} from "./socket-layout.ts";
import { findConnection, forgetConnection, recordConnection } from "./socket-program-record.ts";
import { type MapDescriptors, ProgramWriter } from "./socket-program-writer.ts";

export interface ProgramOptions {
  readonly maps: MapDescriptors;
  /**
   * Targets Linux 5.18 or later. Otherwise, rejected calls fail with EPERM, and all connections are stored in `crowded`
   * to avoid compare-and-swap (added in 5.12).
   */
  readonly isRecent: boolean;
}

/** struct bpf_sock_addr (linux/bpf.h). */
const CTX_PROTOCOL = 36;

/** Stack offsets from the frame pointer. socket-layout.ts defines the key and value layouts. */
const PAIR = -48;
const BACKEND = PAIR + ENDPOINT_BYTES;
const NETNS = PAIR + CONNECTION_VALUE.netns;
/** Key: the service with a cookie. */
const OWNED = -80;
const REMEMBERED = -112;
/** Key: the backend with the socket's cookie. */
const REPLY = -144;
const SLOT = -160;
const COOKIE = -168;
const RECORD = { cookie: COOKIE, connection: PAIR, scratch: COOKIE - 16 } as const;

const ALLOW = 1;
const REFUSE = 0;
const ECONNREFUSED = 111;
/** Maximum selection attempts if the service is updated concurrently. */
const TRIES = 4;
const NS_PER_SECOND = 1_000_000_000;

/** Assembles the program for a hook. */
export function socketProgram(hook: CgroupHook, options: ProgramOptions): Uint8Array {
  const writer = new ProgramWriter(options.maps, options.isRecent);
  if (hook === "release") return releaseProgram(writer);
  const family = hook.endsWith("4") ? 4 : 6;
  if (hook === "connect4" || hook === "connect6") return choiceProgram(writer, family, "connect");
  if (hook === "sendmsg4" || hook === "sendmsg6") return choiceProgram(writer, family, "sendmsg");
  return hook === "recvmsg4" || hook === "recvmsg6" ? replyProgram(writer, family) : peerProgram(writer, family);
}

/**
 * connect and sendmsg: rewrites a virtual IP destination to a backend.
 * r7 points to the service, r8 holds the random number and later the counter's address, and r9 counts remaining
 * attempts.
 * The program records the connection, then rechecks the service version and retries if it changed. A scan after an
 * update therefore finds every client that used the old version. Other state is written after the loop, because the
 * verifier checks each iteration separately.
 */
function choiceProgram(writer: ProgramWriter, family: Family, call: "connect" | "sendmsg"): Uint8Array {
  destination(writer, family);
  writer.socketCookie(COOKIE);
  writer.move("r1", "r6").call("get_netns_cookie").store(8, "r10", NETNS, "r0");
  writer.move("r9", TRIES);
  writer.label("again").lookUp("services", PAIR).jumpIf("r0", "==", 0, "no service");
  writer
    .move("r7", "r0")
    .load(8, "r1", "r7", SERVICE_VALUE.version)
    .store(8, "r10", SLOT + SLOT_KEY.version, "r1");
  if (call === "sendmsg") keepFlow(writer);
  keepAffinity(writer);
  choose(writer);
  if (call === "connect") recordConnection(writer, RECORD);
  writer.lookUp("services", PAIR).jumpIf("r0", "==", 0, "undo");
  writer.load(8, "r1", "r0", SERVICE_VALUE.version).load(8, "r2", "r10", SLOT + SLOT_KEY.version);
  writer.jumpIf("r1", "==", "r2", "count");
  writer.label("changed").compute("sub", "r9", 1).jumpIf("r9", "!=", 0, "again");
  writer.label("undo");
  if (call === "connect") forgetConnection(writer, RECORD);
  writer.label("refuse");
  if (writer.isRecent) writer.move("r1", -ECONNREFUSED).call("set_retval");
  writer.finishWith(REFUSE);
  writer.label("count").move("r1", 1).atomicAdd("r8", 0, "r1");
  rememberAffinity(writer);
  if (call === "sendmsg") rememberFlow(writer);
  else writer.load(1, "r1", "r10", PAIR + PROTOCOL_AT).jumpIf("r1", "!=", PROTOCOL.udp, "rewrite");
  replyKey(writer);
  rememberReply(writer);
  writer.label("rewrite").rewrite(family, "r10", BACKEND);
  writer.label("allow").finishWith(ALLOW);
  noService(writer, call);
  return writer.finish();
}

/** Stores the destination in PAIR. Jumps to "allow" unless it is a virtual IP. */
function destination(writer: ProgramWriter, family: Family): void {
  writer.move("r6", "r1").load(4, "r7", "r6", CTX_PROTOCOL);
  writer.jumpIf("r7", "==", PROTOCOL.tcp, "known").jumpIf("r7", "!=", PROTOCOL.udp, "allow").label("known");
  writer.endpoint(family, PAIR).store(2, "r10", PAIR + PROTOCOL_AT, "r7");
  writer.zeros(BACKEND, ENDPOINT_BYTES).store(2, "r10", BACKEND + PROTOCOL_AT, "r7");
  writer.lookUp("addresses", PAIR).jumpIf("r0", "==", 0, "allow");
}

/**
 * Rejects a virtual IP port that has no service. UDP connect is allowed: it sends nothing, and getaddrinfo(3) uses it
 * to find source addresses when sorting results (RFC 6724 section 6).
 */
function noService(writer: ProgramWriter, call: "connect" | "sendmsg"): void {
  writer.label("no service");
  if (call === "connect") {
    writer.load(1, "r1", "r10", PAIR + PROTOCOL_AT).jumpIf("r1", "==", PROTOCOL.udp, "allow");
  }
  writer.jump("refuse");
}

/** Keeps an unconnected UDP socket on its backend until that backend is removed. */
function keepFlow(writer: ProgramWriter): void {
  ownedBy(writer, COOKIE);
  writer.lookUp("flows", OWNED).jumpIf("r0", "==", 0, "no flow");
  writer.copy("r10", BACKEND, "r0", REMEMBERED_VALUE.endpoint, ENDPOINT_BYTES);
  writer.lookUp("members", PAIR).jumpIf("r0", "==", 0, "no flow");
  replyKey(writer);
  writer.lookUp("replies", REPLY).jumpIf("r0", "!=", 0, "rewrite");
  // The reply entry was evicted.
  rememberReply(writer);
  writer.jump("rewrite");
  writer.label("no flow");
}

/** Reuses the client's previous backend if the affinity has not expired and the backend is active. */
function keepAffinity(writer: ProgramWriter): void {
  writer.load(4, "r1", "r7", SERVICE_VALUE.affinity).jumpIf("r1", "==", 0, "choose");
  ownedBy(writer, NETNS);
  writer.lookUp("affinities", OWNED).jumpIf("r0", "==", 0, "choose");
  writer.move("r8", "r0").call("ktime_get_ns").load(8, "r1", "r8", REMEMBERED_VALUE.time).compute("sub", "r0", "r1");
  writer.load(4, "r1", "r7", SERVICE_VALUE.affinity).compute("mul", "r1", NS_PER_SECOND);
  writer.jumpIf("r0", ">", "r1", "choose");
  writer.copy("r10", BACKEND, "r8", REMEMBERED_VALUE.endpoint, ENDPOINT_BYTES);
  writer.lookUp("members", PAIR).jumpIf("r0", "==", 0, "choose");
  writer.move("r8", "r0").compute("add", "r8", MEMBER_VALUE.total);
  writer.load(4, "r1", "r0", MEMBER_VALUE.weight).jumpIf("r1", "!=", 0, "chosen");
}

/** Selects a slot at random or by hashing the client. */
function choose(writer: ProgramWriter): void {
  writer.label("choose").load(4, "r1", "r7", SERVICE_VALUE.choices).jumpIf("r1", "==", 0, "undo");
  writer.zeros(SLOT + SLOT_KEY.index, 8);
  writer.load(4, "r1", "r7", SERVICE_VALUE.scheduler).jumpIf("r1", ">=", SCHEDULER_SH, "by client");
  writer.call("get_prandom_u32").compute32("mov", "r8", "r0").jump("slot");
  writer.label("by client").load(8, "r8", "r10", NETNS).mix().compute("rsh", "r8", 32);
  writer.load(4, "r1", "r7", SERVICE_VALUE.scheduler).jumpIf("r1", "!=", SCHEDULER_MH, "slot");
  writer.lookUp("tables", SLOT).jumpIf("r0", "==", 0, "changed");
  // Scale by multiplication, because the verifier cannot bound the result of a modulo.
  writer.compute("mul", "r8", MH_ENTRIES).compute("rsh", "r8", 32).compute("lsh", "r8", 1).compute("add", "r0", "r8");
  writer
    .load(2, "r1", "r0", 0)
    .store(4, "r10", SLOT + SLOT_KEY.index, "r1")
    .jump("only slot");
  writer.label("slot").load(4, "r1", "r7", SERVICE_VALUE.choices).compute("mul", "r8", "r1");
  writer
    .move("r1", "r8")
    .compute("rsh", "r1", 32)
    .store(4, "r10", SLOT + SLOT_KEY.index, "r1");
  writer.lookUp("slots", SLOT).jumpIf("r0", "==", 0, "changed");
  writer.compute32("mov", "r8", "r8").load(4, "r1", "r0", SLOT_VALUE.threshold).jumpIf("r8", "<=", "r1", "found");
  writer.load(4, "r1", "r0", SLOT_VALUE.alias).store(4, "r10", SLOT + SLOT_KEY.index, "r1");
  writer.label("only slot").lookUp("slots", SLOT).jumpIf("r0", "==", 0, "changed");
  writer.label("found").copy("r10", BACKEND, "r0", SLOT_VALUE.ip, 16);
  writer.load(2, "r1", "r0", SLOT_VALUE.port).store(2, "r10", BACKEND + PORT_AT, "r1");
  writer.move("r8", "r0").compute("add", "r8", SLOT_VALUE.total);
  writer.label("chosen");
}

/** Builds CLIENT_KEY from the service and the cookie at the given stack offset. */
function ownedBy(writer: ProgramWriter, cookie: number): void {
  writer.copy("r10", OWNED, "r10", PAIR, ENDPOINT_BYTES).zeros(OWNED + ENDPOINT_BYTES, 4);
  writer.load(8, "r1", "r10", cookie).store(8, "r10", OWNED + OWNED_KEY.cookie, "r1");
}

/** Records the backend for the client's next connection. */
function rememberAffinity(writer: ProgramWriter): void {
  writer.load(4, "r1", "r7", SERVICE_VALUE.affinity).jumpIf("r1", "==", 0, "no affinity");
  ownedBy(writer, NETNS);
  remembered(writer, BACKEND);
  writer.call("ktime_get_ns").store(8, "r10", REMEMBERED + REMEMBERED_VALUE.time, "r0");
  writer.update("affinities", OWNED, REMEMBERED).label("no affinity");
}

/** Copies an endpoint into SAVED_ENDPOINT with a zero timestamp. */
function remembered(writer: ProgramWriter, endpoint: number): void {
  writer.copy("r10", REMEMBERED, "r10", endpoint, ENDPOINT_BYTES).zeros(REMEMBERED + ENDPOINT_BYTES, 12);
}

/** Records the backend for an unconnected UDP socket's next datagram. */
function rememberFlow(writer: ProgramWriter): void {
  ownedBy(writer, COOKIE);
  remembered(writer, BACKEND);
  writer.update("flows", OWNED, REMEMBERED);
}

/** Records the service under the REPLY key, for reply translation. */
function rememberReply(writer: ProgramWriter): void {
  remembered(writer, PAIR);
  writer.update("replies", REPLY, REMEMBERED);
}

function replyKey(writer: ProgramWriter): void {
  writer.copy("r10", REPLY, "r10", BACKEND, ENDPOINT_BYTES).zeros(REPLY + ENDPOINT_BYTES, 4);
  writer.load(8, "r1", "r10", COOKIE).store(8, "r10", REPLY + OWNED_KEY.cookie, "r1");
}

/** recvmsg: rewrites a reply's source from the backend to the virtual IP. */
function replyProgram(writer: ProgramWriter, family: Family): Uint8Array {
  writer
    .move("r6", "r1")
    .endpoint(family, REPLY)
    .store(2, "r10", REPLY + PROTOCOL_AT, PROTOCOL.udp);
  writer.zeros(REPLY + ENDPOINT_BYTES, 4).socketCookie(REPLY + OWNED_KEY.cookie);
  writer.lookUp("replies", REPLY).jumpIf("r0", "==", 0, "allow");
  writer.rewrite(family, "r0", REMEMBERED_VALUE.endpoint);
  return writer.label("allow").finishWith(ALLOW).finish();
}

/** getpeername: reports the virtual IP, unless the socket has since connected to another peer. */
function peerProgram(writer: ProgramWriter, family: Family): Uint8Array {
  writer.move("r6", "r1").endpoint(family, PAIR).socketCookie(COOKIE);
  findConnection(writer, RECORD);
  for (let offset = 0; offset < 16; offset += 4) {
    writer.load(4, "r1", "r10", PAIR + offset).load(4, "r2", "r0", ENDPOINT_BYTES + offset);
    writer.jumpIf("r1", "!=", "r2", "allow");
  }
  writer.load(2, "r1", "r10", PAIR + PORT_AT).load(2, "r2", "r0", ENDPOINT_BYTES + PORT_AT);
  writer.jumpIf("r1", "!=", "r2", "allow").rewrite(family, "r0", CONNECTION_VALUE.pair);
  return writer.label("allow").finishWith(ALLOW).finish();
}

/** release: deletes the connection record of a closed socket. */
function releaseProgram(writer: ProgramWriter): Uint8Array {
  writer.move("r6", "r1").socketCookie(COOKIE);
  forgetConnection(writer, RECORD);
  return writer.label("allow").finishWith(ALLOW).finish();
}
