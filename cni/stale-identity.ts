import type { Kernel } from "../kernel/kernel.ts";
import { formatIp, type Ip, ipBytes } from "../lib/address.ts";
import { NetError, tryOr } from "../lib/error.ts";
import { readProcessStat } from "../lib/host/process-stat.ts";
import { IDENTITY_MAPS, type IdentityGuard } from "../lib/net/network-guard.ts";
import type { Files } from "../lib/storage/files.ts";
import type { Call, Host } from "./protocol.ts";
import type { Result } from "./result.ts";

export interface Allocator {
  /** Leases the next free addresses, unless the call requests others. */
  readonly allocate: () => Result;
  readonly release: () => void;
}

/**
 * Policy rules know containers by their addresses, and only the agent updates them. While it does not, a container at
 * the address of an ended one would get that container's access. Returns `leased`, or replaces it with other addresses.
 */
export function avoidStaleIdentity(
  call: Call,
  host: Host,
  guard: IdentityGuard,
  leased: Result,
  { allocate, release }: Allocator,
): Result {
  if (tryOr(() => isRunning(host.files, guard.pidFile), false)) return leased;
  const identified = listIdentified(host.kernel(), guard.table);
  const refused = new Set<string>();
  for (let result = leased; ; result = allocate()) {
    const stale = result.ips.find(({ address }) => identified.has(keyOf(address.ip)))?.address.ip;
    if (stale === undefined) return result;
    if (refused.has(keyOf(stale))) {
      throw new NetError("unavailable", {
        tried: `attach a container to network ${call.network}`,
        reason: `the network policies still treat ${formatIp(stale)} as its previous container, and the agent is not updating them`,
        remedy: "start the agent, or request another address",
      });
    }
    refused.add(keyOf(stale));
    release();
  }
}

function isRunning(files: Files, pidFile: string): boolean {
  const [pid, start] = new TextDecoder().decode(files.read(pidFile)).trim().split(" ");
  const stat = readProcessStat(files, Number(pid));
  return stat !== undefined && stat.start === start && stat.state.toUpperCase() !== "T";
}

function listIdentified({ nftables }: Kernel, table: string): Set<string> {
  const elements = IDENTITY_MAPS.flatMap((map) => nftables.rawElements("inet", table, map) ?? []);
  return new Set(elements.map(({ key }) => key));
}

function keyOf(ip: Ip): string {
  return ipBytes(ip).toHex();
}
