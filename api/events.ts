import { KINDS, type TableName } from "../facts/fact.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { errorAnswer, HttpError, mistakeAnswer } from "./http-error.ts";
import { type Answer, isFor, nameIn, type Route, splitTarget } from "./route.ts";
import type { ApiState } from "./state.ts";

/** Streams that may be open at the same time, and answers that one of them may watch. */
const MAX_STREAMS = 64;
const MAX_WATCHED = 4;
/** Longest path with its query, characters. */
const MAX_WATCHED_PATH_LENGTH = 2000;
/** Time between two looks at whether anything has changed, milliseconds. */
const POLL_INTERVAL_MS = 100;
/** Least time between two answers to the same question, and the most: not all that answers tell of is a fact. */
const MIN_GAP_MS = 400;
const MAX_GAP_MS = 2000;
/** After each answer nothing is answered for so many times as long as it took: however many watch however much, they
 *  cost a tenth of a processor at most. */
const REST_PER_WORK = 9;
/** A stream says that it is there this often: proxies end silent ones, and so does this server. */
const SIGN_MS = 20_000;
/** Who takes nothing for so long has gone, or hangs. */
const LOST_MS = 120_000;

/** The watched path of a stream that names none. */
const CHANGES = "";

/** An answer that is watched: one for all who do, so that many pages cost as much as one. */
interface Subject {
  readonly path: string;
  /** The answer's JSON with its status, without the time; undefined before the first. */
  content: string | undefined;
  /** The event that tells of it, made once for all streams. */
  event: Uint8Array;
  /** Grows with each other answer; 0 before the first. */
  version: number;
  /** Generation of the facts when it was asked last, and the monotonic time then. */
  generation: number;
  askedAt: number;
  streams: number;
}

/** One open stream. It keeps no events: who reads slowly gets the newest when there is room again. */
interface Stream {
  readonly subjects: readonly Subject[];
  /** Version of each subject that was sent last. */
  readonly sent: number[];
  /** Monotonic time of the last sign that somebody reads. */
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

/** The streams of `GET /v1/events`. */
export class Events {
  readonly #state: EventsOptions["state"];
  readonly #clock: Clock;
  readonly #onIdle: () => void;
  readonly #subjects = new Map<string, Subject>();
  readonly #streams = new Set<Stream>();
  readonly #changes: ChangedKinds;
  #routes: readonly Route[] = [];
  #timer: Cancel | undefined;
  #isAnswering = false;

  constructor({ state, clock, onIdle }: EventsOptions) {
    this.#onIdle = onIdle;
    this.#state = state;
    this.#clock = clock;
    this.#changes = new ChangedKinds(state);
  }

  /** Streams that are open now. */
  get open(): number {
    return this.#streams.size;
  }

  /** Answers a request for a stream: `watch`, up to four times, is a path below which `routes` answer. Throws a
   *  NetError for a path that can't be watched, and when there are too many streams. */
  answer(query: URLSearchParams, routes: readonly Route[]): Answer {
    const paths = readWatched(query, routes);
    if (this.#streams.size >= MAX_STREAMS) {
      const said = `there are ${MAX_STREAMS} streams already`;
      throw new HttpError(
        429,
        "busy",
        { tried: "open a stream", said, remedy: "close a page" },
        { "Retry-After": "5" },
      );
    }
    this.#routes = routes;
    return {
      status: 200,
      body: this.#open(paths),
      contentType: "text/event-stream; charset=utf-8",
      // Proxies of nginx' kind would keep events until there are many.
      headers: { "X-Accel-Buffering": "no" },
    };
  }

  /** Ends all streams. */
  stop(): void {
    for (const stream of this.#streams) stream.end();
    this.#timer?.();
  }

  #open(paths: readonly string[]): ReadableStream<Uint8Array> {
    const subjects = paths.map((path) => this.#subjectOf(path));
    const stream: Stream = {
      subjects,
      sent: subjects.map(() => 0),
      readAt: this.#clock.monotonic(),
      wake: undefined,
      end: () => {},
    };
    this.#streams.add(stream);
    this.#lookSoon(0);
    return new ReadableStream(
      {
        start: (controller) => {
          stream.end = () => {
            if (!this.#leave(stream)) return;
            controller.close();
            stream.wake?.();
          };
        },
        pull: async (controller) => {
          const news = await this.#news(stream);
          if (this.#streams.has(stream)) controller.enqueue(news);
        },
        cancel: () => {
          this.#leave(stream);
        },
      },
      { highWaterMark: 0 },
    );
  }

  #subjectOf(path: string): Subject {
    const known = this.#subjects.get(path);
    const event = new Uint8Array();
    const subject = known ?? { path, content: undefined, event, version: 0, generation: -1, askedAt: 0, streams: 0 };
    subject.streams += 1;
    this.#subjects.set(path, subject);
    return subject;
  }

  /** False when it had left already. */
  #leave(stream: Stream): boolean {
    if (!this.#streams.delete(stream)) return false;
    for (const subject of stream.subjects) {
      subject.streams -= 1;
      if (subject.streams === 0) this.#subjects.delete(subject.path);
    }
    if (this.#streams.size === 0) this.#rest();
    return true;
  }

  /** Keeps nothing for the next who comes. */
  #rest(): void {
    this.#changes.forget();
    this.#onIdle();
  }

  /** What the stream has not been told yet; waits until there is something, or it is time for a sign. */
  async #news(stream: Stream): Promise<Uint8Array> {
    stream.readAt = this.#clock.monotonic();
    const unsent = unsentOf(stream);
    if (unsent.length > 0) return Buffer.concat(unsent);
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#clock.schedule(SIGN_MS, resolve);
    stream.wake = resolve;
    await promise;
    stream.wake = undefined;
    cancel();
    stream.readAt = this.#clock.monotonic();
    const news = unsentOf(stream);
    return news.length > 0 ? Buffer.concat(news) : SIGN;
  }

  #lookSoon(delayMs: number): void {
    this.#timer?.();
    this.#timer = this.#clock.schedule(delayMs, () => void this.#look());
  }

