import { tryParseIp } from "../../lib/address.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { readWhole } from "../../lib/stream.ts";
import { ProxyFallback } from "./proxy-fallback.ts";

/** The remedy for responses that Mesos has filtered. They have status 200. */
export const VIEW_PERMISSIONS =
  "allow view_frameworks, view_tasks and view_executors for the principal in mesos_token_file";

export interface HttpRequest {
  readonly method: "GET" | "POST";
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
  /** Aborts the request, including reading the response body. */
  readonly signal: AbortSignal;
}

export interface HttpResponse {
  readonly status: number;
  /** Value of a header, by its lower-case name. */
  readonly header: (name: string) => string | undefined;
  /** Body chunks. Can be iterated only once. */
  readonly body: AsyncIterable<Uint8Array>;
}

/** Sends a request without following redirects. Resolves when the headers arrive; rejects on failure or abort. */
export type HttpSend = (request: HttpRequest) => Promise<HttpResponse>;

export interface TlsOptions {
  /** PEM file of trusted CA certificates, read for each request. Defaults to the system CAs. */
  readonly caFile?: string;
  /** PEM files with the client certificate and key, read for each request. */
  readonly certFile?: string;
  readonly keyFile?: string;
  /** If false, the server is not authenticated. Default: true. */
  readonly verify?: boolean;
  /** The name that the certificate must contain, if the URL contains an address that the caller has resolved. */
  readonly serverName?: string;
  /**
   * Reverse lookup. Masters are discovered by address, but their certificates contain hostnames. If `caFile` is set, a
   * certificate may match any of the returned names.
   */
  readonly namesOf?: (address: string) => Promise<readonly string[]>;
}

/** All clients share the routes, which depend only on the host and its environment. */
const transport = new ProxyFallback(systemClock);

/** Creates an HTTP client that applies `tls` to HTTPS requests. */
export function createHttpClient(tls: TlsOptions = {}): HttpSend {
  /** The certificate name that matched for each address. */
  const names = new Map<string, string>();
  return async (request) => {
    if (!request.url.startsWith("https:")) return send(request);
    const host = new URL(request.url).hostname.replace(/^\[(.*)\]$/, "$1");
    const options = await loadTlsFiles(tls);
    const serverName = names.get(host) ?? tls.serverName;
    try {
      return await send(request, { ...options, ...(serverName !== undefined && { serverName }) });
    } catch (error) {
      const isByAddress = tls.caFile !== undefined && tryParseIp(host) !== undefined;
      if (errorCode(error) !== "ERR_TLS_CERT_ALTNAME_INVALID" || !isByAddress) throw error;
      const found = await sendByName(request, options, (await tls.namesOf?.(host)) ?? []);
      if (found === undefined) throw error;
      names.set(host, found.name);
      return found.answer;
    }
  };
}

/** Tries each TLS server name and returns the first response. */
async function sendByName(request: HttpRequest, options: TlsContent, names: readonly string[]) {
  for (const name of names) {
    const answer = await send(request, { ...options, serverName: name }).catch(() => undefined);
    if (answer !== undefined) return { name, answer };
  }
  return undefined;
}

async function send({ method, url, headers, body, signal }: HttpRequest, tls?: TlsContent): Promise<HttpResponse> {
  const options = { method, headers, signal, redirect: "manual" } as const;
  const response = await transport.fetch(url, { ...options, ...(body !== undefined && { body }), ...(tls && { tls }) });
  return {
    status: response.status,
    header: (name) => response.headers.get(name) ?? undefined,
    body: response.body ?? emptyBody(),
  };
}

/** Request settings shared by all calls from one source. */
export interface Caller {
  readonly http: HttpSend;
  readonly clock: Clock;
  /**
   * Returns the Authorization header, if any: `token=…` (DC/OS), `Bearer …` or `Basic …`. Called for each request so
   * that credentials can rotate.
   */
  readonly authorization?: () => string | undefined;
  readonly userAgent?: string;
}

/** Calls the Mesos v1 API. Throws a NetError `unavailable` if no headers arrive within `timeoutMs`. */
export async function callMesos(
  caller: Caller,
  call: {
    readonly url: string;
    readonly type: string;
    readonly fields?: object;
    readonly timeoutMs: number;
    readonly signal: AbortSignal;
  },
): Promise<HttpResponse> {
  return sendRequest(caller, { method: "POST", body: JSON.stringify({ type: call.type, ...call.fields }), ...call });
}

