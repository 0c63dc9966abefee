import type { Cancel, Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { readField } from "../../lib/shape.ts";
import type { Application, Definition } from "./application.ts";
import { readDefinition } from "./definition.ts";

/** Minimum time between reads of the applications, regardless of the event rate. */
const MIN_GAP_MS = 300;
/** Maximum time between reads. Marathon does not resend lost events. */
const MAX_GAP_MS = 60_000;
const FIRST_RETRY_MS = 1000;
const MAX_RETRY_MS = 30_000;
/** Reconnect after this much idle time, because the event stream may have failed silently. */
const IDLE_TIMEOUT_MS = 300_000;
const REQUEST_TIMEOUT_MS = 46_000;
const MAX_BYTES = 256 << 20;
const MAX_REDIRECTS = 3;
/** Events that can indicate an application change. */
const EVENTS = ["api_post_event", "app_terminated_event", "deployment_success", "group_change_success"];
/** Events that can indicate a task change. */
const TASK_EVENTS = ["status_update_event", "health_status_changed_event", "instance_health_changed_event"];

export interface MarathonResponse {
  readonly status: number;
  readonly header: (name: string) => string | undefined;
  readonly body: AsyncIterable<Uint8Array>;
}

export interface MarathonOptions {
  /** One or more URLs of the same Marathon cluster, such as `http://marathon.mesos:8080`. */
  readonly urls: readonly string[];
  readonly get: (url: string, accept: string, signal: AbortSignal) => Promise<MarathonResponse>;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Log;
  /** Loads the cached definitions, if any, so that service ports stay known while Marathon is unreachable. */
  readonly saved: () => Uint8Array | undefined;
  readonly save: (text: string) => void;
  /** Receives all applications and their tasks after each read. Omit this if tasks come from another source. */
  readonly onApps?: (apps: readonly unknown[]) => Promise<void>;
  /** Called when an application definition changes. */
  readonly onChange: () => void;
}

interface DefinitionCache {
  readonly framework: string;
  readonly definitions: ReadonlyMap<string, Definition>;
}

/** Watches Marathon's application definitions for service ports and health checks. */
export class Marathon {
  readonly #options: MarathonOptions;
  readonly #loop: Loop;
  readonly #stopController = new AbortController();
  #cache: DefinitionCache;
  #cacheJson = "";
  /** The index of the Marathon URL to use. It advances after each failure. */
  #urlIndex = 0;
  #problem: string | undefined;
  #readAt: number | undefined;
  #idleTimer: Cancel | undefined;

  constructor(options: MarathonOptions) {
    this.#options = options;
    const saved = options.saved();
    this.#cache = saved === undefined ? { framework: "", definitions: new Map() } : parseCache(decodeUtf8(saved));
    const { clock, random } = options;
    this.#loop = startLoop({
      run: () => this.#read(),
      clock,
      random,
      minGapMs: MIN_GAP_MS,
      maxGapMs: MAX_GAP_MS,
      firstRetryMs: FIRST_RETRY_MS,
      maxRetryMs: MAX_RETRY_MS,
      onFailure: (error) => this.#handleFailure(error),
    });
    void this.#listen();
  }

  definitionOf({ framework, id }: Application): Definition | undefined {
    return framework === this.#cache.framework ? this.#cache.definitions.get(id) : undefined;
  }

  /** True once definitions have been loaded from Marathon or from the cache. */
  get isKnown(): boolean {
    return this.#cache.framework !== "";
  }

  /** The last read error. If set, the definitions may be missing or stale. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Unix time of the last successful read in milliseconds, or undefined if no read has succeeded. */
  get readAt(): number | undefined {
    return this.#readAt;
  }

  async stop(): Promise<void> {
    this.#stopController.abort();
    this.#idleTimer?.();
    await this.#loop.stop();
  }

  async #read(): Promise<void> {
    const { clock, save, onChange, log } = this.#options;
    const info = JSON.parse(await this.#fetchText("/v2/info")) as unknown;
    const { onApps } = this.#options;
    const apps = JSON.parse(await this.#fetchText(onApps ? "/v2/apps?embed=apps.tasks" : "/v2/apps")) as unknown;
    const framework = readField(info, "name");
    const list = readField(apps, "apps");
    if (!Array.isArray(list))
      throw new NetError("invalid", {
        tried: "read Marathon's applications",
        said: "the response has no application list",
      });
    const definitions = list.flatMap((app) => readDefinition(app) ?? []).sort((a, b) => (a.id < b.id ? -1 : 1));
    const text = JSON.stringify({ framework: typeof framework === "string" ? framework : "marathon", definitions });
    this.#readAt = clock.now();
    if (this.#problem !== undefined) log.info("Marathon answers", { applications: definitions.length });
    this.#problem = undefined;
    if (text !== this.#cacheJson) {
      this.#cacheJson = text;
      this.#cache = parseCache(text);
      save(text);
      onChange();
    }
    await onApps?.(list);
  }

  #handleFailure(error: unknown): void {
    const problem = messageOf(error);
    if (problem !== this.#problem) this.#options.log.warn("Marathon's applications not read", { problem });
    this.#problem = problem;
    this.#urlIndex += 1;
  }

  async #fetchText(path: string): Promise<string> {
    const signal = AbortSignal.any([this.#stopController.signal, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
    const { body } = await this.#request(path, "application/json", signal);
    const parts: Uint8Array[] = [];
    let size = 0;
    for await (const part of body) {
      parts.push(part);
      size += part.length;
      if (size > MAX_BYTES)
        throw new NetError("exhausted", { tried: `read ${path}`, said: `the response exceeds ${MAX_BYTES} bytes` });
    }
    return decodeUtf8(Buffer.concat(parts));
  }

  /** Follows redirects to the Marathon leader. */
  async #request(path: string, accept: string, signal: AbortSignal): Promise<MarathonResponse> {
    const { urls, get } = this.#options;
    let url = `${(urls[this.#urlIndex % urls.length] ?? "").replace(/\/+$/, "")}${path}`;
    for (let count = 0; ; count++) {
      const response = await get(url, accept, signal);
      const to = response.status >= 300 && response.status < 400 ? response.header("location") : undefined;
      if (response.status === 200) return response;
      if (to === undefined || count === MAX_REDIRECTS) {
        const remedy =
          response.status === 401
            ? "set mesos_token_file to a file with valid credentials, which dcos-net sends to both Mesos and Marathon"
            : undefined;
        const reason = `status ${response.status}`;
        throw new NetError("unavailable", { tried: `GET ${url}`, said: reason, ...(remedy && { remedy }) });
      }
      url = new URL(to, url).href;
    }
  }

  /**
   * Listens to Marathon's event stream. An event only triggers a new read of the applications. Its payload is ignored,
   * because events can be late, duplicated or lost.
   */
  async #listen(): Promise<void> {
    const { clock, random, onApps } = this.#options;
    const events = onApps ? [...EVENTS, ...TASK_EVENTS] : EVENTS;
    const path = `/v2/events?plan-format=light&${events.map((event) => `event_type=${event}`).join("&")}`;
    while (!this.#stopController.signal.aborted) {
      const idleController = new AbortController();
      const signal = AbortSignal.any([this.#stopController.signal, idleController.signal]);
      const resetIdleTimer = (): void => {
        this.#idleTimer?.();
        this.#idleTimer = clock.schedule(IDLE_TIMEOUT_MS, () => idleController.abort());
      };
      try {
        resetIdleTimer();
        const { body } = await this.#request(path, "text/event-stream", signal);
        this.#loop.request();
        for await (const part of body) {
          resetIdleTimer();
          if (decodeUtf8(part).trim() !== "") this.#loop.request();
        }
      } catch {
        // The read loop reports an unreachable Marathon.
      }
      this.#idleTimer?.();
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = clock.schedule(FIRST_RETRY_MS * (1 + 2 * random()), resolve);
      this.#stopController.signal.addEventListener("abort", () => resolve(), { once: true });
      await promise;
      cancel();
    }
  }
}

function parseCache(text: string): DefinitionCache {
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

function decodeUtf8(bytes: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}
