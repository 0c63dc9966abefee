import { KINDS, type TableName } from "../../facts/fact.ts";
import { PART_KINDS } from "../../history/previous-release/facts.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { HttpError, internalErrorResponse, toErrorResponse } from "./http-error.ts";
import { type Caller, matchesPath, type Route, type RouteResponse, readPathParameter, splitTarget } from "./route.ts";
import type { ApiState } from "./state.ts";

/** Limits on open streams per client and on watched paths per stream. */
const MAX_STREAMS = 64;
const MAX_WATCHED = 4;
/** The maximum length of a watched path, including its query string. */
const MAX_WATCHED_PATH_LENGTH = 2000;
const POLL_INTERVAL_MS = 100;
/**
 * A watched path is refreshed after `MIN_GAP_MS` if the facts have changed. Otherwise it is refreshed after
 * `MAX_GAP_MS`, because some responses change while all facts stay the same.
 */
const MIN_GAP_MS = 400;
const MAX_GAP_MS = 2000;
/** Ratio of idle time to work after each refresh. Limits all streams together to 10% of one CPU. */
const IDLE_TO_WORK_RATIO = 9;
/** Keepalive interval. Both proxies and this server close idle connections. */
const KEEPALIVE_MS = 20_000;
/** A client that reads nothing for this long is disconnected. */
const READ_TIMEOUT_MS = 120_000;

/** The placeholder path for streams without a `watch` parameter. Such streams report which kinds of facts changed. */
const CHANGES = "";

/** A watched path. Its response is computed once and shared by all subscribed streams with the same access. */
interface WatchedPath {
  readonly key: string;
  readonly path: string;
  readonly hasWriteAccess: boolean;
  /** The serialized status and body, without a timestamp. Undefined until the first refresh. */
  content: string | undefined;
  /** The encoded event for `content`. */
  event: Uint8Array;
  /** Starts at 0 and increases whenever `content` changes. */
  version: number;
  /** The view generation at the last refresh. `requestedAt` is the monotonic time of that refresh. */
  generation: number;
  requestedAt: number;
  streams: number;
}

/** An open stream. Events are not queued, so a slow client receives only the latest event for each watched path. */
interface Stream {
  readonly client: string;
  readonly watchedPaths: readonly WatchedPath[];
  /** The last version sent for each watched path. */
  readonly sent: number[];
  /** Monotonic time of the client's last read. */
  readAt: number;
  wake: (() => void) | undefined;
  end: () => void;
}

export interface EventsOptions {
  readonly state: Pick<ApiState, "facts" | "now">;
  readonly clock: Clock;
  /** Called when the last stream has ended. */
  readonly onIdle: () => void;
}

/** Serves the server-sent event streams of `GET /v1/events`. */
export class Events {
  readonly #state: EventsOptions["state"];
  readonly #clock: Clock;
  readonly #onIdle: () => void;
  readonly #watchedPaths = new Map<string, WatchedPath>();
  readonly #streams = new Set<Stream>();
  readonly #changes: ChangedKinds;
  readonly #unwatch: Cancel | undefined;
  #routes: readonly Route[] = [];
  #timer: Cancel | undefined;
  #isPolling = false;

  constructor({ state, clock, onIdle }: EventsOptions) {
    this.#onIdle = onIdle;
    this.#state = state;
    this.#clock = clock;
    this.#changes = new ChangedKinds(state);
    // Someone who watches expects current results.
    this.#unwatch = clock.rest?.watch(() => this.#streams.size > 0 && clock.monotonic());
  }

  /** The number of open streams. */
  get open(): number {
    return this.#streams.size;
  }

