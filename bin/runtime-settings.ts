/**
 * Memory and compiler tuning for the agent. Bun reads these values only from the environment at startup. For the
 * rationale, see docs/internals/decisions.md#each-fact-exists-once-in-memory.
 */
export const RUNTIME_SETTINGS: Readonly<Record<string, string>> = {
  // This size is a hint for the garbage collector, not a limit. On a large host, the heap would otherwise triple
  // between collections.
  BUN_JSC_forceRAMSize: String(64 << 20),
  BUN_JSC_largeHeapGrowthFactor: "1.12",
  // This ratio must be below the heap growth set above (0.12), or every collection would be a full collection.
  BUN_JSC_minEdenToOldGenerationRatio: "0.04",
  // The next three settings affect only a cross-compiled executable, which has a JIT compiler.
  // With the default of 64,000, the top-tier compiler spends a quarter of a large load's CPU time on code that is about
  // to go idle. Code that stays hot, such as the DNS workers' loop, still reaches that tier within a second.
  BUN_JSC_thresholdForFTLOptimizeAfterWarmUp: "1000000",
  // With the default of 1,000, the optimizing compiler keeps working on code that runs a few times per second.
  BUN_JSC_thresholdForOptimizeAfterWarmUp: "30000",
  BUN_JSC_thresholdForOptimizeAfterLongWarmUp: "30000",
  // Idle intervals in milliseconds for garbage collection and for the allocator's scan for free pages.
  BUN_GC_TIMER_INTERVAL: "30000",
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL: "10000",
};

/** Re-executes the process if any runtime setting is missing. Values set by the operator take precedence. */
export function restartWithRuntimeSettings(): void {
  if (!Bun.isStandaloneExecutable || Object.keys(RUNTIME_SETTINGS).every((name) => name in process.env)) return;
  try {
    process.execve?.(process.execPath, [process.argv0, ...process.argv.slice(2)], {
      ...RUNTIME_SETTINGS,
      ...process.env,
    });
  } catch {
    // execve can fail, for example under an emulator. The agent still works but uses more memory.
  }
}
