import { readQuery } from "../../agent/http/query.ts";
import type { Route, RouteRequest, RouteResponse } from "../../agent/http/route.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { NetError } from "../../lib/error.ts";

/** The Content Security Policy. Allows only same-origin files, and blocks inline code, framing and DOM injection. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join("; ");

/** Returns the routes for the web UI's assets and data. */
export function pageRoutes(state: ApiState): Route[] {
  return [
    {
      method: "GET",
      path: "/ui",
      // Use a relative redirect, because a proxy may add a path prefix.
      answer: ({ query }) => {
        readQuery(query, []);
        return { status: 308, body: "", headers: { Location: "ui/" } };
      },
    },
    { method: "GET", path: "/ui/", answer: serveAsset },
    { method: "GET", path: "/ui/{name}", answer: serveAsset },
    {
      method: "GET",
      path: "/ui/data/{name}",
      isWatchable: true,
      answer: async (request) => ({
        status: 200,
        body: await (await import("./views.ts")).buildViewBody(state, request),
      }),
    },
    {
      method: "GET",
      path: "/ui/data/dns/lookup",
      answer: async ({ query }) => ({
        status: 200,
        body: await (await import("./lookup.ts")).lookupView(state, query),
      }),
    },
  ];
}

/** Reads the asset on each request, so that an unused web UI consumes no memory. */
async function serveAsset({ name, query, acceptsGzip }: RouteRequest): Promise<RouteResponse> {
  readQuery(query, []);
  const { PAGE_FILES } = await import("./files.ts");
  const file = PAGE_FILES.get(name);
  if (file === undefined) {
    const reason = "no such file";
    throw new NetError("not-found", { tried: "load a web UI asset", reason, remedy: "open /ui/" });
  }
  const compressed = Bun.file(file.path);
  const headers = { "Content-Security-Policy": POLICY, "Referrer-Policy": "no-referrer", Vary: "Accept-Encoding" };
  const response = { status: 200, contentType: file.type };
  if (acceptsGzip === true)
    return { ...response, body: compressed, headers: { ...headers, "Content-Encoding": "gzip" } };
  return { ...response, body: new Blob([Bun.gunzipSync(await compressed.bytes())]), headers };
}
