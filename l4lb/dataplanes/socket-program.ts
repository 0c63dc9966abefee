import type { CgroupHook } from "../../kernel/bpf/program.ts";
import type { Family } from "../../lib/address.ts";
import {
  CONNECTION_VALUE,
  COOKIE_KEY,
  ENDPOINT_BYTES,
  ENDPOINT_VALUE,
  MEMBER_VALUE,
  MH_ENTRIES,
  PORT_AT,
  PROTOCOL,
  PROTOCOL_AT,
  SCHEDULER_MH,
  SCHEDULER_SH,
  SERVICE_VALUE,
  SLOT_KEY,
  SLOT_VALUE,
} from "./socket-layout.ts";
import { deleteConnection, findConnection, recordConnection } from "./socket-program-record.ts";
import { type MapDescriptors, ProgramWriter } from "./socket-program-writer.ts";

export interface ProgramOptions {
  readonly maps: MapDescriptors;
  /**
   * If true, the program requires Linux 5.18 or later. If false, the program runs on older kernels, with two
   * differences. Rejected calls fail with EPERM instead of ECONNREFUSED. All connections are stored in the overflow map
   * `crowded`, which avoids the compare-and-swap instruction that Linux 5.12 added.
   */
  readonly isRecent: boolean;
}

/** struct bpf_sock_addr (linux/bpf.h). */
const CTX_PROTOCOL = 36;

/** Stack offsets from the frame pointer. socket-layout.ts defines the key and value layouts. */
const PAIR = -48;
const BACKEND = PAIR + ENDPOINT_BYTES;
const NETNS = PAIR + CONNECTION_VALUE.netns;
/** The key for `flows` and `affinities`: the service and a socket or namespace cookie. */
const CLIENT_KEY = -80;
const SAVED_ENDPOINT = -112;
/** The key for `replies`: the backend and the socket cookie. */
const REPLY = -144;
const SLOT = -160;
const COOKIE = -168;
const RECORD = { cookie: COOKIE, connection: PAIR, scratch: COOKIE - 16 } as const;

const ALLOW = 1;
const REFUSE = 0;
const ECONNREFUSED = 111;
/** Maximum selection attempts if the service is updated concurrently. */
const MAX_ATTEMPTS = 4;
const NS_PER_SECOND = 1_000_000_000;

/** Assembles the program for a hook. */
export function assembleSocketProgram(hook: CgroupHook, options: ProgramOptions): Uint8Array {
  const writer = new ProgramWriter(options.maps, options.isRecent);
  if (hook === "release") return assembleReleaseProgram(writer);
  const family = hook.endsWith("4") ? 4 : 6;
  if (hook === "connect4" || hook === "connect6") return assembleSelectionProgram(writer, family, "connect");
  if (hook === "sendmsg4" || hook === "sendmsg6") return assembleSelectionProgram(writer, family, "sendmsg");
  return hook === "recvmsg4" || hook === "recvmsg6"
    ? assembleReplyProgram(writer, family)
    : assemblePeerProgram(writer, family);
}

/**
 * Assembles the program for connect and sendmsg, which rewrites a virtual IP destination to a backend.
 *
 * The program uses these registers:
 * - r7 points to the service.
 * - r8 holds the random number, and later the address of the backend's counter.
 * - r9 counts the remaining attempts.
 *
 * The program records the connection and then reads the service version again. If the version has changed, the program
 * selects a backend again. A scan of the connections after an update therefore finds every client that used the old
 * version. All other state is written after this loop, because the verifier checks each iteration separately.
 */
