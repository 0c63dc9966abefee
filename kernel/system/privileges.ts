import { messageOf, NetError, tryOr } from "../../lib/error.ts";
import { cString } from "../../lib/formats/bytes.ts";
import { asBytes } from "../sockets/message-header.ts";
import { systemCall } from "./ffi.ts";
import { linuxFiles } from "./file.ts";

/** Constants from linux/prctl.h and linux/capability.h. */
const PR = { SET_PDEATHSIG: 1, SET_DUMPABLE: 4, SET_NAME: 15, SET_NO_NEW_PRIVS: 38 } as const;
const CAPABILITY_VERSION_3 = 0x20080522;
const SIGKILL = 9;

export interface User {
  readonly uid: number;
  readonly gid: number;
}

/**
 * Sets no_new_privs and clears the inheritable capabilities for the programs that this thread starts. Both belong to
 * each thread, and Bun starts threads before any script runs, so a process cannot do this for itself.
 */
export function restrictChildren(): void {
  systemCall("set no_new_privs", "prctl", PR.SET_NO_NEW_PRIVS, 1);
  const header = asBytes(Uint32Array.of(CAPABILITY_VERSION_3, 0));
  // The low words of the effective, permitted and inheritable sets, followed by their high words.
  const sets = new Uint32Array(6);
  systemCall("read the capabilities", "capget", header, asBytes(sets));
  for (const inheritable of [2, 5]) sets[inheritable] = 0;
  systemCall("clear the inheritable capabilities", "capset", header, asBytes(sets));
}

/**
 * Switches all threads to `user` permanently. Afterward, only root can trace the process, and it ends with its parent,
 * which must have called {@link restrictChildren}. Throws a NetError `permission`.
 */
export function dropPrivileges({ uid, gid }: User): void {
  try {
    // Unlike the system calls, the glibc functions behind these methods change every thread.
    process.setgroups?.([]);
    process.setgid?.(gid);
    process.setuid?.(uid);
    if (linuxFiles.list("/proc/self/task").some(hasCapabilities)) throw new Error("a thread has kept its capabilities");
  } catch (cause) {
    const remedy = "give the agent CAP_SETUID, CAP_SETGID and CAP_KILL, and set no secure bits";
    throw new NetError("permission", { tried: `switch to user ${uid}`, reason: messageOf(cause), remedy, cause });
  }
  // A change of user resets both attributes.
  systemCall("forbid tracing", "prctl", PR.SET_DUMPABLE, 0);
  systemCall("follow the parent process", "prctl", PR.SET_PDEATHSIG, SIGKILL);
}

/** Returns true if binding the port needs a capability. Before Linux 4.11, the limit is fixed. */
export function isPrivilegedPort(port: number): boolean {
  const limit = linuxFiles.read("/proc/sys/net/ipv4/ip_unprivileged_port_start");
  return port > 0 && port < (limit === undefined ? 1024 : Number(new TextDecoder().decode(limit)));
}

/** Sets the name that `ps` and `ss` show. */
export function setProcessName(name: string): void {
  systemCall("set the process name", "prctl", PR.SET_NAME, cString(name));
}

function hasCapabilities(thread: string): boolean {
  // The thread may have ended.
  const status = tryOr(() => linuxFiles.read(`/proc/self/task/${thread}/status`), undefined);
  return /^Cap(?:Inh|Prm):\s+0*[1-9a-f]/m.test(new TextDecoder().decode(status));
}
