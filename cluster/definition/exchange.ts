import { gunzipSync, gzipSync } from "node:zlib";
import * as v from "valibot";
import type { Cancel } from "../../lib/clock.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { messageOf } from "../../lib/error.ts";
import { defineMethod, type Rpc } from "../rpc/rpc.ts";
import type { ClusterDefinition } from "./definition.ts";
import { policyKind } from "./kinds/policy.ts";
import { type DefinitionRecord, MAX_RECORD_BYTES, recordSchema } from "./record.ts";
import { BUCKET_COUNT, type RecordSet } from "./record-set.ts";

// An exchange synchronizes two nodes' copies of the cluster definition. An exchange usually takes one call, which
// pushes the newest records and compares digests. If the digests differ, the caller lists the differing buckets,
// fetches the records that it lacks and pushes the records that the peer lacks.
//
// Half of a policy change could be a default deny without the policies that allow the traffic. A page that needs one
// policy therefore carries all of the sender's policies, and the receiver merges them in one step.

/** Small pages keep each step short, because gossip and DNS share the event loop. */
const PAGE_RECORDS = 500;
const PAGE_BYTES = 2 * MAX_RECORD_BYTES;
const PAGE_HASHES = 10_000;
const MAX_POLICIES_BYTES = 64 * 1024 * 1024;

const hashSchema = v.pipe(v.string(), v.maxLength(16));
const PAGE = {
  records: v.pipe(v.array(recordSchema), v.maxLength(PAGE_RECORDS)),
  /** The policy records as JSON, compressed with gzip and encoded in base64. */
  policies: v.optional(v.string()),
};
type Page = v.InferOutput<v.ObjectSchema<typeof PAGE, undefined>>;
const progressSchema = v.pipe(v.number(), v.integer(), v.minValue(1));

const PUSH = defineMethod({
  name: "records.push",
  request: v.object({ ...PAGE, digest: hashSchema, flush: v.boolean() }),
  response: v.object({
    /** Absent if the digests match. */
    buckets: v.optional(v.pipe(v.array(hashSchema), v.length(BUCKET_COUNT))),
    hasSynced: v.boolean(),
    saveProblem: v.optional(v.string()),
  }),
});

const LIST = defineMethod({
  name: "records.list",
  request: v.object({ buckets: v.pipe(v.array(v.number()), v.maxLength(BUCKET_COUNT)) }),
  /**
   * Returns pairs of record ID and hash. `consumed` is the number of requested buckets that this response covers,
   * counted from the start of the list.
   */
  response: v.object({ hashes: v.array(v.tuple([hashSchema, hashSchema])), consumed: progressSchema }),
});

const FETCH = defineMethod({
  name: "records.fetch",
  request: v.object({ ids: v.pipe(v.array(hashSchema), v.maxLength(PAGE_RECORDS)) }),
  response: v.object({ ...PAGE, consumed: progressSchema }),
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

/** One side of an exchange. */
export interface RecordCopy extends Pick<ClusterDefinition, "merge"> {
  readonly storage: Pick<ClusterDefinition["storage"], "records" | "hasSynced" | "flush">;
  readonly converter?: ClusterDefinition["converter"];
}

/** Serves the exchanges of other nodes until canceled. `onMatch` reports a caller whose copy equals this node's. */
export function serveExchanges(definition: RecordCopy, rpc: Rpc, onMatch?: (caller: string) => void): Cancel {
  const { storage } = definition;
  const cancels = [
    rpc.handle(PUSH, async ({ digest, flush, ...page }, caller) => {
      definition.merge(unpackPage(page), caller);
      const buckets = digest === storage.records.digest ? undefined : storage.records.bucketDigests();
      if (buckets === undefined) onMatch?.(caller);
      const { hasSynced } = storage;
      const saveProblem = flush ? await storage.flush().then(() => undefined, messageOf) : undefined;
      return { buckets, hasSynced, saveProblem };
    }),
    rpc.handle(LIST, ({ buckets }) => {
      const local = storage.records;
      const page = buckets.slice(0, Math.ceil((PAGE_HASHES * BUCKET_COUNT) / (local.size + 1)));
      return { hashes: local.hashesIn(page), consumed: page.length };
    }),
    rpc.handle(FETCH, ({ ids }) => readPage(storage.records, ids)),
  ];
  return () => {
    for (const cancel of cancels) cancel();
  };
}

/** On success, each side holds every record that the other side held at the start, or a record that supersedes it. */
export async function exchange(
  definition: RecordCopy,
  rpc: Rpc,
  { peer, recent, flush }: ExchangeRequest,
): Promise<ExchangeResult> {
  const converted = definition.converter?.exchange(peer, flush);
  if (converted !== undefined) return converted;
  const local = definition.storage.records;
  const push = ({ records, policies }: Page) =>
    rpc.call(peer, PUSH, { records, policies, digest: local.digest, flush });
  const first = await push(readPage(local, recent));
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
  const isDifferent = (id: string): boolean => local.findById(id)?.hash !== remote.get(id);
  for (let rest = [...remote.keys()].filter(isDifferent); rest.length > 0;) {
    const page = await rpc.call(peer, FETCH, { ids: rest.slice(0, PAGE_RECORDS) });
    definition.merge(unpackPage(page), peer);
    rest = listUnsent(local, rest, page);
  }
  let rest = local.hashesIn(differing).flatMap(([id]) => (isDifferent(id) ? id : []));
  let saveProblem: string | undefined;
  // A flush is needed even with nothing to push, because a third node may have just delivered the records.
  for (let mustFlush = flush; mustFlush || rest.length > 0; mustFlush = false) {
    const page = readPage(local, rest);
    ({ saveProblem } = await push(page));
    rest = listUnsent(local, rest, page);
  }
  return { hasSynced: first.hasSynced, saveProblem };
}

function readPage(local: RecordSet, ids: readonly string[]): Page & { consumed: number } {
  const records: DefinitionRecord[] = [];
  let policies: string | undefined;
  let bytes = 0;
  let consumed = 0;
  for (const id of ids.slice(0, PAGE_RECORDS)) {
    const entry = local.findById(id);
    if (entry?.record.kind === policyKind.name) policies ??= compress(local.recordsOf(policyKind)).toBase64();
    else if (entry !== undefined) {
      bytes += entry.bytes;
      if (bytes > PAGE_BYTES && records.length > 0) break;
      records.push(entry.record);
    }
    consumed += 1;
  }
  return { records, policies, consumed };
}

function listUnsent(local: RecordSet, ids: readonly string[], page: Page & { consumed: number }): string[] {
  const rest = ids.slice(page.consumed);
  return page.policies === undefined ? rest : rest.filter((id) => local.findById(id)?.record.kind !== policyKind.name);
}

const compress = memoWeak((records: readonly DefinitionRecord[]) => gzipSync(JSON.stringify(records)));

function unpackPage({ records, policies }: Page): readonly DefinitionRecord[] {
  if (policies === undefined) return records;
  const json = gunzipSync(Buffer.from(policies, "base64"), { maxOutputLength: MAX_POLICIES_BYTES });
  return [...records, ...v.parse(v.array(recordSchema), JSON.parse(json.toString()))];
}
