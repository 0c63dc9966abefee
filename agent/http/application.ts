import type { Clock } from "../../lib/clock.ts";
import { NetError, stackOf } from "../../lib/error.ts";
import type { HttpRequest, HttpResponse, Peer } from "../../lib/listeners/http-server.ts";
import { type Log, truncateList } from "../../lib/log.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import type { Services } from "../../lib/services.ts";
import { type Access, authorizeWrite, hasWriteAccess, type Owner } from "./access.ts";
import { authorizeHost, normalizeDaemonTarget } from "./admin-router.ts";
import { listIgnoredFields, readJson } from "./body.ts";
import { TokenBucket } from "./bucket.ts";
import { UNKNOWN_PATH } from "./error-cause.ts";
import { type ErrorResponse, HttpError, internalErrorResponse, toErrorResponse } from "./http-error.ts";
import { RequestLimiter } from "./request-limiter.ts";
import { JSON_TYPE, matchesPath, type Route, type RouteResponse, readPathParameter, splitTarget } from "./route.ts";
import { withWarnings } from "./route-builders.ts";
import type { RequestCounter } from "./traffic.ts";

export interface ApplicationOptions extends Pick<Services, "log" | "clock"> {
  readonly routes: readonly Route[];
  readonly traffic: RequestCounter;
  readonly access: Access;
}

/** Handles a request from `peer`. Never rejects. */
export type Application = (request: HttpRequest, peer: Peer | undefined, client: string) => Promise<HttpResponse>;

/** Timeout for receiving the request body. */
const BODY_TIMEOUT_MS = 15_000;
/** Timeout for producing a response. It is long enough for slow writes to the allocation store. */
const RESPONSE_TIMEOUT_MS = 30_000;
/** The limits on warnings about ignored fields: names per warning, and the burst size and rate in the log. */
const MAX_FIELDS_SHOWN = 10;
const WARNING_BURST = 10;
const WARNINGS_PER_SECOND = 1 / 60;

const WRITE_METHODS: ReadonlySet<string> = new Set(["POST", "PUT", "DELETE"]);

/**
 * Headers for every response. They disable MIME sniffing, caching, framing and cross-origin reads. They also close each
 * connection, to avoid idle sockets.
 */
const HEADERS: Readonly<Record<string, string>> = {
  "Cache-Control": "no-store",
  Connection: "close",
  "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
  "Cross-Origin-Resource-Policy": "same-origin",
  "X-Content-Type-Options": "nosniff",
};

/** The state of one request. */
interface Exchange {
  readonly request: HttpRequest;
  readonly path: string;
  readonly query: URLSearchParams;
  /** The method and path, for error messages. */
  readonly tried: string;
  /** The owner of the client socket, set during authorization. */
  owner?: Owner;
  /** The parsed body, set once it has been read. */
  body?: unknown;
}

/** Creates the request handler, which adds access checks, limits, error handling and common headers to the routes. */
export function createApplication({ routes, traffic, access, clock, log }: ApplicationOptions): Application {
  const limiter = new RequestLimiter(clock);
  const reportIgnoredFields = createFieldReporter(clock, log);

  async function dispatch(exchange: Exchange, peer: Peer | undefined, client: string): Promise<RouteResponse> {
    const { request, query, tried } = exchange;
    const lookUpAndRecordOwner = (socket: Peer): Owner => {
      exchange.owner = access.ownerOf(socket);
      return exchange.owner;
    };
    authorizeHost(request, exchange.path, peer, access);
    using _admission = limiter.admit(client, tried);
    const route = findRoute(routes, exchange);
    // Authorize before reading the body, while the client socket still exists.
    if (route.method !== "GET") authorizeWrite(request, peer, { ...access, ownerOf: lookUpAndRecordOwner }, tried);
    const hasBody = (route.method === "POST" || route.method === "PUT") && !route.isPlaceholder;
    const reading = hasBody ? readJson(request, tried) : undefined;
    const acceptsGzip = /\bgzip\b/.test(request.headers.get("accept-encoding") ?? "");
    const body = await (reading &&
      withTimeLimit(BODY_TIMEOUT_MS, reading, clock, () => Promise.reject(bodyTimeoutError(tried))));
    exchange.body = body;
    const caller = { name: client, hasWriteAccess: () => hasWriteAccess(request, peer, access) };
    return await withTimeLimit(
      RESPONSE_TIMEOUT_MS,
      Promise.resolve(
        route.answer({ name: readPathParameter(exchange.path, route), query, body, acceptsGzip, caller }),
      ),
      clock,
      () => Promise.reject(responseTimeoutError(tried)),
    );
  }

  return async (request, peer, client) => {
    const exchange = createExchange(request, access);
    const matched = routes.find((route) => matchesPath(route, exchange.path));
    const response = await dispatch(exchange, peer, client)
      .catch((error: unknown) => translateError(handleError(error, exchange, log), matched))
      .then((result) => reportIgnoredFields(exchange, result));
    traffic.count(matched?.path ?? "none", response.status);
    // Log every write request and its outcome for auditing.
    if (WRITE_METHODS.has(request.method))
      log.info("asked for a change", {
        asked: exchange.tried,
        from: peer?.address,
        user: exchange.owner,
        status: response.status,
      });
    if (request.method !== "HEAD" || !(response.body instanceof ReadableStream)) return toHttpResponse(response);
    // A HEAD response has no body. Cancel the stream so that its producer does not wait for a reader.
    await response.body.cancel();
    return toHttpResponse({ ...response, body: "" });
  };
}

