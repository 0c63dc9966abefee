import type { Cancel, Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { fieldOf } from "../../lib/shape.ts";
import type { Application, Definition } from "./application.ts";
import { readDefinition } from "./definition.ts";

/** Applications are read again at most so often, however many events come … */
const MIN_GAP_MS = 300;
/** … and at least so often, in case that an event was lost: Marathon repeats none. */
const MAX_GAP_MS = 60_000;
const FIRST_RETRY_MS = 1000;
const MAX_RETRY_MS = 30_000;
/** A stream that says nothing for so long may be dead without knowing. */
const SILENCE_MS = 300_000;
const ANSWER_MS = 46_000;
const MAX_BYTES = 256 << 20;
const MAX_REDIRECTS = 3;
/** Events after which applications may be others than they were. */
const EVENTS = ["api_post_event", "app_terminated_event", "deployment_success", "group_change_success"];
/** And after these, tasks. */
const TASK_EVENTS = ["status_update_event", "health_status_changed_event", "instance_health_changed_event"];

export interface MarathonAnswer {
  readonly status: number;
  readonly header: (name: string) => string | undefined;
  readonly body: AsyncIterable<Uint8Array>;
}

export interface MarathonOptions {
  /** URLs of the same Marathon: `http://marathon.mesos:8080`. At least one. */
  readonly urls: readonly string[];
  readonly get: (url: string, accept: string, signal: AbortSignal) => Promise<MarathonAnswer>;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Log;
  /** What was read last, so that ports are known while no Marathon answers; undefined when there is nothing. */
  readonly saved: () => Uint8Array | undefined;
  readonly save: (text: string) => void;
  /** Told of all applications with their tasks, each time that they were read; absent where tasks are known from
   *  elsewhere. */
  readonly onApps?: (apps: readonly unknown[]) => Promise<void>;
  /** Told when any definition has changed. */
  readonly onChange: () => void;
}

interface Known {
  readonly framework: string;
  readonly definitions: ReadonlyMap<string, Definition>;
}

/** What Marathon says of its applications beside their tasks: service ports and health checks. */
export class Marathon {
  readonly #options: MarathonOptions;
  readonly #loop: Loop;
  readonly #ended = new AbortController();
  #known: Known;
  #text = "";
  /** Which of the URLs is asked: the last that answered. */
  #turn = 0;
  #problem: string | undefined;
  #readAt: number | undefined;
  #silence: Cancel | undefined;

  constructor(options: MarathonOptions) {
    this.#options = options;
    const saved = options.saved();
    this.#known = saved === undefined ? { framework: "", definitions: new Map() } : knownOf(textOf(saved));
    const { clock, random } = options;
    this.#loop = startLoop({
      run: () => this.#read(),
      clock,
      random,
      minGapMs: MIN_GAP_MS,
      maxGapMs: MAX_GAP_MS,
      firstRetryMs: FIRST_RETRY_MS,
      maxRetryMs: MAX_RETRY_MS,
      onFailure: (error) => this.#failed(error),
    });
    void this.#listen();
  }

  definitionOf({ framework, id }: Application): Definition | undefined {
    return framework === this.#known.framework ? this.#known.definitions.get(id) : undefined;
  }

  /** False until it has answered for the first time ever. */
  get isKnown(): boolean {
    return this.#known.framework !== "";
  }

  /** Why its word isn't known, or may be old; undefined when all is well. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Wall clock when it answered last, milliseconds since 1970; undefined before. */
  get readAt(): number | undefined {
    return this.#readAt;
  }

  async stop(): Promise<void> {
    this.#ended.abort();
    this.#silence?.();
    await this.#loop.stop();
  }

  async #read(): Promise<void> {
    const { clock, save, onChange, log } = this.#options;
    const info = JSON.parse(await this.#body("/v2/info")) as unknown;
    const { onApps } = this.#options;
    const apps = JSON.parse(await this.#body(onApps ? "/v2/apps?embed=apps.tasks" : "/v2/apps")) as unknown;
    const framework = fieldOf(info, "name");
    const list = fieldOf(apps, "apps");
    if (!Array.isArray(list)) throw new NetError("invalid", { tried: "read Marathon's applications", said: "no list" });
    const definitions = list.flatMap((app) => readDefinition(app) ?? []).sort((a, b) => (a.id < b.id ? -1 : 1));
    const text = JSON.stringify({ framework: typeof framework === "string" ? framework : "marathon", definitions });
    this.#readAt = clock.now();
    if (this.#problem !== undefined) log.info("Marathon answers", { applications: definitions.length });
    this.#problem = undefined;
    if (text !== this.#text) {
      this.#text = text;
      this.#known = knownOf(text);
      save(text);
      onChange();
    }
    await onApps?.(list);
  }

  #failed(error: unknown): void {
    const problem = messageOf(error);
    if (problem !== this.#problem) this.#options.log.warn("Marathon's applications not read", { problem });
    this.#problem = problem;
    this.#turn += 1;
  }

  async #body(path: string): Promise<string> {
    const signal = AbortSignal.any([this.#ended.signal, AbortSignal.timeout(ANSWER_MS)]);
    const { body } = await this.#ask(path, "application/json", signal);
    const parts: Uint8Array[] = [];
    let size = 0;
    for await (const part of body) {
      parts.push(part);
      size += part.length;
      if (size > MAX_BYTES) throw new NetError("exhausted", { tried: `read ${path}`, said: `over ${MAX_BYTES} bytes` });
    }
    return textOf(Buffer.concat(parts));
  }

  /** Follows to the leading Marathon. */
  async #ask(path: string, accept: string, signal: AbortSignal): Promise<MarathonAnswer> {
    const { urls, get } = this.#options;
    let url = `${(urls[this.#turn % urls.length] ?? "").replace(/\/+$/, "")}${path}`;
    for (let count = 0; ; count++) {
      const answer = await get(url, accept, signal);
      const to = answer.status >= 300 && answer.status < 400 ? answer.header("location") : undefined;
      if (answer.status === 200) return answer;
      if (to === undefined || count === MAX_REDIRECTS) {
        const remedy = answer.status === 401 ? "name a file with a login with the setting mesos_token_file" : undefined;
        const said = `status ${answer.status}`;
        throw new NetError("unavailable", { tried: `GET ${url}`, said, ...(remedy && { remedy }) });
      }
      url = new URL(to, url).href;
    }
  }

  /** Any event leads to one more look. What they say isn't used: they come late, twice or never. */
  async #listen(): Promise<void> {
    const { clock, random, onApps } = this.#options;
    const events = onApps ? [...EVENTS, ...TASK_EVENTS] : EVENTS;
    const path = `/v2/events?plan-format=light&${events.map((event) => `event_type=${event}`).join("&")}`;
    while (!this.#ended.signal.aborted) {
      const silent = new AbortController();
      const signal = AbortSignal.any([this.#ended.signal, silent.signal]);
      const hear = (): void => {
        this.#silence?.();
        this.#silence = clock.schedule(SILENCE_MS, () => silent.abort());
      };
      try {
        hear();
        const { body } = await this.#ask(path, "text/event-stream", signal);
        this.#loop.request();
        for await (const part of body) {
          hear();
          if (textOf(part).trim() !== "") this.#loop.request();
        }
      } catch {
        // The reading of applications tells of a Marathon that doesn't answer.
      }
      this.#silence?.();
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = clock.schedule(FIRST_RETRY_MS * (1 + 2 * random()), resolve);
      this.#ended.signal.addEventListener("abort", () => resolve(), { once: true });
      await promise;
      cancel();
    }
  }
}

function knownOf(text: string): Known {
  try {
    const { framework, definitions } = JSON.parse(text) as {
      readonly framework: string;
      readonly definitions: readonly { readonly id: string; readonly definition: Definition }[];
    };
    return { framework, definitions: new Map(definitions.map(({ id, definition }) => [id, definition])) };
  } catch {
    return { framework: "", definitions: new Map() };
  }
}

function textOf(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}
