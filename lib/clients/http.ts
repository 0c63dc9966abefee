import { isLoopback, tryParseIp } from "../address.ts";
import { messageOf, NetError } from "../error.ts";
import { readString } from "../formats/lenient-json.ts";
import { readWhole } from "./stream.ts";

export interface FetchOptions extends Omit<BunFetchRequestInit, "proxy" | "redirect" | "signal"> {
  /**
   * When to use `http_proxy` and `https_proxy`: `never` for the cluster's servers, whose credentials a proxy must not
   * see, or `environment` for internet servers (except on loopback).
   */
  readonly proxy: "never" | "environment";
}

const MAX_TLS_FILE_BYTES = 4 << 20;

/** Sends a request without following redirects. Resolves when the headers arrive. `signal` also aborts the body. */
export function fetchResponse(url: string, { proxy, ...rest }: FetchOptions, signal: AbortSignal): Promise<Response> {
  const options = { ...rest, signal, redirect: "manual" } as const;
  return fetch(url, proxy === "never" || isLocal(new URL(url)) ? { ...options, proxy: false } : options);
}

export interface TextResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

/**
 * Reads a whole response with any status. Rejects with an Error whose message is only the reason, and whose `code` is
 * `ETIMEDOUT`, `EMSGSIZE` or the code of the connection error.
 */
export async function fetchText(
  url: string,
  { timeoutMs, maxBytes, ...options }: FetchOptions & { readonly timeoutMs: number; readonly maxBytes: number },
): Promise<TextResponse> {
  const failure = (reason: string, code?: string) => Object.assign(new Error(reason), { code });
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    // Disable Bun's idle timeout, which may be shorter than the deadline.
    const { status, headers, body } = await fetchResponse(url, { ...options, timeout: false }, signal);
    const bytes = await readWhole(body, maxBytes);
    if (bytes !== undefined) return { status, headers, text: new TextDecoder().decode(bytes) };
  } catch (error) {
    if (signal.aborted) throw failure(`no response within ${timeoutMs / 1000} s`, "ETIMEDOUT");
    throw failure(describeFailure(error, url), readString(error, "code"));
  }
  throw failure(`the response is larger than ${maxBytes} bytes`, "EMSGSIZE");
}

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
  /**
   * Reverse lookup. Masters are discovered by address, but their certificates contain hostnames. If `caFile` is set, a
   * certificate may match any of the returned names.
   */
  readonly namesOf?: (address: string) => Promise<readonly string[]>;
}

/** Suggested fixes, which name the caller's settings. */
export interface HttpRemedies {
  readonly tlsFile: string;
  readonly connection: (error: unknown) => string | undefined;
}

/** Creates a streaming client that uses no proxy. Its requests reject with a NetError. */
export function createHttpClient(tls: TlsOptions, remedies: HttpRemedies): HttpSend {
  /** The certificate name that matched for each address. */
  const names = new Map<string, string>();
  const send: HttpSend = async (request) => {
    if (!request.url.startsWith("https:")) return openStream(request);
    const host = readHost(new URL(request.url));
    const options = await loadTlsFiles(tls, remedies.tlsFile);
    const serverName = names.get(host);
    try {
      return await openStream(request, { ...options, ...(serverName !== undefined && { serverName }) });
    } catch (error) {
      const isByAddress = tls.caFile !== undefined && tryParseIp(host) !== undefined;
      if (readString(error, "code") !== "ERR_TLS_CERT_ALTNAME_INVALID" || !isByAddress) throw error;
      const found = await sendByName(request, options, (await tls.namesOf?.(host)) ?? []);
      if (found === undefined) throw error;
      names.set(host, found.name);
      return found.answer;
    }
  };
  return (request) =>
    send(request).catch((error) => Promise.reject(requestError(request, error, remedies.connection(error))));
}

/** Tries each TLS server name and returns the first response. */
async function sendByName(request: HttpRequest, options: Bun.TLSOptions, names: readonly string[]) {
  for (const name of names) {
    const answer = await openStream(request, { ...options, serverName: name }).catch(() => undefined);
    if (answer !== undefined) return { name, answer };
  }
  return undefined;
}

async function openStream({ url, signal, ...request }: HttpRequest, tls?: Bun.TLSOptions): Promise<HttpResponse> {
  const { status, headers, body } = await fetchResponse(
    url,
    { ...request, ...(tls && { tls }), proxy: "never" },
    signal,
  );
  return { status, header: (name) => headers.get(name) ?? undefined, body: body ?? emptyBody() };
}

async function* emptyBody(): AsyncGenerator<Uint8Array> {}

export async function loadTlsFiles({ caFile, certFile, keyFile, verify = true }: TlsOptions, remedy: string) {
  const read = async (path: string | undefined): Promise<string | undefined> => {
    try {
      return path === undefined ? undefined : await Bun.file(path).slice(0, MAX_TLS_FILE_BYTES).text();
    } catch (cause) {
      throw new NetError("io", { tried: `read ${path} for TLS`, reason: messageOf(cause), remedy, cause });
    }
  };
  const [ca, cert, key] = await Promise.all([caFile, certFile, keyFile].map(read));
  return {
    rejectUnauthorized: verify,
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
  };
}

/** Converts a connection error to a NetError `unavailable`. Returns a NetError unchanged. */
export function requestError(request: Pick<HttpRequest, "method" | "url">, cause: unknown, remedy?: string): NetError {
  if (cause instanceof NetError) return cause;
  const tried = `${request.method} ${request.url}`;
  return new NetError("unavailable", {
    tried,
    reason: describeFailure(cause, request.url),
    cause,
    ...(remedy && { remedy }),
  });
}

/** Returns the message without Bun's debugging hint, and without guesses such as "Was there a typo in the url?". */
function describeFailure(error: unknown, url: string): string {
  const code = readString(error, "code");
  if (code !== undefined && messageOf(error).endsWith("?")) return `connect ${code} ${new URL(url).host}`;
  return messageOf(error).replace(/ For more information, pass `verbose: true`.*$/s, "");
}

export function isCertificateError(error: unknown): boolean {
  return /CERT|SIGNATURE/.test(readString(error, "code") ?? "");
}

function isLocal(url: URL): boolean {
  const ip = tryParseIp(readHost(url));
  return ip === undefined ? url.hostname === "localhost" : isLoopback(ip);
}

function readHost({ hostname }: URL): string {
  return hostname.replace(/^\[(.*)\]$/, "$1");
}
