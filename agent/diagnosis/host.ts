import { readdirSync, readFileSync, statfsSync } from "node:fs";
import { dirname } from "node:path";
import type { FolderSeen, HostSeen, Observations } from "../../diagnosis/observations.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { mounts } from "../../kernel/mounts.ts";
import { equalIp, tryParseIp } from "../../lib/address.ts";

/** What a lease or the status needs at least, bytes. */
const ROOM = 64 << 10;

/** What keeps the folders from being written to, each file system once. */
export function folderTroubles(folders: readonly string[]): FolderSeen[] {
  const all = mounts();
  const found = new Map<string, FolderSeen>();
  for (const path of folders) {
    // The last mount that holds the folder is on top.
    const mount = all.findLast((each) => isBelow(path, each.path));
    const problem = mount?.isReadOnly === true ? "read-only" : lackIn(path);
    if (problem !== undefined && !found.has(mount?.path ?? "/"))
      found.set(mount?.path ?? "/", { path, problem, mount: mount?.path ?? "/" });
  }
  return [...found.values()];
}

function isBelow(path: string, folder: string): boolean {
  return folder === "/" || path === folder || path.startsWith(`${folder}/`);
}

/** Folders that aren't there yet are made in the one above. */
function lackIn(path: string): FolderSeen["problem"] | undefined {
  try {
    const { bavail, bsize, files, ffree } = statfsSync(path);
    if (bavail * bsize < ROOM) return "full";
    // File systems without a fixed number of inodes have none to count.
    return files > 0 && ffree === 0 ? "no inodes" : undefined;
  } catch {
    return path === "/" ? undefined : lackIn(dirname(path));
  }
}

/** Open descriptors of a process, and how many it may have; undefined when that can't be seen. One that has none left
 *  can't even look at itself. */
export function descriptors(pid: number): HostSeen["descriptors"] {
  try {
    const limits = readFileSync(`/proc/${pid}/limits`, "utf8");
    const [, soft, hard] = /^Max open files\s+(\d+)\s+(\d+)/m.exec(limits) ?? [];
    return { pid, open: readdirSync(`/proc/${pid}/fd`).length, limit: Number(soft), most: Number(hard) };
  } catch {
    return undefined;
  }
}

/** The link with this address; undefined when no link has it. */
export function uplink(kernel: Kernel, address: string): Observations["uplink"] {
  const ip = tryParseIp(address);
  const dev = ip && kernel.addresses().find((each) => equalIp(each.address.ip, ip))?.dev;
  const link = dev === undefined ? undefined : kernel.link(dev);
  return link && { name: link.name, isUp: link.up, isRunning: link.running };
}
