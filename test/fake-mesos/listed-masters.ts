import type { LeaderFinder } from "../../inventory/adapters/mesos/leader.ts";

/** Tries each master URL in turn. Non-leading masters redirect subscribers to the leader (307). */
export function listedMasters(bases: readonly string[]): LeaderFinder {
  let requestCount = 0;
  return { find: async () => bases[requestCount++ % bases.length] ?? "", watch: () => {}, stop: async () => {} };
}
