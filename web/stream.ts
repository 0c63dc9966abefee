import { useEffect, useState } from "preact/hooks";
import type { Views } from "../api/ui/shape.ts";
import { browserNow, setAgentClock } from "./time.tsx";

/** A subscription to a view's data. `Name` determines the response type. */
export interface Subscription<Name extends keyof Views> {
  readonly name: Name;
  readonly path: string;
}

export function createSubscription<Name extends keyof Views>(
  name: Name,
  query: Readonly<Record<string, string | undefined>> = {},
): Subscription<Name> {
  const parameters = new URLSearchParams();
  for (const [key, value] of Object.entries(query)) if (value !== undefined && value !== "") parameters.set(key, value);
  return { name, path: `/ui/data/${name}${parameters.size === 0 ? "" : `?${parameters}`}` };
}

/** An error returned by the API. */
export interface ApiError {
  readonly tried: string;
  readonly said?: string;
  readonly remedy?: string;
}

interface Message {
  readonly watch: string;
  readonly at: number;
  readonly status: number;
  readonly body: unknown;
}

/** The latest response for each watched path. */
export class Responses {
  readonly #messages: ReadonlyMap<string, Message>;
  /** False while the stream is disconnected. */
  readonly isLive: boolean;
  /** Time of the last message, by the browser's clock. */
  readonly lastMessageAt: number;

  constructor(messages: ReadonlyMap<string, Message>, isLive: boolean, lastMessageAt: number) {
    this.#messages = messages;
    this.isLive = isLive;
    this.lastMessageAt = lastMessageAt;
  }

  /** Returns undefined if no response has arrived or the response is an error. */
  of<Name extends keyof Views>({ path }: Subscription<Name>): Views[Name] | undefined {
    const message = this.#messages.get(path);
    return message?.status === 200 ? (message.body as Views[Name]) : undefined;
  }

  errorOf({ path }: Subscription<keyof Views>): ApiError | undefined {
    const message = this.#messages.get(path);
    if (message === undefined || message.status === 200) return undefined;
    return (message.body as { readonly error: ApiError }).error;
  }

  with(message: Message): Responses {
    return new Responses(new Map(this.#messages).set(message.watch, message), true, browserNow());
  }

  /** Returns a copy that contains only the given paths. */
  only(paths: readonly string[]): Responses {
    const retained = [...this.#messages].filter(([path]) => paths.includes(path));
    return new Responses(new Map(retained), this.isLive, this.lastMessageAt);
  }

  disconnected(): Responses {
    return this.isLive ? new Responses(this.#messages, false, this.lastMessageAt) : this;
  }
}

/** Retry delay for a rejected stream. The browser reconnects interrupted streams automatically. */
const RETRY_MS = 3000;

/**
 * Subscribes to all given paths over one stream. Hidden tabs disconnect, because browsers allow only a few connections
 * per server.
 */
export function useResponses(subscriptions: readonly Subscription<keyof Views>[]): Responses {
  const [responses, setResponses] = useState(() => new Responses(new Map(), true, browserNow()));
  const paths = subscriptions.map(({ path }) => path);
  const url = `../v1/events?${new URLSearchParams(paths.map((path) => ["watch", path]))}`;
  useEffect(() => {
    let source: EventSource | undefined;
    let retryTimer: ReturnType<typeof setTimeout> | undefined;
    const close = (): void => {
      clearTimeout(retryTimer);
      source?.close();
      source = undefined;
    };
    const open = (): void => {
      close();
      if (document.hidden) return;
      const opened = new EventSource(url);
      source = opened;
      opened.onmessage = ({ data }: MessageEvent<string>) => {
        const message = JSON.parse(data) as Message;
        setAgentClock(message.at);
        setResponses((before) => before.with(message));
      };
      opened.onerror = () => {
        setResponses((before) => before.disconnected());
        if (opened.readyState === EventSource.CLOSED) retryTimer = setTimeout(open, RETRY_MS);
      };
    };
    setResponses((before) => before.only(paths));
    open();
    document.addEventListener("visibilitychange", open);
    return () => {
      document.removeEventListener("visibilitychange", open);
      close();
    };
  }, [url]);
  return responses;
}
