import { fetchText, type TextResponse } from "../../lib/clients/http.ts";
import { type ErrorCode, messageOf, NetError } from "../../lib/error.ts";
import { readMember, readString } from "../../lib/formats/lenient-json.ts";
import { formatHostPort } from "../../lib/net/endpoint.ts";

export interface ApiAddress {
  readonly address: string;
  readonly port: number;
}

/** A parsed response, with the headers that identify the server. */
interface ParsedResponse {
  readonly tried: string;
  readonly headers: Headers;
  readonly answer: unknown;
}

/** Longer than the server's own response timeout. */
const REQUEST_TIMEOUT_MS = 60_000;
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;

/**
 * Sends a request to the agent, using POST if `body` is given. Rethrows API errors as NetErrors. Throws `unavailable`
 * if the connection fails, or `unsupported` if the server is not an agent.
 */
export async function requestApi(at: ApiAddress, path: string, body?: object, timeoutMs?: number): Promise<unknown> {
  const { tried, headers, answer } = await requestAnyDaemon(at, path, body, timeoutMs);
  if (isLegacyDaemon(headers)) throw legacyDaemonError(tried);
  // The agent sends this header in every response.
  if (headers.get("x-content-type-options") !== "nosniff") throw notAnAgentError(tried, "unexpected response headers");
  // Commands act on nodes. The agent lists unmigrated hosts only for DC/OS's clients.
  if (path === "/v1/nodes" && Array.isArray(answer)) return answer.filter((entry) => entry?.unmigrated !== true);
  return answer;
}

/**
 * Like `requestApi`, but also accepts the legacy DC/OS daemon, which shares the port and some paths but returns
 * different responses.
 */
export async function requestAnyDaemon(
  at: ApiAddress,
  path: string,
  body?: object,
  timeoutMs?: number,
): Promise<ParsedResponse> {
  const endpoint = formatHostPort(at.address, at.port);
  const tried = `query the agent at ${endpoint}`;
  const { status, headers, text } = await exchange(at, path, body, timeoutMs).catch((cause: unknown) => {
    throw connectionError(tried, cause);
  });
  // The legacy daemon lacks most routes, and its errors are not JSON.
  if (status !== 200 && isLegacyDaemon(headers)) throw legacyDaemonError(tried);
  const answer = parse(text, tried);
  if (status === 200) return { tried, headers, answer };
  throw decodeError(answer) ?? notAnAgentError(tried, `status ${status}`);
}

/** Fetches all pages of a list and concatenates their entries. Undefined filters are omitted. */
export async function requestAllPages<P extends { readonly next?: string }, T>(
  at: ApiAddress,
  path: string,
  filters: Readonly<Record<string, string | undefined>>,
  entriesOf: (page: P) => readonly T[],
): Promise<T[]> {
  const query = new URLSearchParams({ limit: "1000" });
  for (const [key, value] of Object.entries(filters)) if (value !== undefined) query.set(key, value);
  const entries: T[] = [];
  for (;;) {
    const page = (await requestApi(at, `${path}?${query}`)) as P;
    entries.push(...entriesOf(page));
    if (page.next === undefined) return entries;
    query.set("after", page.next);
  }
}

/** Returns the raw response for any status. Rejects if the request fails or the response is too large. */
export function exchange(
  { address, port }: ApiAddress,
  path: string,
  body?: object,
  timeoutMs = REQUEST_TIMEOUT_MS,
): Promise<TextResponse> {
  return fetchText(`http://${formatHostPort(address, port)}${path}`, {
    proxy: "never",
    timeoutMs,
    maxBytes: MAX_RESPONSE_BYTES,
    keepalive: false,
    decompress: false,
    ...(body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) }),
  });
}

function parse(text: string, tried: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw notAnAgentError(tried, "the response is not JSON");
  }
}

/** Returns the NetError encoded in a response body, if any. */
function decodeError(answer: unknown): NetError | undefined {
  const error = readMember(answer, "error");
  const [code, tried, reason, remedy] = ["code", "tried", "said", "remedy"].map((key) => readString(error, key));
  if (code === undefined || tried === undefined) return undefined;
  return new NetError(code as ErrorCode, {
    tried,
    ...(reason !== undefined && { reason }),
    ...(remedy !== undefined && { remedy }),
  });
}

const CONNECTION_ERRORS = new Map<unknown, string>([
  ["ECONNREFUSED", "connection refused"],
  ["ETIMEDOUT", "the request timed out"],
]);

function connectionError(tried: string, cause: unknown): NetError {
  return new NetError("unavailable", {
    tried,
    reason: CONNECTION_ERRORS.get(readString(cause, "code")) ?? messageOf(cause),
    remedy:
      "check that the agent is running with `dcos-net status`, and check its API address with `dcos-net config show`",
    cause,
  });
}

export function isLegacyDaemon(headers: Headers): boolean {
  return headers.get("server") === "Cowboy";
}

function legacyDaemonError(tried: string): NetError {
  return new NetError("unsupported", {
    tried,
    reason: "the server is the legacy DC/OS dcos-net daemon",
    remedy: "run `dcos-net migrate plan` to plan this host's migration, or use --api to query a migrated host",
  });
}

function notAnAgentError(tried: string, reason: string): NetError {
  return new NetError("unsupported", {
    tried,
    reason: `${reason}; the server is not a dcos-net agent`,
    remedy: "specify the agent's address with --api, or set api_address and api_port",
  });
}