function assembleSelectionProgram(writer: ProgramWriter, family: Family, call: "connect" | "sendmsg"): Uint8Array {
  loadDestination(writer, family);
  writer.socketCookie(COOKIE);
  writer.move("r1", "r6").call("get_netns_cookie").store(8, "r10", NETNS, "r0");
  writer.move("r9", MAX_ATTEMPTS);
  writer.label("again").lookUp("services", PAIR).jumpIf("r0", "==", 0, "no service");
  writer
    .move("r7", "r0")
    .load(8, "r1", "r7", SERVICE_VALUE.version)
    .store(8, "r10", SLOT + SLOT_KEY.version, "r1");
  if (call === "sendmsg") keepFlow(writer);
  keepAffinity(writer);
  selectBackend(writer);
  if (call === "connect") recordConnection(writer, RECORD);
  writer.lookUp("services", PAIR).jumpIf("r0", "==", 0, "undo");
  writer.load(8, "r1", "r0", SERVICE_VALUE.version).load(8, "r2", "r10", SLOT + SLOT_KEY.version);
  writer.jumpIf("r1", "==", "r2", "count");
  writer.label("changed").compute("sub", "r9", 1).jumpIf("r9", "!=", 0, "again");
  writer.label("undo");
  if (call === "connect") deleteConnection(writer, RECORD);
  writer.label("refuse");
  if (writer.isRecent) writer.move("r1", -ECONNREFUSED).call("set_retval");
  writer.finishWith(REFUSE);
  writer.label("count").move("r1", 1).atomicAdd("r8", 0, "r1");
  rememberAffinity(writer);
  if (call === "sendmsg") rememberFlow(writer);
  else writer.load(1, "r1", "r10", PAIR + PROTOCOL_AT).jumpIf("r1", "!=", PROTOCOL.udp, "rewrite");
  buildReplyKey(writer);
  rememberReply(writer);
  writer.label("rewrite").rewrite(family, "r10", BACKEND);
  writer.label("allow").finishWith(ALLOW);
  rejectMissingService(writer, call);
  return writer.finish();
}

/** Stores the destination in PAIR. Jumps to "allow" unless it is a virtual IP. */
function loadDestination(writer: ProgramWriter, family: Family): void {
  writer.move("r6", "r1").load(4, "r7", "r6", CTX_PROTOCOL);
  writer.jumpIf("r7", "==", PROTOCOL.tcp, "known").jumpIf("r7", "!=", PROTOCOL.udp, "allow").label("known");
  writer.endpoint(family, PAIR).store(2, "r10", PAIR + PROTOCOL_AT, "r7");
  writer.zeros(BACKEND, ENDPOINT_BYTES).store(2, "r10", BACKEND + PROTOCOL_AT, "r7");
  writer.lookUp("addresses", PAIR).jumpIf("r0", "!=", 0, "virtual");
  // Only exclusive addresses are listed. On any other address, a service affects only its own port.
  writer.lookUp("services", PAIR).jumpIf("r0", "==", 0, "allow").label("virtual");
}

/**
 * Rejects a virtual IP port that has no service. UDP connect is allowed: it sends nothing, and getaddrinfo(3) uses it
 * to find source addresses when sorting results (RFC 6724 section 6).
 */
function rejectMissingService(writer: ProgramWriter, call: "connect" | "sendmsg"): void {
  writer.label("no service");
  if (call === "connect") {
    writer.load(1, "r1", "r10", PAIR + PROTOCOL_AT).jumpIf("r1", "==", PROTOCOL.udp, "allow");
  }
  writer.jump("refuse");
}

/** Keeps an unconnected UDP socket on its backend until that backend is removed. */
function keepFlow(writer: ProgramWriter): void {
  buildClientKey(writer, COOKIE);
  writer.lookUp("flows", CLIENT_KEY).jumpIf("r0", "==", 0, "no flow");
  writer.copy("r10", BACKEND, "r0", ENDPOINT_VALUE.endpoint, ENDPOINT_BYTES);
  writer.lookUp("members", PAIR).jumpIf("r0", "==", 0, "no flow");
  buildReplyKey(writer);
  writer.lookUp("replies", REPLY).jumpIf("r0", "!=", 0, "rewrite");
  // The reply entry was evicted.
  rememberReply(writer);
  writer.jump("rewrite");
  writer.label("no flow");
}

/** Reuses the client's previous backend if the affinity has not expired and the backend is active. */
function keepAffinity(writer: ProgramWriter): void {
  writer.load(4, "r1", "r7", SERVICE_VALUE.affinity).jumpIf("r1", "==", 0, "choose");
  buildClientKey(writer, NETNS);
  writer.lookUp("affinities", CLIENT_KEY).jumpIf("r0", "==", 0, "choose");
  writer.move("r8", "r0").call("ktime_get_ns").load(8, "r1", "r8", ENDPOINT_VALUE.time).compute("sub", "r0", "r1");
  writer.load(4, "r1", "r7", SERVICE_VALUE.affinity).compute("mul", "r1", NS_PER_SECOND);
  writer.jumpIf("r0", ">", "r1", "choose");
  writer.copy("r10", BACKEND, "r8", ENDPOINT_VALUE.endpoint, ENDPOINT_BYTES);
  writer.lookUp("members", PAIR).jumpIf("r0", "==", 0, "choose");
  writer.move("r8", "r0").compute("add", "r8", MEMBER_VALUE.total);
  writer.load(4, "r1", "r0", MEMBER_VALUE.weight).jumpIf("r1", "!=", 0, "chosen");
}

