import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { tryOr } from "../../lib/error.ts";
import { parseSocketTable } from "./socket-table.ts";

/** The process that is bound to a port. */
export interface BoundProcess {
  readonly pid: number;
  readonly program: string;
  /** The systemd unit, such as `dnsmasq.service`. */
  readonly unit?: string;
}

/**
 * Finds another process in this network namespace that has bound the UDP or TCP port on this address or the wildcard
 * address (proc_net(5)). This function scans all processes, so call it sparingly.
 */
export function findPortHolder(address: string, port: number): BoundProcess | undefined {
  const inodes = new Set(["udp", "udp6", "tcp", "tcp6"].flatMap((table) => findSocketInodes(table, address, port)));
  if (inodes.size === 0) return undefined;
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    if (pid !== String(process.pid) && hasSocket(pid, inodes)) return describeProcess(Number(pid));
  }
  return undefined;
}

function findSocketInodes(table: string, address: string, port: number): string[] {
  return parseSocketTable(readLines(`/proc/self/net/${table}`)).flatMap(({ ip, port: boundPort, state, inode }) => {
    const isListening = table.startsWith("udp") || state === "0A";
    if (!isListening || boundPort !== port || inode === "0") return [];
    const matchesAddress = ip.value === 0n || formatIp(ip) === formatIp(tryParseIp(address) ?? ip);
    return matchesAddress ? [inode] : [];
  });
}

function hasSocket(pid: string, inodes: ReadonlySet<string>): boolean {
  try {
    return readdirSync(`/proc/${pid}/fd`).some((fd) => {
      const [, inode = ""] = /^socket:\[(\d+)\]$/.exec(tryOr(() => readlinkSync(`/proc/${pid}/fd/${fd}`), "")) ?? [];
      return inodes.has(inode);
    });
  } catch {
    // The process has exited, or access was denied.
    return false;
  }
}

function describeProcess(pid: number): BoundProcess {
  const [program = "a program"] = readLines(`/proc/${pid}/comm`);
  const unit = parseSystemdUnit(readLines(`/proc/${pid}/cgroup`).join("\n"));
  return { pid, program, ...(unit !== undefined && { unit }) };
}

/**
 * Extracts the systemd service from a process's cgroups (cgroups(7)). Ignores cgroups that are nested inside a service
 * or container, because their names are untrusted and would appear in a suggested command.
 */
export function parseSystemdUnit(cgroups: string): string | undefined {
  return /:\/(?:[^/\n]+\.slice\/)*(\w[\w@.:-]*\.service)(?:\/|$)/m.exec(cgroups)?.[1];
}

function readLines(path: string): string[] {
  return tryOr(() => readFileSync(path, "utf8").split("\n").slice(0, 65_536), []);
}
