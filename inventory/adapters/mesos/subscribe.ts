import type { HttpResponse } from "../../../lib/clients/http.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { parseLargeJson } from "../../../lib/formats/large-json.ts";
import { type JsonObject, readMember } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import { type Caller, callMesos, readHttpError } from "./http.ts";
import { redirectTarget } from "./leader.ts";
import { RecordDecoder } from "./recordio.ts";

export interface SubscribeLimits {
  /** Maximum record size. The first record contains the whole cluster state. */
  readonly recordBytes: number;
  /** Timeout for the response headers. */
  readonly answerMs: number;
  /** Timeout for the first record, measured from the arrival of the headers. */
  readonly snapshotMs: number;
  /** Number of missed heartbeats after which the stream is considered dead. */
  readonly heartbeats: number;
}

export const DEFAULT_LIMITS: SubscribeLimits = {
  recordBytes: 256 * 1024 * 1024,
  answerMs: 10_000,
  snapshotMs: 120_000,
  heartbeats: 3,
};

/** The default heartbeat interval, and the bounds applied to the interval in SUBSCRIBED. */
const HEARTBEAT_SECONDS = { usual: 15, min: 1, max: 300 };
const MAX_REDIRECT_CHAIN = 3;

export interface Subscription {
  readonly caller: Caller;
  /** Base URL of a master; redirects are followed from there. */
  readonly base: string;
  /** Makes a redirect an error. */
  readonly isDirect?: boolean;
  /** Ends the subscription. */
  readonly signal: AbortSignal;
  readonly limits: SubscribeLimits;
  /** Called with the leader's base URL once it accepts the subscription. */
  readonly onOpen?: (base: string) => void;
  /** Called and awaited for each event in order, including heartbeats. */
  readonly onEvent: (event: JsonObject) => void | Promise<void>;
  /** Called after each group of events that arrived together. */
  readonly onPause: () => void;
}

const RECONNECT_REMEDY =
  "check that the Mesos master is running; tasks keep their last known state until the agent reconnects";

/**
 * Delivers a master's operator events until the stream ends. Always ends by throwing a NetError, with the code
 * `unavailable` if a retry may succeed.
 */
export async function subscribe(subscription: Subscription): Promise<never> {
  const { url, answer } = await open(subscription);
  subscription.onOpen?.(new URL(url).origin);
  const { clock } = subscription.caller;
  const silence = new AbortController();
  let idleTimeoutMs = subscription.limits.snapshotMs;
  const onSilence = (): void => silence.abort(new Error(`no events for ${idleTimeoutMs} ms`));
  let cancel = clock.schedule(idleTimeoutMs, onSilence);
  const decoder = new RecordDecoder(subscription.limits.recordBytes);
  const handleChunk = async (chunk: Uint8Array): Promise<void> => {
    for (const record of decoder.push(chunk)) {
      const event = await parseEvent(record, url);
      idleTimeoutMs = computeIdleTimeoutMs(event, subscription.limits) ?? idleTimeoutMs;
      cancel();
      await subscription.onEvent(event);
      cancel = clock.schedule(idleTimeoutMs, onSilence);
    }
    subscription.onPause();
  };
  try {
    await readChunks(answer, AbortSignal.any([subscription.signal, silence.signal]), handleChunk);
  } catch (error) {
    if (error instanceof NetError) throw error;
    const reason = messageOf(silence.signal.aborted ? silence.signal.reason : error);
    throw new NetError("unavailable", {
      tried: `read the events of ${url}`,
      reason,
      remedy: RECONNECT_REMEDY,
      cause: error,
    });
  } finally {
    cancel();
  }
  const reason = decoder.atBoundary ? "the master ended the stream" : "the stream ended inside a record";
  throw new NetError("unavailable", { tried: `read the events of ${url}`, reason, remedy: RECONNECT_REMEDY });
}

async function open({
  caller,
  base,
  isDirect,
  signal,
  limits,
}: Subscription): Promise<{ url: string; answer: HttpResponse }> {
  let url = `${base}/api/v1`;
  for (let hop = 0; hop <= MAX_REDIRECT_CHAIN; hop++) {
    const answer = await callMesos(caller, { url, type: "SUBSCRIBE", timeoutMs: limits.answerMs, signal });
    if (answer.status === 200) return { url, answer };
    const target = redirectTarget(url, answer.status, answer.header("location"));
    if (target === undefined) throw await readHttpError(answer, url);
    for await (const _ of answer.body) break;
    if (isDirect) {
      const reason = "the elected master has not taken over yet";
      throw new NetError("unavailable", { tried: `call ${url}`, reason, remedy: RECONNECT_REMEDY });
    }
    url = target;
  }
  throw new NetError("unavailable", {
    tried: `find the leading Mesos master from ${base}`,
    reason: `more than ${MAX_REDIRECT_CHAIN} redirects, the last to ${url}`,
    remedy: "set mesos_master to the masters' own URLs instead of a proxy",
  });
}

/**
 * Reads chunks until the body ends or `signal` aborts, even during a blocked read. Avoids Promise.race, because a
 * long-lived abort promise would retain every chunk.
 */
async function readChunks(
  answer: HttpResponse,
  signal: AbortSignal,
  onChunk: (chunk: Uint8Array) => Promise<void>,
): Promise<void> {
  const chunks = answer.body[Symbol.asyncIterator]();
  let abortRead: (reason: unknown) => void = () => {};
  signal.addEventListener("abort", () => abortRead(signal.reason), { once: true });
  try {
    for (;;) {
      signal.throwIfAborted();
      const next = await new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
        abortRead = reject;
        chunks.next().then(resolve, reject);
      });
      if (next.done) return;
      await onChunk(next.value);
    }
  } finally {
    // Not awaited, because it may never settle on a dead connection.
    chunks.return?.()?.catch(() => {});
  }
}

/** Parses one event. The first event contains the whole cluster state, which can take 100 MB. */
async function parseEvent(record: Uint8Array, url: string): Promise<JsonObject> {
  if (record.length === 0) return {};
  try {
    return asRecord(await parseLargeJson(record));
  } catch (error) {
    const remedy = "set mesos_master to the URL of a Mesos master";
    throw new NetError("invalid", { tried: `read an event of ${url}`, reason: messageOf(error), remedy, cause: error });
  }
}

function computeIdleTimeoutMs(event: JsonObject, { heartbeats }: SubscribeLimits): number | undefined {
  if (event["type"] !== "SUBSCRIBED") return undefined;
  const announced = readMember(event, "subscribed", "heartbeat_interval_seconds");
  const seconds = typeof announced === "number" ? announced : HEARTBEAT_SECONDS.usual;
  return heartbeats * 1000 * Math.min(HEARTBEAT_SECONDS.max, Math.max(HEARTBEAT_SECONDS.min, seconds));
}