  /** Answers the question that has waited longest, if any is due, and looks again as long as somebody listens. */
  async #look(): Promise<void> {
    if (this.#isAnswering) return;
    this.#isAnswering = true;
    const start = this.#clock.monotonic();
    for (const stream of this.#streams) if (isLost(stream, start)) stream.end();
    const subject = this.#mostDue(start);
    if (subject !== undefined) await this.#renew(subject, start);
    this.#isAnswering = false;
    if (this.#streams.size === 0) return;
    const hasNew = this.#subjects.values().some(({ content }) => content === undefined);
    const restMs = (this.#clock.monotonic() - start) * REST_PER_WORK;
    this.#lookSoon(hasNew ? 0 : Math.max(subject === undefined ? POLL_INTERVAL_MS : 1, restMs));
  }

  #mostDue(now: number): Subject | undefined {
    const { generation } = this.#state.facts();
    let most: Subject | undefined;
    for (const subject of this.#subjects.values()) {
      if (subject.content === undefined) return subject;
      const gap = subject.generation === generation ? MAX_GAP_MS : MIN_GAP_MS;
      if (now - subject.askedAt >= gap && subject.askedAt < (most?.askedAt ?? Number.POSITIVE_INFINITY)) most = subject;
    }
    return most;
  }

  async #renew(subject: Subject, now: number): Promise<void> {
    subject.askedAt = now;
    subject.generation = this.#state.facts().generation;
    const content = subject.path === CHANGES ? this.#changes.content() : await answerTo(subject.path, this.#routes);
    if (content === subject.content) return;
    subject.content = content;
    subject.version += 1;
    const head = `{"watch":${JSON.stringify(subject.path)},"at":${this.#state.now()}`;
    subject.event = Buffer.from(`id: ${subject.generation}\ndata: ${head},${content}}\n\n`);
    for (const stream of this.#streams) if (stream.subjects.includes(subject)) stream.wake?.();
  }
}

const SIGN: Uint8Array = Buffer.from(": still here\n\n");

function isLost({ wake, readAt }: Stream, now: number): boolean {
  return wake === undefined && now - readAt > LOST_MS;
}

/** Events of what has changed since they were sent last, which now they are. */
function unsentOf({ subjects, sent }: Stream): Uint8Array[] {
  return subjects.flatMap(({ version, event }, index) => {
    if (version === sent[index]) return [];
    sent[index] = version;
    return [event];
  });
}

/** Status and body of the answer, as the inside of a JSON object. */
async function answerTo(watched: string, routes: readonly Route[]): Promise<string> {
  const { path, query } = splitTarget(watched);
  const route = routes.find((each) => each.method === "GET" && isFor(each, path));
  try {
    if (route === undefined) throw new Error("only routes are watched");
    const { status, body } = await route.answer({ name: nameIn(path, route), query, body: undefined });
    const text = body instanceof Blob ? await body.text() : typeof body === "string" ? body : JSON.stringify(body);
    return `"status":${status},"body":${text}`;
  } catch (error) {
    const { status, body } = errorAnswer(error) ?? mistakeAnswer(`GET ${path}`);
    return `"status":${status},"body":${JSON.stringify(body)}`;
  }
}

function readWatched(query: URLSearchParams, routes: readonly Route[]): readonly string[] {
  const tried = "watch what this API answers";
  const unknown = [...query.keys()].find((name) => name !== "watch");
  if (unknown !== undefined) {
    const said = "it is not known here";
    const about = `read the query parameter ${JSON.stringify(unknown.slice(0, 60))}`;
    throw new NetError("invalid", { tried: about, said, remedy: "known is watch" });
  }
  const paths = [...new Set(query.getAll("watch"))];
  if (paths.length > MAX_WATCHED)
    throw new NetError("invalid", { tried, said: `${MAX_WATCHED} paths are the most for one stream` });
  for (const path of paths) {
    const route = routes.find((each) => each.method === "GET" && isFor(each, splitTarget(path).path));
    if (path.length <= MAX_WATCHED_PATH_LENGTH && route?.isWatchable === true) continue;
    const remedy = `these can be: ${routes.flatMap((each) => (each.isWatchable ? each.path : [])).join(", ")}`;
    throw new NetError("invalid", { tried, said: `${JSON.stringify(path.slice(0, 100))} can't be watched`, remedy });
  }
  return paths.length === 0 ? [CHANGES] : paths;
}

/** When each kind of facts changed last, as the generation in which that was seen. So who missed some events still
 *  knows from the next what to look at. */
class ChangedKinds {
  readonly #state: EventsOptions["state"];
  readonly #tables = new Map<TableName, unknown>();
  readonly #seen: Record<string, number> = {};

  constructor(state: EventsOptions["state"]) {
    this.#state = state;
  }

  forget(): void {
    this.#tables.clear();
  }

  content(): string {
    const snapshot = this.#state.facts();
    for (const { kind, table } of KINDS) {
      // A table that has changed is another object.
      if (this.#tables.get(table) === snapshot[table]) continue;
      this.#tables.set(table, snapshot[table]);
      this.#seen[kind] = snapshot.generation;
    }
    return `"status":200,"body":${JSON.stringify({ generation: snapshot.generation, changed: this.#seen })}`;
  }
}
