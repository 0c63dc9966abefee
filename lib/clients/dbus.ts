import { messageOf, NetError } from "../error.ts";
import {
  type DBusCall,
  type DBusReply,
  type DBusValue,
  decodeReply,
  encodeCall,
  messageLength,
} from "./dbus-message.ts";

export const SYSTEM_BUS = "/run/dbus/system_bus_socket";
/** The timeout is long because firewalld can stop responding for several seconds while it reloads its configuration. */
const REPLY_TIMEOUT_MS = 20_000;

/** An error reply from the called service. */
export class DBusError extends Error {
  /** Such as `org.freedesktop.DBus.Error.ServiceUnknown`. */
  readonly errorName: string;

  constructor(name: string, text: string) {
    super(text === "" ? name : text);
    this.errorName = name;
  }

  /** True if the called service is not running. */
  get isServiceMissing(): boolean {
    return /\.(?:ServiceUnknown|NameHasNoOwner)$/.test(this.errorName);
  }
}

/** A connection to a message bus. */
export interface DBus {
  /**
   * Calls a method and returns its results. Throws a DBusError for an error reply, or a NetError if no reply arrives.
   */
  call(call: DBusCall): Promise<readonly DBusValue[]>;
  close(): void;
}

interface PendingCall {
  readonly resolve: (reply: DBusReply) => void;
  readonly reject: (error: Error) => void;
}

/** Connects to the system bus as root. Returns undefined if the bus is unavailable. */
export async function openDBus(timeoutMs: number = REPLY_TIMEOUT_MS): Promise<DBus | undefined> {
  const waiting = new Map<number, PendingCall>();
  let received = new Uint8Array();
  let authenticated = false;
  let serial = 0;
  const fail = (reason: string): void => {
    for (const { reject } of waiting.values())
      reject(new NetError("unavailable", { tried: `call a D-Bus method on ${SYSTEM_BUS}`, reason }));
    waiting.clear();
  };
  const handleData = (data: Uint8Array): void => {
    received = new Uint8Array(Bun.concatArrayBuffers([received, data]));
    if (!authenticated) {
      // The authentication response is a single line of text.
      const end = received.indexOf(10);
      if (end < 0) return;
      const line = new TextDecoder().decode(received.subarray(0, end)).trim();
      if (!line.startsWith("OK ")) throw new Error(`D-Bus authentication failed: ${line.slice(0, 100)}`);
      authenticated = true;
      received = received.slice(end + 1);
    }
    for (let length = messageLength(received); length !== undefined && received.length >= length;) {
      const reply = decodeReply(received.subarray(0, length));
      received = received.slice(length);
      if (reply !== undefined) {
        waiting.get(reply.serial)?.resolve(reply);
        waiting.delete(reply.serial);
      }
      length = messageLength(received);
    }
  };
  const socket = await Bun.connect({
    unix: SYSTEM_BUS,
    socket: {
      data(self, data) {
        try {
          handleData(data);
        } catch (error) {
          fail(messageOf(error));
          self.end();
        }
      },
      close: () => fail("the connection was closed"),
      error: (_, error) => fail(messageOf(error)),
    },
  }).catch(() => undefined);
  if (socket === undefined) return undefined;
  const call: DBus["call"] = async (request) => {
    serial += 1;
    const callSerial = serial;
    const pendingReply = new Promise<DBusReply>((resolve, reject) => waiting.set(callSerial, { resolve, reject }));
    const timer = setTimeout(() => fail(`no reply to ${request.member} within ${timeoutMs} ms`), timeoutMs);
    try {
      socket.write(encodeCall(request, callSerial));
      const { error, values } = await pendingReply;
      if (error === undefined) return values;
      throw new DBusError(error, typeof values[0] === "string" ? values[0] : "");
    } finally {
      clearTimeout(timer);
    }
  };
  // Authenticate with the socket's peer credentials. "30" is the hex-encoded ASCII form of UID 0.
  socket.write("\0AUTH EXTERNAL 30\r\nBEGIN\r\n");
  const bus = "org.freedesktop.DBus";
  try {
    await call({ destination: bus, path: "/org/freedesktop/DBus", interface: bus, member: "Hello", arguments: [] });
  } catch (error) {
    socket.end();
    throw error;
  }
  return { call, close: () => void socket.end() };
}
