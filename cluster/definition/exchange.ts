import * as v from "valibot";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { defineMethod, type Rpc } from "../rpc/rpc.ts";
import type { ClusterDefinition } from "./definition.ts";
import { type DefinitionRecord, MAX_RECORD_BYTES, recordSchema } from "./record.ts";
import { BUCKET_COUNT, type RecordSet } from "./record-set.ts";

// An exchange synchronizes two nodes' copies of the cluster definition. An exchange usually takes one call, which
// pushes the newest records and compares digests. If the digests differ, the caller lists the differing buckets,
// fetches the records that it lacks and pushes the records that the peer lacks.

/** Small pages keep each step short, because gossip and DNS share the event loop. */
const PAGE_RECORDS = 500;
const PAGE_BYTES = 2 * MAX_RECORD_BYTES;
const PAGE_HASHES = 10_000;

const hashSchema = v.pipe(v.string(), v.maxLength(16));
const pageSchema = v.pipe(v.array(recordSchema), v.maxLength(PAGE_RECORDS));
const progressSchema = v.pipe(v.number(), v.integer(), v.minValue(1));

const PUSH = defineMethod({
  name: "definition.push",
  request: v.object({ records: pageSchema, digest: hashSchema, flush: v.boolean() }),
  response: v.object({
    /** Absent if the digests match. */
    buckets: v.optional(v.pipe(v.array(hashSchema), v.length(BUCKET_COUNT))),
    hasSynced: v.boolean(),
    saveProblem: v.optional(v.string()),
  }),
});

const LIST = defineMethod({
  name: "definition.list",
  request: v.object({ buckets: v.pipe(v.array(v.number()), v.maxLength(BUCKET_COUNT)) }),
  /**
   * Returns pairs of record ID and hash. `consumed` is the number of requested buckets that this response covers,
   * counted from the start of the list.
   */
  response: v.object({ hashes: v.array(v.tuple([hashSchema, hashSchema])), consumed: progressSchema }),
});

const FETCH = defineMethod({
  name: "definition.fetch",
  request: v.object({ ids: v.pipe(v.array(hashSchema), v.maxLength(PAGE_RECORDS)) }),
  response: v.object({ records: pageSchema, consumed: progressSchema }),
});

export interface ExchangeRequest {
  readonly peer: string;
  /** IDs of the records that the peer probably lacks. */
  readonly recent: readonly string[];
  /** Waits until the peer has written the records to disk. */
  readonly flush: boolean;
}

export interface ExchangeResult {
  /** True if the peer's copy had already been merged with the cluster. */
  readonly hasSynced: boolean;
  /** The reason that the peer could not flush its copy. */
  readonly saveProblem: string | undefined;
}

/** Serves the exchanges of other nodes until canceled. `onMatch` reports a caller whose copy equals this node's. */
export function serveExchanges(definition: ClusterDefinition, rpc: Rpc, onMatch?: (caller: string) => void): Cancel {
  const { storage } = definition;
  const local = storage.records;
  const cancels = [
    rpc.handle(PUSH, async ({ records, digest, flush }, caller) => {
      definition.merge(records, caller);
      const buckets = digest === local.digest ? undefined : local.bucketDigests();
      if (buckets === undefined) onMatch?.(caller);
      const { hasSynced } = storage;
      const saveProblem = flush ? await storage.flush().then(() => undefined, messageOf) : undefined;
      return { buckets, hasSynced, saveProblem };
    }),
    rpc.handle(LIST, ({ buckets }) => {
      const page = buckets.slice(0, Math.ceil((PAGE_HASHES * BUCKET_COUNT) / (local.size + 1)));
      return { hashes: local.hashesIn(page), consumed: page.length };
    }),
    rpc.handle(FETCH, ({ ids }) => readPage(local, ids)),
  ];
  return () => {
    for (const cancel of cancels) cancel();
  };
}

/** On success, each side holds every record that the other side held at the start, or a record that supersedes it. */
export async function exchange(
  definition: ClusterDefinition,
  rpc: Rpc,
  { peer, recent, flush }: ExchangeRequest,
): Promise<ExchangeResult> {
  const local = definition.storage.records;
  const push = (records: DefinitionRecord[]) => rpc.call(peer, PUSH, { records, digest: local.digest, flush });
  const first = await push(readPage(local, recent).records);
  if (first.buckets === undefined) return { hasSynced: first.hasSynced, saveProblem: first.saveProblem };
  const differing = local
    .bucketDigests()
    .flatMap((digest, bucket) => (digest === first.buckets?.[bucket] ? [] : bucket));
  const remote = new Map<string, string>();
  for (let rest = differing; rest.length > 0;) {
    const { hashes, consumed } = await rpc.call(peer, LIST, { buckets: rest });
    for (const [id, hash] of hashes) remote.set(id, hash);
    rest = rest.slice(consumed);
  }
  for (let rest = [...remote.keys()].filter((id) => local.findById(id)?.hash !== remote.get(id)); rest.length > 0;) {
    const { records, consumed } = await rpc.call(peer, FETCH, { ids: rest.slice(0, PAGE_RECORDS) });
    definition.merge(records, peer);
    rest = rest.slice(consumed);
  }
  let rest = local.hashesIn(differing).flatMap(([id, hash]) => (remote.get(id) === hash ? [] : id));
  let saveProblem: string | undefined;
  // A flush is needed even with nothing to push, because a third node may have just delivered the records.
  for (let mustFlush = flush; mustFlush || rest.length > 0; mustFlush = false) {
    const { records, consumed } = readPage(local, rest);
    ({ saveProblem } = await push(records));
    rest = rest.slice(consumed);
  }
  return { hasSynced: first.hasSynced, saveProblem };
}

function readPage(local: RecordSet, ids: readonly string[]): { records: DefinitionRecord[]; consumed: number } {
  const records: DefinitionRecord[] = [];
  let bytes = 0;
  let consumed = 0;
  for (const id of ids.slice(0, PAGE_RECORDS)) {
    const entry = local.findById(id);
    bytes += entry?.bytes ?? 0;
    if (bytes > PAGE_BYTES) break;
    if (entry !== undefined) records.push(entry.record);
    consumed += 1;
  }
  return { records, consumed };
}
