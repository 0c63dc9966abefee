import { useEffect, useState } from "preact/hooks";
import type { Views } from "./api/shape-views.ts";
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

/** `silent` means that the stream is open, but the agent has stopped sending. */
type Connection = "connecting" | "live" | "silent" | "disconnected";

/** The latest response for each watched path. */
export class Responses {
  readonly #messages: ReadonlyMap<string, Message>;
  readonly connection: Connection;
  /** Time of the last message, by the browser's clock. */
  readonly lastMessageAt: number;

  constructor(messages: ReadonlyMap<string, Message>, connection: Connection, lastMessageAt: number) {
    this.#messages = messages;
    this.connection = connection;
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
    return new Responses(new Map(this.#messages).set(message.watch, message), "live", browserNow());
  }

  /** Returns a copy that contains only the given paths. */
  only(paths: readonly string[]): Responses {
    const retained = [...this.#messages].filter(([path]) => paths.includes(path));
    return new Responses(new Map(retained), this.connection, this.lastMessageAt);
  }

  interrupted(connection: "silent" | "disconnected"): Responses {
    // A failed stream is also silent, but the failure is the better explanation.
    if (this.connection === connection || this.connection === "disconnected") return this;
    return new Responses(this.#messages, connection, this.lastMessageAt);
  }
}

/** Retry delay for a rejected stream. The browser reconnects interrupted streams automatically. */
const RETRY_MS = 3000;
/** The agent sends a heartbeat every two seconds. A frozen agent or a dead SSH tunnel causes no error. */
const HEARTBEAT_DEADLINE_MS = 10_000;

/**
 * Subscribes to all given paths over one stream. Hidden tabs disconnect, because browsers allow only a few connections
 * per server.
 */
export function useResponses(subscriptions: readonly Subscription<keyof Views>[]): Responses {
  const [responses, setResponses] = useState(() => new Responses(new Map(), "connecting", browserNow()));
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
        setResponses((before) => before.interrupted("disconnected"));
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
  useEffect(() => {
    const onDeadline = (): void => setResponses((before) => before.interrupted("silent"));
    const timer = setTimeout(onDeadline, HEARTBEAT_DEADLINE_MS);
    return () => clearTimeout(timer);
  }, [responses.lastMessageAt]);
  return responses;
}
