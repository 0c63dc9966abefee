import { type LeaseStore, openStore } from "../ipam/store.ts";
import { fromCString } from "../lib/formats/bytes.ts";
import type { Files } from "../lib/storage/files.ts";

const BOOT_ID = "/proc/sys/kernel/random/boot_id";
/** Each call holds the network lock for under a millisecond, so this timeout easily allows for 1,000 queued callers. */
const LOCK_WAIT_MS = 20_000;

export function openLeaseStore(files: Files, dataDir: string, network: string): LeaseStore {
  const bootId = fromCString(files.read(BOOT_ID, 100) ?? new Uint8Array(0)).trim();
  return openStore(files, { dataDir, network, bootId, lockWaitMs: LOCK_WAIT_MS });
}
