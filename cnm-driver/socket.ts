import { messageOf } from "../lib/error.ts";
import { listenAt } from "../lib/socket-file.ts";
import { errorResponse, type PluginResponse } from "./answer.ts";

/** Maximum body size in bytes, about ten times the size of a request with 1,000 port mappings. */
const BODY_LIMIT = 1 << 20;
const CONTENT_TYPE = "application/vnd.docker.plugins.v1.2+json";

/** Handles a plugin method call. */
export type CallHandler = (method: string, text: string) => Promise<PluginResponse>;

export interface PluginSocket {
  /** Stops listening and removes the socket file, unless a newer process has replaced it. */
  close(): Promise<void>;
}

/** Serves the plugin protocol on a unix socket at `path`, for root only. Throws `io` when it can't listen. */
export function openPluginSocket(path: string, handler: CallHandler): PluginSocket {
  const { server, remove } = listenAt(path, (unix) =>
    Bun.serve({
      unix,
      // Development error pages would expose source code.
      development: false,
      maxRequestBodySize: BODY_LIMIT,
      fetch: async (request) => toHttpResponse(await handleRequest(request, handler)),
      error: (error) => toHttpResponse(errorResponse(500, messageOf(error))),
    }),
  );
  return {
    async close() {
      remove();
      await server.stop(true);
    },
  };
}

/** Extracts a single-segment path. A URL parser would fail because Docker 20.10 sends the socket path as the host. */
const METHOD_PATH = /^(?:\w+:\/\/[^/]*)?\/([^/?#]+)$/;

async function handleRequest(request: Request, handler: CallHandler): Promise<PluginResponse> {
  const [, method] = METHOD_PATH.exec(request.url) ?? [];
  if (request.method === "POST" && method !== undefined) return handler(method, await request.text());
  return errorResponse(404, `no handler for ${request.method} ${request.url.slice(0, 200)}`);
}

function toHttpResponse({ status, body }: PluginResponse): Response {
  return new Response(JSON.stringify(body), { status, headers: { "Content-Type": CONTENT_TYPE } });
}