/** Sends a request with the same header timeout as {@link callMesos}. */
export async function sendRequest(
  caller: Caller,
  request: Pick<HttpRequest, "method" | "url" | "body" | "signal"> & { readonly timeoutMs: number },
): Promise<HttpResponse> {
  const authorization = caller.authorization?.();
  const headers = {
    accept: "application/json",
    ...(request.body !== undefined && { "content-type": "application/json" }),
    ...(caller.userAgent !== undefined && { "user-agent": caller.userAgent }),
    ...(authorization !== undefined && { authorization }),
  };
  const timeout = new AbortController();
  const cancel = caller.clock.schedule(request.timeoutMs, () =>
    timeout.abort(new Error(`no answer within ${request.timeoutMs} ms`)),
  );
  const signal = AbortSignal.any([request.signal, timeout.signal]);
  const { method, url, body } = request;
  try {
    return await caller.http({ method, url, headers, signal, ...(body !== undefined && { body }) });
  } catch (error) {
    if (error instanceof NetError) throw error;
    const reason = timeout.signal.aborted ? messageOf(timeout.signal.reason) : fetchErrorMessage(error);
    const remedy = REMEDIES[errorCode(error) ?? ""];
    throw new NetError("unavailable", {
      tried: `${method} ${url}`,
      said: reason,
      cause: error,
      ...(remedy && { remedy }),
    });
  } finally {
    cancel();
  }
}

/** Reads the body. Stops and throws a NetError `exhausted` if it exceeds `limit` bytes. */
export async function readBody(answer: HttpResponse, url: string, limit: number): Promise<Uint8Array> {
  const bytes = await readWhole(answer.body, limit);
  if (bytes !== undefined) return bytes;
  const remedy = "lower the Mesos --max_completed_… flags to retain less history";
  throw new NetError("exhausted", { tried: `read the response from ${url}`, said: `more than ${limit} bytes`, remedy });
}

const SHOWN_BYTES = 300;

/** Converts a non-200 response to an error that quotes the start of the body. */
export async function readHttpError(answer: HttpResponse, url: string): Promise<NetError> {
  const body = await readStart(answer);
  const reason = `HTTP ${answer.status}${body === "" ? "" : `: ${body}`}`;
  if (answer.status === 401 || answer.status === 403) {
    return new NetError("permission", {
      tried: `call ${url}`,
      said: reason,
      remedy: "put valid Mesos credentials in the file named by mesos_token_file",
    });
  }
  const remedy =
    answer.status < 500
      ? "check that the URL points to Mesos: an agent for mesos_agent, or a master for mesos_master"
      : "check the Mesos log on that host; the request is retried automatically";
  return new NetError("unavailable", { tried: `call ${url}`, said: reason, remedy });
}

async function readStart(answer: HttpResponse): Promise<string> {
  let text = "";
  const decoder = new TextDecoder();
  try {
    for await (const part of answer.body) {
      text += decoder.decode(part.subarray(0, SHOWN_BYTES), { stream: true });
      if (text.length >= SHOWN_BYTES) break;
    }
  } catch {
    // A truncated body is acceptable, because the status identifies the failure.
  }
  return text.slice(0, SHOWN_BYTES).replace(/\s+/g, " ").trim();
}

interface TlsContent {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly rejectUnauthorized: boolean;
  readonly serverName?: string;
}

async function loadTlsFiles({ caFile, certFile, keyFile, verify = true }: TlsOptions): Promise<TlsContent> {
  const [ca, cert, key] = await Promise.all([caFile, certFile, keyFile].map(readPemFile));
  return {
    rejectUnauthorized: verify,
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
  };
}

async function readPemFile(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined;
  try {
    return await Bun.file(path).text();
  } catch (error) {
    const remedy = "create the file, or correct mesos_ca_file, mesos_cert_file or mesos_key_file";
    throw new NetError("io", { tried: `read ${path} for TLS`, said: messageOf(error), remedy, cause: error });
  }
}

const CA_REMEDY = "set mesos_ca_file to the certificate of the CA that signed the Mesos certificates";

/** Suggested fixes by fetch error code. */
const REMEDIES: Readonly<Record<string, string>> = {
  ECONNREFUSED: "check that Mesos is running at that address",
  ConnectionRefused: "check that Mesos is running at that address",
  ERR_TLS_CERT_ALTNAME_INVALID: "set mesos_master to URLs with the hostnames in the masters' certificates",
  DEPTH_ZERO_SELF_SIGNED_CERT: CA_REMEDY,
  SELF_SIGNED_CERT_IN_CHAIN: CA_REMEDY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: CA_REMEDY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: CA_REMEDY,
};

function errorCode(error: unknown): string | undefined {
  return error instanceof Error && "code" in error && typeof error.code === "string" ? error.code : undefined;
}

/** Returns the message without Bun's debugging hint. */
export function fetchErrorMessage(error: unknown): string {
  return messageOf(error).replace(/ For more information, pass `verbose: true`.*$/s, "");
}

async function* emptyBody(): AsyncGenerator<Uint8Array> {}
