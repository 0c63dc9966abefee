import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import { NetError } from "../../lib/error.ts";
import { engineOf, parseEngineUrl } from "../allocation/open-store.ts";
import { allocationKind } from "../definition/kinds/allocation.ts";
import { importAllocations, openStoreAt } from "./checked-store.ts";
import type { StoreContext } from "./context.ts";
import { allocationsFromDefinition } from "./records.ts";

const PROBE_TIMEOUT_MS = 10_000;

/**
 * Checks that this master can use an engine, and copies the allocations into it. Rejects if the store belongs
 * to another cluster. During the check, the cluster continues to use the store at `current`.
 */
export async function prepareEngine(context: StoreContext, url: string, current: string): Promise<void> {
  const { definition, clock } = context;
  const tried = `use ${redactPasswords(url)}`;
  const inUse = (reason: string) =>
    new NetError("conflict", { tried, reason, remedy: "choose another path; the store was not moved" });
  const abort = new AbortController();
  const cancel = clock.schedule(PROBE_TIMEOUT_MS, () => abort.abort());
  let hasLeader = false;
  const term = await openStoreAt(context, url)
    .lead(abort.signal, () => {
      hasLeader = true;
      abort.abort();
    })
    .catch((error: unknown) => {
      if (hasLeader) return undefined;
      if (!abort.signal.aborted) throw error;
      const remedy = `check that the masters can reach ${engineOf(url)}; nothing was changed`;
      throw new NetError("timeout", { tried, reason: `${engineOf(url)} did not respond`, remedy });
    })
    .finally(cancel);
  if (term === undefined) {
    if (isSameStore(url, current)) return;
    throw inUse("another cluster's master is using this path");
  }
  try {
    const { records } = term.stored;
    if (records.length > 0 && records.every(({ id }) => definition.record(allocationKind, id) === undefined))
      throw inUse("the path contains another cluster's allocations");
    const allocations = allocationsFromDefinition(definition);
    if (allocations !== undefined && !isSameStore(url, current)) await importAllocations(context, term, allocations);
  } finally {
    await term.resign();
  }
}

/** Recognizes the current store after servers were added to or removed from its URL. */
function isSameStore(url: string, current: string): boolean {
  if (engineOf(current) !== engineOf(url)) return false;
  const [next, previous] = [parseEngineUrl(url), parseEngineUrl(current)];
  return next.path === previous.path && next.servers.some((server) => previous.servers.includes(server));
}
