import { readQuery } from "./query.ts";
import type { Route, RouteResponse } from "./route.ts";

export function get(path: string, answer: Route["answer"]): Route {
  return { method: "GET", path, answer };
}

export function watchable(path: string, answer: Route["answer"]): Route {
  return { ...get(path, answer), isWatchable: true };
}

export function post(path: string, answer: (body: unknown) => Promise<object>): Route {
  return {
    method: "POST",
    path,
    answer: async ({ query, body }) => {
      readQuery(query, []);
      return ok(await answer(body));
    },
  };
}

/** Lets concurrent requests with the same query share one expensive response. */
export function coalesceRequests(answer: (query: URLSearchParams) => Promise<RouteResponse>): Route["answer"] {
  const running = new Map<string, Promise<RouteResponse>>();
  return ({ query }) => {
    const key = query.toString();
    const pending = running.get(key);
    if (pending !== undefined) return pending;
    const response = answer(query).finally(() => running.delete(key));
    running.set(key, response);
    return response;
  };
}

/** Creates a handler that accepts no query parameters. */
export function withoutQuery(body: () => object): Route["answer"] {
  return ({ query }) => {
    readQuery(query, []);
    return ok(body());
  };
}

export function ok(body: object): RouteResponse {
  return { status: 200, body };
}
