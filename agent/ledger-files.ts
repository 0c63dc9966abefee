import * as v from "valibot";
import type { LedgerEntries, LedgerStore } from "../kernel/packet-path/drift/chain-ledger.ts";
import type { Files } from "../lib/storage/files.ts";
import { StateFile } from "../lib/storage/state-file.ts";

const SCHEMA = v.object({
  tableHandle: v.string(),
  chains: v.record(v.string(), v.object({ handle: v.optional(v.string()), rules: v.optional(v.string()) })),
});

/** Stores each table's ledger in the run directory, which a reboot clears together with the tables. */
export function openLedgerFiles(files: Files, runDir: string): LedgerStore {
  const open = (key: string) => new StateFile<LedgerEntries>(files, `${runDir}/chains-${key}.json`, { schema: SCHEMA });
  return {
    read: (key) => open(key).tryRead(),
    write(key, entries) {
      try {
        if (entries === undefined) files.remove(open(key).path);
        else open(key).write(entries);
      } catch {
        // A full disk must not prevent a repair. An outdated file only makes the next process rewrite correct rules.
      }
    },
  };
}
