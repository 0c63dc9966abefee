import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import type { BoundProcess } from "../../diagnosis/observations.ts";
import { socketRows } from "../../host/socket-table.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";

/**
 * Finds another process in this network namespace that has bound the UDP or TCP port on this address or the wildcard
 * address (proc_net(5)). Scans all processes, so call it sparingly.
 */
export function findPortHolder(address: string, port: number): BoundProcess | undefined {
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
    // The process has exited, or access was denied.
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

function describe(pid: number): BoundProcess {
  const [program = "a program"] = linesOf(`/proc/${pid}/comm`);
  const unit = unitIn(linesOf(`/proc/${pid}/cgroup`).join("\n"));
  return { pid, program, ...(unit !== undefined && { unit }) };
}

/**
 * Extracts the systemd service from a process's cgroups (cgroups(7)). Groups nested in a service or container are
 * ignored: their names are untrusted and would appear in a suggested command.
 */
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
