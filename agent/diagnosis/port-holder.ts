import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import type { HolderSeen } from "../../diagnosis/observations.ts";
import { socketRows } from "../../host/socket-table.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";

/** The program that has a port of this address, UDP or TCP, or of "any address", in this process' network namespace
 *  (proc_net(5)); undefined for a port that is free, or this process' own. Looks through all processes, so it isn't for
 *  every second. */
export function holderOf(address: string, port: number): HolderSeen | undefined {
  const inodes = new Set(["udp", "udp6", "tcp", "tcp6"].flatMap((table) => inodesIn(table, address, port)));
  if (inodes.size === 0) return undefined;
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    if (pid !== String(process.pid) && hasSocket(pid, inodes)) return describe(Number(pid));
  }
  return undefined;
}

function inodesIn(table: string, address: string, port: number): string[] {
  return socketRows(linesOf(`/proc/self/net/${table}`)).flatMap(({ ip, port: own, state, inode }) => {
    const isListening = table.startsWith("udp") || state === "0A";
    if (!isListening || own !== port || inode === "0") return [];
    const isMeant = ip.value === 0n || formatIp(ip) === formatIp(tryParseIp(address) ?? ip);
    return isMeant ? [inode] : [];
  });
}

function hasSocket(pid: string, inodes: ReadonlySet<string>): boolean {
  try {
    return readdirSync(`/proc/${pid}/fd`).some((fd) => {
      const [, inode = ""] = /^socket:\[(\d+)\]$/.exec(linkAt(`/proc/${pid}/fd/${fd}`)) ?? [];
      return inodes.has(inode);
    });
  } catch {
    // It has ended, or we may not look.
    return false;
  }
}

function linkAt(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return "";
  }
}

function describe(pid: number): HolderSeen {
  const [program = "a program"] = linesOf(`/proc/${pid}/comm`);
  const unit = unitIn(linesOf(`/proc/${pid}/cgroup`).join("\n"));
  return { pid, program, ...(unit !== undefined && { unit }) };
}

/** The service of systemd that a process belongs to, by its control groups (cgroups(7)). Those below a service or a
 *  container are named by whoever runs there, and would end in a command that people paste. */
export function unitIn(groups: string): string | undefined {
  return /:\/(?:[^/\n]+\.slice\/)*(\w[\w@.:-]*\.service)(?:\/|$)/m.exec(groups)?.[1];
}

function linesOf(path: string): string[] {
  try {
    return readFileSync(path, "utf8").split("\n").slice(0, 65_536);
  } catch {
    return [];
  }
}
