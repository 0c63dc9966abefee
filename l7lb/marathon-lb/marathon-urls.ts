import type { Cancel, Clock } from "../../lib/clock.ts";

/** The interval between checks of the URL while a request is pending. */
const PROBE_INTERVAL_MS = 1000;
const PROBE_TIMEOUT_MS = 2000;

export interface MarathonUrlsOptions {
  /** One or more URLs of the same Marathon cluster, such as `http://marathon.mesos:8080`. */
  readonly urls: readonly string[];
  readonly clock: Clock;
  /** Sends a cheap request. Resolves when the headers of any response arrive. */
  readonly probe: (url: string, signal: AbortSignal) => Promise<unknown>;
}

/** Sends a request to the Marathon at `url`, which has no trailing slash. */
type Send<T> = (url: string, signal: AbortSignal) => Promise<T>;

/**
 * Selects one of several Marathon URLs. A large response can take long, so a slow request does not prove that its
 * URL is down. A URL is abandoned only if it does not answer a probe that another URL answers.
 */
export class MarathonUrls {
  readonly #options: MarathonUrlsOptions;
  /** Each controller aborts the requests and streams of one URL. */
  readonly #controllers = new Map<string, AbortController>();
  readonly #urls: readonly string[];
  #current: string;

  constructor(options: MarathonUrlsOptions) {
    this.#options = options;
    this.#urls = [...new Set(options.urls.map((url) => url.replace(/\/+$/, "")))];
    this.#current = this.#urls[0] ?? "";
  }

  /** Tries each URL once, starting with the URL that responded last. Rejects with the last error. */
  async tryEach<T>(send: Send<T>, stop?: AbortSignal): Promise<T> {
    const tried = new Set<string>();
    for (let url = this.#current; ;) {
      tried.add(url);
      try {
        const result = await this.#watch(url, send, stop);
        this.#current = url;
        return result;
      } catch (error) {
        const next = [this.#current, ...this.#urls].find((each) => !tried.has(each));
        if (next === undefined || stop?.aborted === true) throw error;
        url = next;
      }
    }
  }

  /** Tries only the URL that responded last. */
  tryCurrent<T>(send: Send<T>, stop?: AbortSignal): Promise<T> {
    return this.#watch(this.#current, send, stop);
  }

  async #watch<T>(url: string, send: Send<T>, stop: AbortSignal | undefined): Promise<T> {
    const controller = this.#controllers.getOrInsertComputed(url, () => new AbortController());
    const cancel = this.#urls.length > 1 ? this.#startProbes(url) : undefined;
    try {
      return await send(url, AbortSignal.any([controller.signal, ...(stop ? [stop] : [])]));
    } finally {
      cancel?.();
    }
  }

  #startProbes(url: string): Cancel {
    const { clock, probe } = this.#options;
    let round = new AbortController();
    const startRound = (): void => {
      round = new AbortController();
      const { signal } = round;
      const responsive = new Set<string>();
      for (const each of this.#urls) {
        probe(each, signal).then(
          () => responsive.add(each),
          // A failed probe only means that its URL is not an alternative.
          () => {},
        );
      }
      cancelTimer = clock.schedule(PROBE_TIMEOUT_MS, () => {
        round.abort();
        const [fastest] = responsive;
        if (fastest !== undefined && !responsive.has(url)) this.#abandon(url, fastest);
        else cancelTimer = clock.schedule(PROBE_INTERVAL_MS, startRound);
      });
    };
    let cancelTimer = clock.schedule(PROBE_INTERVAL_MS, startRound);
    return () => {
      cancelTimer();
      round.abort();
    };
  }

  #abandon(url: string, replacement: string): void {
    const controller = this.#controllers.get(url);
    this.#controllers.delete(url);
    if (this.#current === url) this.#current = replacement;
    controller?.abort(new Error(`no response to a probe within ${PROBE_TIMEOUT_MS / 1000} s`));
  }
}
