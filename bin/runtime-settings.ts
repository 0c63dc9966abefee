/** How the runtime manages the memory of an agent. It reads these from the environment alone, when it starts. Reasons
 *  are in docs/decisions/012-memory-of-the-agent.md. */
export const RUNTIME_SETTINGS: Readonly<Record<string, string>> = {
  // No limit, but what the collector plans with: on a large host it would let the heap triple between collections.
  BUN_JSC_forceRAMSize: String(64 << 20),
  BUN_JSC_largeHeapGrowthFactor: "1.12",
  // Below that growth, or every collection would be a full one.
  BUN_JSC_minEdenToOldGenerationRatio: "0.04",
  // Milliseconds between collections, and between the allocator's searches for free pages, while nothing happens.
  BUN_GC_TIMER_INTERVAL: "10000",
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL: "2000",
};

/** Starts the executable again in this process, unless it has all the settings. Those of the operator stay. */
export function restartWithRuntimeSettings(): void {
  if (!Bun.isStandaloneExecutable || Object.keys(RUNTIME_SETTINGS).every((name) => name in process.env)) return;
  try {
    process.execve?.(process.execPath, [process.argv0, ...process.argv.slice(2)], {
      ...RUNTIME_SETTINGS,
      ...process.env,
    });
  } catch {
    // As under an emulator. The agent then works the same, in more memory.
  }
}