/** Extracts the raw path and query. The request target may be an absolute URL. */
function createExchange(request: HttpRequest, { adminRouter }: Access): Exchange {
  const [, target = ""] = /^(?:[a-z]+:\/\/[^/?#]*)?(.*)$/s.exec(request.url) ?? [];
  const parts = splitTarget(target);
  const { path, query } = adminRouter === undefined ? parts : normalizeDaemonTarget(parts);
  return { request, path, query, tried: `${request.method} ${path.slice(0, 100)}` };
}

/** Returns a function that reports a request's ignored fields in the response and in the log. */
function createFieldReporter(clock: Clock, log: Log): (exchange: Exchange, response: RouteResponse) => RouteResponse {
  const bucket = new TokenBucket(WARNING_BURST, WARNINGS_PER_SECOND, clock.monotonic());
  return ({ body, tried }, response) => {
    const fields = truncateList(listIgnoredFields(body), MAX_FIELDS_SHOWN);
    if (fields.length === 0) return response;
    if (bucket.take(clock.monotonic()) === 0) log.warn("unknown request fields ignored", { asked: tried, fields });
    return withWarnings(response, [`unknown fields ignored: ${fields.join(", ")}`]);
  };
}

function findRoute(routes: readonly Route[], { request, path, tried }: Exchange): Route {
  const matching = routes.filter((route) => matchesPath(route, path));
  if (matching.length === 0) {
    throw new HttpError(404, "not-found", {
      tried,
      reason: UNKNOWN_PATH,
      remedy: "use GET / to list the routes",
    });
  }
  const method = request.method === "HEAD" ? "GET" : request.method;
  const route = matching.find((each) => each.method === method);
  if (route !== undefined) return route;
  const allow = matching.flatMap((each) => (each.method === "GET" ? ["GET", "HEAD"] : [each.method])).join(", ");
  const refused = { tried, reason: `the method must be ${allow}`, remedy: "use GET / to list the routes" };
  throw new HttpError(405, "unsupported", refused, { Allow: allow });
}

function bodyTimeoutError(tried: string): NetError {
  const reason = `the request body was not received within ${BODY_TIMEOUT_MS / 1000} s`;
  return new HttpError(408, "timeout", { tried, reason, remedy: "check Content-Length and send the full body" });
}

function responseTimeoutError(tried: string): NetError {
  const reason = `the operation timed out after ${RESPONSE_TIMEOUT_MS / 1000} s but may still complete`;
  return new NetError("timeout", { tried, reason, remedy: "check the result before retrying" });
}

function handleError(error: unknown, { tried }: Exchange, log: Log): ErrorResponse {
  const expected = toErrorResponse(error);
  if (expected !== undefined) return expected;
  const problem = stackOf(error);
  log.error("request failed", { asked: tried, problem });
  return internalErrorResponse(tried);
}

function translateError(response: ErrorResponse, route: Route | undefined): RouteResponse {
  if (route?.dialect === undefined) return response;
  const { tried, said: reason, remedy } = response.body.error;
  const message = `cannot ${tried}${reason ? `: ${reason}` : ""}${remedy ? `; ${remedy}` : ""}`;
  return { ...response, body: { ...route.dialect.describeError(response.status, message), ...response.body } };
}

function toHttpResponse({ status, body, contentType, headers }: RouteResponse): HttpResponse {
  const isPlain = typeof body === "string" || body instanceof Blob || body instanceof ReadableStream;
  const type = isPlain ? (contentType ?? "text/plain; charset=utf-8") : JSON_TYPE;
  return {
    body: isPlain ? body : JSON.stringify(body),
    status,
    headers: { ...HEADERS, "Content-Type": type, ...headers },
  };
}
