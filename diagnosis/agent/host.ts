import { readdirSync, readFileSync, statfsSync } from "node:fs";
import { dirname } from "node:path";
import type { Kernel } from "../../kernel/kernel.ts";
import { lookUpRoutes, type RouteLookupResult } from "../../kernel/routing/route-lookup.ts";
import { listMounts } from "../../kernel/system/mounts.ts";
import { equalIp, tryParseIp } from "../../lib/address.ts";
import type { HostResources, Observations, UnwritableDirectory } from "../observations.ts";
import { EXTERNAL_IPV4 } from "./containers.ts";

/** Free bytes needed to write a lease or the status file. */
const MIN_FREE_BYTES = 64 << 10;

/** Returns the route that the host's IPv4 traffic to external addresses takes. */
export function findDefaultRoute(kernel: Kernel): RouteLookupResult | undefined {
  return kernel.enter(() => lookUpRoutes([{ to: EXTERNAL_IPV4 }]))[0];
}

/** Finds directories that are not writable. Reports each file system once. */
export function findUnwritableDirectories(directories: readonly string[]): UnwritableDirectory[] {
  const all = listMounts();
  const found = new Map<string, UnwritableDirectory>();
  for (const path of directories) {
    // Later mounts hide earlier ones.
    const mount = all.findLast((each) => isWithinDirectory(path, each.path));
    const problem = mount?.isReadOnly === true ? "read-only" : checkFreeSpace(path);
    if (problem !== undefined && !found.has(mount?.path ?? "/"))
      found.set(mount?.path ?? "/", { path, problem, mount: mount?.path ?? "/" });
  }
  return [...found.values()];
}

function isWithinDirectory(path: string, directory: string): boolean {
  return directory === "/" || path === directory || path.startsWith(`${directory}/`);
}

/** Checks free space and inodes. If the directory does not exist yet, checks its parent. */
function checkFreeSpace(path: string): UnwritableDirectory["problem"] | undefined {
  try {
    const { bavail, bsize, files, ffree } = statfsSync(path);
    if (bavail * bsize < MIN_FREE_BYTES) return "full";
    // File systems that allocate inodes dynamically report a total of 0.
    return files > 0 && ffree === 0 ? "no inodes" : undefined;
  } catch {
    return path === "/" ? undefined : checkFreeSpace(dirname(path));
  }
}

/**
 * Returns the file descriptor usage and limits of a process. Returns undefined if /proc is unreadable, which also
 * happens when the caller has run out of descriptors.
 */
export function readDescriptorUsage(pid: number): HostResources["descriptors"] {
  try {
    const limits = readFileSync(`/proc/${pid}/limits`, "utf8");
    const [, soft, hard] = /^Max open files\s+(\d+)\s+(\d+)/m.exec(limits) ?? [];
    return { pid, open: readdirSync(`/proc/${pid}/fd`).length, limit: Number(soft), hardLimit: Number(hard) };
  } catch {
    return undefined;
  }
}

/**
 * Returns the state of the link that has this address, or else of `lastLink`, which had it before. systemd-networkd and
 * NetworkManager remove the addresses of a link that loses its carrier.
 */
export function readUplinkState(kernel: Kernel, address: string, lastLink: string | undefined): Observations["uplink"] {
  const ip = tryParseIp(address);
  const dev = (ip && kernel.addresses().find((each) => equalIp(each.address.ip, ip))?.dev) ?? lastLink;
  const link = dev === undefined ? undefined : kernel.link(dev);
  return link && { name: link.name, isUp: link.up, isRunning: link.running };
}
