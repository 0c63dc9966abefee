export const JSON_TYPE = "application/json; charset=utf-8";

/** The input to a route handler. */
export interface RouteRequest {
  /** The decoded `{name}` path parameter, or "" if the route has none. */
  readonly name: string;
  readonly query: URLSearchParams;
  /** The parsed JSON of a POST; undefined otherwise. */
  readonly body: unknown;
  readonly acceptsGzip?: boolean;
}

export interface RouteResponse {
  readonly status: number;
  /** Objects and arrays are serialized as JSON. Strings, blobs and streams are sent unchanged. */
  readonly body: object | string | Blob | ReadableStream<Uint8Array>;
  /** Applies only to strings, blobs and streams. */
  readonly contentType?: string;
  /** Added to the common response headers. */
  readonly headers?: Readonly<Record<string, string>>;
}

export interface Route {
  readonly method: "GET" | "POST";
  /** A trailing `{name}` matches any single path segment. */
  readonly path: string;
  /** Allows event streams to watch the route. The handler must be fast and return JSON. */
  readonly isWatchable?: true;
  /** Throws or rejects with a NetError on failure. */
  readonly answer: (request: RouteRequest) => RouteResponse | Promise<RouteResponse>;
}

const NAME = "{name}";

/** The raw path and the query of a request. */
export interface Target {
  readonly path: string;
  readonly query: URLSearchParams;
}

export function splitTarget(target: string): Target {
  const start = target.indexOf("?");
  const path = start < 0 ? target : target.slice(0, start);
  return { path, query: new URLSearchParams(start < 0 ? "" : target.slice(start + 1)) };
}

export function matchesPath({ path }: Pick<Route, "path">, requestPath: string): boolean {
  if (!path.endsWith(NAME)) return path === requestPath;
  const prefix = path.slice(0, -NAME.length);
  return (
    requestPath.startsWith(prefix) && requestPath.length > prefix.length && !requestPath.includes("/", prefix.length)
  );
}

/** Returns the decoded `{name}` path parameter, or "" if the route has none. */
export function readPathParameter(requestPath: string, { path }: Pick<Route, "path">): string {
  if (!path.endsWith(NAME)) return "";
  const text = requestPath.slice(path.length - NAME.length);
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
