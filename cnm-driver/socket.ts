import { readWhole } from "../lib/clients/stream.ts";
import { systemClock } from "../lib/clock.ts";
import { messageOf } from "../lib/error.ts";
import { type HttpRequest, type HttpResponse, serveHttp } from "../lib/listeners/http-server.ts";
import { listenAt } from "../lib/listeners/socket-file.ts";
import { pollUntil, sleep } from "../lib/scheduling/poll.ts";
import { withTimeLimit } from "../lib/scheduling/time-limit.ts";
import { errorResponse, type PluginResponse } from "./answer.ts";

/** Maximum body size in bytes, about ten times the size of a request with 1,000 port mappings. */
const BODY_LIMIT = 1 << 20;
const BODY_TIMEOUT_MS = 15_000;
const DRAIN_MS = 3000;
/** Lets the server accept the connections that the kernel has queued. */
const ACCEPT_MS = 10;
const CONTENT_TYPE = "application/vnd.docker.plugins.v1.2+json";

/** Handles a plugin method call. */
export type CallHandler = (method: string, text: string) => Promise<PluginResponse>;

export interface PluginSocket {
  /** Removes the socket file, unless a newer process has replaced it, and completes the calls in progress. */
  close(): Promise<void>;
}

/** Serves the plugin protocol on a unix socket at `path`, for root only. Throws `io` when it can't listen. */
export function openPluginSocket(path: string, handler: CallHandler): PluginSocket {
  const { server, remove } = listenAt(path, (unix) => {
    const http = serveHttp("docker-plugin", { path: unix }, async (request) =>
      toHttpResponse(await handleRequest(request, handler).catch((error) => errorResponse(500, messageOf(error)))),
    );
    // Unix sockets are bound synchronously. If binding fails, `listenAt` finds no socket file and throws.
    http.listening.catch(() => {});
    return http;
  });
  return {
    async close() {
      remove();
      // Docker retries a call that finds no socket, but it loses the body of a call that is interrupted.
      await sleep(systemClock, ACCEPT_MS);
      await pollUntil(systemClock, DRAIN_MS, () => server.connections === 0);
      server.stop();
    },
  };
}

/** Extracts a single-segment path. */
const METHOD_PATH = /^(?:\w+:\/\/[^/]*)?\/([^/?#]+)$/;

async function handleRequest(request: HttpRequest, handler: CallHandler): Promise<PluginResponse> {
  const [, method] = METHOD_PATH.exec(request.url) ?? [];
  if (request.method !== "POST" || method === undefined) {
    return errorResponse(404, `no handler for ${request.method} ${request.url.slice(0, 200)}`);
  }
  const body = await withTimeLimit(BODY_TIMEOUT_MS, readWhole(request.body, BODY_LIMIT), systemClock, () =>
    Promise.reject(new Error(`the request body was not received within ${BODY_TIMEOUT_MS / 1000} s`)),
  );
  if (body === undefined) return errorResponse(413, `the request body exceeds ${BODY_LIMIT} bytes`);
  return handler(method, new TextDecoder().decode(body));
}

function toHttpResponse({ status, body }: PluginResponse): HttpResponse {
  // Docker could send a call on an idle connection just as the agent stops.
  const headers = { "Content-Type": CONTENT_TYPE, Connection: "close" };
  return { status, body: JSON.stringify(body), headers };
}