/** Selects a slot at random or by hashing the client. */
function selectBackend(writer: ProgramWriter): void {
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
function buildClientKey(writer: ProgramWriter, cookie: number): void {
  writer.copy("r10", CLIENT_KEY, "r10", PAIR, ENDPOINT_BYTES).zeros(CLIENT_KEY + ENDPOINT_BYTES, 4);
  writer.load(8, "r1", "r10", cookie).store(8, "r10", CLIENT_KEY + COOKIE_KEY.cookie, "r1");
}

/** Records the backend for the client's next connection. */
function rememberAffinity(writer: ProgramWriter): void {
  writer.load(4, "r1", "r7", SERVICE_VALUE.affinity).jumpIf("r1", "==", 0, "no affinity");
  buildClientKey(writer, NETNS);
  buildEndpointValue(writer, BACKEND);
  writer.call("ktime_get_ns").store(8, "r10", SAVED_ENDPOINT + ENDPOINT_VALUE.time, "r0");
  writer.update("affinities", CLIENT_KEY, SAVED_ENDPOINT).label("no affinity");
}

/** Copies an endpoint into SAVED_ENDPOINT with a zero timestamp. */
function buildEndpointValue(writer: ProgramWriter, endpoint: number): void {
  writer.copy("r10", SAVED_ENDPOINT, "r10", endpoint, ENDPOINT_BYTES).zeros(SAVED_ENDPOINT + ENDPOINT_BYTES, 12);
}

/** Records the backend for an unconnected UDP socket's next datagram. */
function rememberFlow(writer: ProgramWriter): void {
  buildClientKey(writer, COOKIE);
  buildEndpointValue(writer, BACKEND);
  writer.update("flows", CLIENT_KEY, SAVED_ENDPOINT);
}

/** Records the service under the REPLY key, for reply translation. */
function rememberReply(writer: ProgramWriter): void {
  buildEndpointValue(writer, PAIR);
  writer.update("replies", REPLY, SAVED_ENDPOINT);
}

function buildReplyKey(writer: ProgramWriter): void {
  writer.copy("r10", REPLY, "r10", BACKEND, ENDPOINT_BYTES).zeros(REPLY + ENDPOINT_BYTES, 4);
  writer.load(8, "r1", "r10", COOKIE).store(8, "r10", REPLY + COOKIE_KEY.cookie, "r1");
}

/** Assembles the program for recvmsg, which rewrites a reply's source from the backend to the virtual IP. */
function assembleReplyProgram(writer: ProgramWriter, family: Family): Uint8Array {
  writer
    .move("r6", "r1")
    .endpoint(family, REPLY)
    .store(2, "r10", REPLY + PROTOCOL_AT, PROTOCOL.udp);
  writer.zeros(REPLY + ENDPOINT_BYTES, 4).socketCookie(REPLY + COOKIE_KEY.cookie);
  writer.lookUp("replies", REPLY).jumpIf("r0", "==", 0, "allow");
  writer.rewrite(family, "r0", ENDPOINT_VALUE.endpoint);
  return writer.label("allow").finishWith(ALLOW).finish();
}

/**
 * Assembles the program for getpeername, which reports the virtual IP, unless the socket has since connected to another
 * peer.
 */
function assemblePeerProgram(writer: ProgramWriter, family: Family): Uint8Array {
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

/** Assembles the program for socket release, which deletes the connection record of a closed socket. */
function assembleReleaseProgram(writer: ProgramWriter): Uint8Array {
  writer.move("r6", "r1").socketCookie(COOKIE);
  deleteConnection(writer, RECORD);
  return writer.label("allow").finishWith(ALLOW).finish();
}