  /**
   * Opens a stream for up to four `watch` paths. Throws a NetError if a path is not watchable or too many streams are
   * open.
   */
  answer(query: URLSearchParams, routes: readonly Route[], caller: Caller): RouteResponse {
    const paths = readWatched(query, routes);
    if ([...this.#streams].filter(({ client }) => client === caller.name).length >= MAX_STREAMS) {
      const reason = `the limit of ${MAX_STREAMS} open streams has been reached`;
      throw new HttpError(
        429,
        "busy",
        { tried: "open a stream", reason, remedy: "close a web UI tab or another stream" },
        { "Retry-After": "5" },
      );
    }
    this.#routes = routes;
    return {
      status: 200,
      body: this.#open(paths, caller),
      contentType: "text/event-stream; charset=utf-8",
      // Prevent nginx and similar proxies from buffering events.
      headers: { "X-Accel-Buffering": "no" },
    };
  }

  /** Ends all streams. */
  stop(): void {
    for (const stream of this.#streams) stream.end();
    this.#timer?.();
    this.#unwatch?.();
  }

  #open(paths: readonly string[], caller: Caller): ReadableStream<Uint8Array> {
    const hasWriteAccess = caller.hasWriteAccess();
    const watchedPaths = paths.map((path) => this.#subscribe(path, hasWriteAccess));
    const stream: Stream = {
      client: caller.name,
      watchedPaths,
      sent: watchedPaths.map(() => 0),
      readAt: this.#clock.monotonic(),
      wake: undefined,
      end: () => {},
    };
    this.#streams.add(stream);
    this.#clock.rest?.stir();
    this.#schedulePoll(0);
    return new ReadableStream(
      {
        start: (controller) => {
          stream.end = () => {
            if (!this.#removeStream(stream)) return;
            controller.close();
            stream.wake?.();
          };
        },
        pull: async (controller) => {
          const chunk = await this.#nextEvents(stream);
          if (this.#streams.has(stream)) controller.enqueue(chunk);
        },
        cancel: () => {
          this.#removeStream(stream);
        },
      },
      { highWaterMark: 0 },
    );
  }

  #subscribe(path: string, hasWriteAccess: boolean): WatchedPath {
    const key = `${hasWriteAccess} ${path}`;
    const known = this.#watchedPaths.get(key);
    const event = new Uint8Array();
    const watchedPath = known ?? {
      key,
      path,
      hasWriteAccess,
      content: undefined,
      event,
      version: 0,
      generation: -1,
      requestedAt: 0,
      streams: 0,
    };
    watchedPath.streams += 1;
    this.#watchedPaths.set(key, watchedPath);
    return watchedPath;
  }

  /** Returns false if the stream was already removed. */
  #removeStream(stream: Stream): boolean {
    if (!this.#streams.delete(stream)) return false;
    for (const watchedPath of stream.watchedPaths) {
      watchedPath.streams -= 1;
      if (watchedPath.streams === 0) this.#watchedPaths.delete(watchedPath.key);
    }
    if (this.#streams.size === 0) this.#releaseState();
    return true;
  }

  /** Releases cached state after the last stream closes. */
  #releaseState(): void {
    this.#changes.forget();
    this.#onIdle();
  }

  /** Waits for unsent events and returns them. Returns a keepalive comment if no event arrives in time. */
  async #nextEvents(stream: Stream): Promise<Uint8Array> {
    stream.readAt = this.#clock.monotonic();
    const unsent = takeUnsent(stream);
    if (unsent.length > 0) return Buffer.concat(unsent);
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#clock.schedule(KEEPALIVE_MS, resolve);
    stream.wake = resolve;
    await promise;
    stream.wake = undefined;
    cancel();
    stream.readAt = this.#clock.monotonic();
    const chunk = takeUnsent(stream);
    return chunk.length > 0 ? Buffer.concat(chunk) : KEEPALIVE;
  }

  #schedulePoll(delayMs: number): void {
    this.#timer?.();
    this.#timer = this.#clock.schedule(delayMs, () => void this.#poll());
  }

  /** Refreshes the most overdue path, if any, and schedules the next poll while streams remain open. */
  async #poll(): Promise<void> {
    if (this.#isPolling) return;
    this.#isPolling = true;
    const start = this.#clock.monotonic();
    for (const stream of this.#streams) if (isStalled(stream, start)) stream.end();
    const watchedPath = this.#findOverdue(start);
    if (watchedPath !== undefined) await this.#refresh(watchedPath, start);
    this.#isPolling = false;
    if (this.#streams.size === 0) return;
    const hasNew = this.#watchedPaths.values().some(({ content }) => content === undefined);
    const idleMs = (this.#clock.monotonic() - start) * IDLE_TO_WORK_RATIO;
    this.#schedulePoll(hasNew ? 0 : Math.max(watchedPath === undefined ? POLL_INTERVAL_MS : 1, idleMs));
  }

  #findOverdue(now: number): WatchedPath | undefined {
    const { generation } = this.#state.facts();
    let oldest: WatchedPath | undefined;
    for (const watchedPath of this.#watchedPaths.values()) {
      if (watchedPath.content === undefined) return watchedPath;
      const gap = watchedPath.generation === generation ? MAX_GAP_MS : MIN_GAP_MS;
      if (
        now - watchedPath.requestedAt >= gap &&
        watchedPath.requestedAt < (oldest?.requestedAt ?? Number.POSITIVE_INFINITY)
      )
        oldest = watchedPath;
    }
    return oldest;
  }

  async #refresh(watchedPath: WatchedPath, now: number): Promise<void> {
    watchedPath.requestedAt = now;
    watchedPath.generation = this.#state.facts().generation;
    const content = watchedPath.path === CHANGES ? this.#changes.content() : await callRoute(watchedPath, this.#routes);
    if (content === watchedPath.content) return;
    watchedPath.content = content;
    watchedPath.version += 1;
    const head = `{"watch":${JSON.stringify(watchedPath.path)},"at":${this.#state.now()}`;
    watchedPath.event = Buffer.from(`id: ${watchedPath.generation}\ndata: ${head},${content}}\n\n`);
    for (const stream of this.#streams) if (stream.watchedPaths.includes(watchedPath)) stream.wake?.();
  }
}

const KEEPALIVE: Uint8Array = Buffer.from(": still here\n\n");

function isStalled({ wake, readAt }: Stream, now: number): boolean {
  return wake === undefined && now - readAt > READ_TIMEOUT_MS;
}

/** Returns the stream's unsent events and marks them as sent. */
function takeUnsent({ watchedPaths, sent }: Stream): Uint8Array[] {
  return watchedPaths.flatMap(({ version, event }, index) => {
    if (version === sent[index]) return [];
    sent[index] = version;
    return [event];
  });
}

/** Calls the route and returns its status and body as JSON members, without the enclosing braces. */
async function callRoute(watched: WatchedPath, routes: readonly Route[]): Promise<string> {
  const { path, query } = splitTarget(watched.path);
  const caller = { name: "event streams", hasWriteAccess: () => watched.hasWriteAccess };
  const route = routes.find((each) => each.method === "GET" && matchesPath(each, path));
  try {
    if (route === undefined) throw new Error("the watched path has no route");
    const { status, body } = await route.answer({
      name: readPathParameter(path, route),
      query,
      body: undefined,
      caller,
    });
    const text = body instanceof Blob ? await body.text() : typeof body === "string" ? body : JSON.stringify(body);
    return `"status":${status},"body":${text}`;
  } catch (error) {
    const { status, body } = toErrorResponse(error) ?? internalErrorResponse(`GET ${path}`);
    return `"status":${status},"body":${JSON.stringify(body)}`;
  }
}

function readWatched(query: URLSearchParams, routes: readonly Route[]): readonly string[] {
  const tried = "watch an API path";
  const unknown = [...query.keys()].find((name) => name !== "watch");
  if (unknown !== undefined) {
    const reason = "the parameter is unknown";
    const about = `read the query parameter ${JSON.stringify(unknown.slice(0, 60))}`;
    throw new NetError("invalid", { tried: about, reason, remedy: "use only the watch parameter" });
  }
  const paths = [...new Set(query.getAll("watch"))];
  if (paths.length > MAX_WATCHED)
    throw new NetError("invalid", { tried, reason: `a stream can watch at most ${MAX_WATCHED} paths` });
  for (const path of paths) {
    const route = routes.find((each) => each.method === "GET" && matchesPath(each, splitTarget(path).path));
    if (path.length <= MAX_WATCHED_PATH_LENGTH && route?.isWatchable === true) continue;
    const remedy = `use one of ${routes.flatMap((each) => (each.isWatchable ? each.path : [])).join(", ")}`;
    throw new NetError("invalid", { tried, reason: `${JSON.stringify(path.slice(0, 100))} cannot be watched`, remedy });
  }
  return paths.length === 0 ? [CHANGES] : paths;
}

/**
 * Tracks the generation at which each fact kind was last seen to change, so that a client can catch up after missing
 * events.
 */
class ChangedKinds {
  readonly #state: EventsOptions["state"];
  readonly #tables = new Map<TableName, unknown>();
  readonly #generationByKind: Record<string, number> = {};

  constructor(state: EventsOptions["state"]) {
    this.#state = state;
  }

  forget(): void {
    this.#tables.clear();
  }

  content(): string {
    const snapshot = this.#state.facts();
    for (const { kind, table } of KINDS) {
      // Tables are immutable, so comparing references detects changes.
      if (this.#tables.get(table) === snapshot[table]) continue;
      this.#tables.set(table, snapshot[table]);
      for (const name of [kind, ...(kind === "workload" ? PART_KINDS : [])])
        this.#generationByKind[name] = snapshot.generation;
    }
    return `"status":200,"body":${JSON.stringify({ generation: snapshot.generation, changed: this.#generationByKind })}`;
  }
}
