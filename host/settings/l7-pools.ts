import type { Setting } from "./kinds.ts";

/** Settings that select the pools that a node serves. */
export const L7_POOL_SETTINGS = {} as const satisfies Readonly<Record<string, Setting>>;
