import { hasErrno } from "../../../lib/error.ts";
import { type ConntrackReader, readEntry, startRequest, TCP_FLAG } from "../../conntrack/entry.ts";
import { type Enter, openOnDemand, type Tuple } from "../../conntrack/linux.ts";
import { u32 } from "../../nft/expression.ts";
import { CTA, IPCTNL_MSG_CT_NEW, type TcpFlagChange, writeTcpInfo } from "./messages.ts";

/** If they stayed set, the entry would expire after 300 s instead of five days, and an RST could be invalid. */
export const STALE_FLAGS = TCP_FLAG.unacknowledged | TCP_FLAG.maxAckSet;

export interface ConntrackUpdate {
  readonly timeoutSeconds?: number | undefined;
  readonly tcpFlags?: TcpFlagChange | undefined;
}

/** Single entries of the default conntrack zone. Features change them with the functions in this file. */
export interface ConntrackEntries extends ConntrackReader {
  /**
   * Returns false if there is no entry, and never creates one. The kernel ignores an ID in this request and updates
   * the entry that has the tuple now, so read the entry immediately before.
   */
  update(tuple: Tuple, update: ConntrackUpdate): boolean;
}

/** Accesses the namespace that `enter` switches to. */
export function openConntrackEntries(enter: Enter): ConntrackEntries {
  const { socket, close } = openOnDemand(enter);
  return {
    get: (tuple) => readEntry(socket(), tuple),
    update(tuple, update) {
      const message = encodeUpdate(tuple, update);
      const [error] = socket().transact([{ message, tried: () => "update a tracked connection" }]);
      if (error !== undefined && !hasErrno(error, "ENOENT")) throw error;
      return error === undefined;
    },
    close,
  };
}

/** Lets a TCP connection's packets bypass conntrack, which then ignores its window. Returns false if it has ended. */
export function relaxConnection(entries: ConntrackEntries, tuple: Tuple): boolean {
  return entries.update(tuple, { tcpFlags: { set: TCP_FLAG.liberal, clear: STALE_FLAGS } });
}

/** Clears the state that a relaxed connection's bypassed packets have made stale, and optionally sets its timeout. */
export function restoreConnection(entries: ConntrackEntries, tuple: Tuple, timeoutSeconds?: number): void {
  entries.update(tuple, { tcpFlags: { set: 0, clear: STALE_FLAGS }, timeoutSeconds });
}

/** Lets the entry expire after this time without packets. Returns false if it has ended. */
export function expireAfter(entries: ConntrackEntries, tuple: Tuple, timeoutSeconds: number): boolean {
  return entries.update(tuple, { timeoutSeconds });
}

/** The kernel rejects an update that has NAT attributes, even if they are unchanged. */
function encodeUpdate(tuple: Tuple, { timeoutSeconds, tcpFlags }: ConntrackUpdate): Uint8Array {
  const writer = startRequest(IPCTNL_MSG_CT_NEW, tuple);
  if (timeoutSeconds !== undefined) u32(CTA.timeout, timeoutSeconds)(writer);
  if (tcpFlags !== undefined) writeTcpInfo(writer, tcpFlags);
  return writer.finish();
}
