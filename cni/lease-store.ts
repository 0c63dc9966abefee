import { type LeaseStore, openStore } from "../ipam/store.ts";
import { fromCString } from "../lib/formats/bytes.ts";
import type { Host } from "./protocol.ts";

const BOOT_ID = "/proc/sys/kernel/random/boot_id";
/** Each call holds the network lock for under a millisecond, so this timeout easily allows for 1,000 queued callers. */
const LOCK_WAIT_MS = 20_000;

const loadRecovery = () => require("./lost-leases.ts") as typeof import("./lost-leases.ts");

/** Opens a store that restores the leases of running containers when it detects a foreign change. */
export function openLeaseStore(host: Pick<Host, "kernel" | "files">, dataDir: string, network: string): LeaseStore {
  const bootId = fromCString(host.files.read(BOOT_ID, 100) ?? new Uint8Array(0)).trim();
  return openStore(host.files, {
    dataDir,
    network,
    bootId,
    lockWaitMs: LOCK_WAIT_MS,
    findLost: (held) => loadRecovery().findLostLeases(host, { dataDir, network }, held),
  });
}
