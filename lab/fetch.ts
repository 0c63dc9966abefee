import { Resolver } from "node:dns/promises";
import { tryParseIp } from "../lib/address.ts";
import { fetchResponse } from "../lib/clients/http.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { readString } from "../lib/formats/lenient-json.ts";
import { formatHost } from "../lib/net/endpoint.ts";

/** The result of an HTTP request. */
export interface FetchResult {
  readonly status: number;
  readonly bytes: number;
  readonly milliseconds: number;
  /** The start of the body, for text responses. */
  readonly text: string | undefined;
}

const TEXT_SHOWN = 2000;
const RETRY_MS = 50;
const RESOLVE_MS = 2000;

/**
 * Resolves the URL's hostname with the DNS server `server`, preferring IPv4. Returns a URL that contains the first
 * address. Throws `not-found`.
 */
export async function resolveUrl(server: string, url: URL): Promise<URL> {
  if (tryParseIp(url.hostname.replace(/^\[|\]$/g, "")) !== undefined) return url;
  const resolver = new Resolver({ timeout: RESOLVE_MS, tries: 4 });
  resolver.setServers([server]);
  const errors: string[] = [];
  for (const query of [() => resolver.resolve4(url.hostname), () => resolver.resolve6(url.hostname)]) {
    const [address] = await query().catch((error: unknown) => {
      errors.push(messageOf(error));
      return [];
    });
    if (address !== undefined) return replaceHostname(url, address);
  }
  throw new NetError("not-found", {
    tried: `resolve ${url.hostname} using ${server}`,
    reason: errors.join("; "),
    remedy: "see `dcos-net dns query`",
  });
}

export function replaceHostname(url: URL, address: string): URL {
  const replaced = new URL(url);
  replaced.hostname = formatHost(address);
  return replaced;
}

/**
 * Requests `url` with the Host header `host` and reads the entire response. Retries refused connections for `waitMs` to
 * let a server start. Throws `unavailable` after `limitMs` without a response. `ca` holds trusted PEM certificates.
 */
export async function fetchOnce(
  url: URL,
  limitMs: number,
  waitMs: number,
  host = url.host,
  ca?: string,
): Promise<FetchResult> {
  const deadline = performance.now() + waitMs;
  for (;;) {
    const start = performance.now();
    try {
      // The URL may contain an IP address instead of the certificate's hostname.
      const tls = { serverName: new URL(`https://${host}`).hostname, ...(ca !== undefined && { ca }) };
      // Use a new connection for each request, so that connection setup is tested too.
      const options = { keepalive: false, headers: { host }, ...(url.protocol === "https:" && { tls }) };
      const response = await fetchResponse(url.href, { ...options, proxy: "never" }, AbortSignal.timeout(limitMs));
      const { bytes, text } = await readBody(response);
      return { status: response.status, bytes, milliseconds: performance.now() - start, text };
    } catch (error) {
      if (performance.now() >= deadline || readString(error, "code") !== "ECONNREFUSED") {
        throw new NetError("unavailable", {
          tried: `fetch ${url.href}`,
          reason: messageOf(error),
          remedy: "run `dcos-net lab status` to list the running containers",
          cause: error,
        });
      }
      await Bun.sleep(RETRY_MS);
    }
  }
}

async function readBody(response: Response): Promise<{ bytes: number; text: string | undefined }> {
  const isText = response.headers.get("content-type")?.startsWith("text/") === true;
  let bytes = 0;
  let text = "";
  const decoder = new TextDecoder();
  for await (const chunk of response.body ?? []) {
    bytes += chunk.length;
    if (isText && text.length < TEXT_SHOWN) text += decoder.decode(chunk, { stream: true });
  }
  return { bytes, text: isText ? text.slice(0, TEXT_SHOWN) : undefined };
}

/** Formats a result as `200  10485760 bytes  0.123 s  81.3 MB/s`. */
export function formatFetchResult({ status, bytes, milliseconds }: FetchResult): string {
  const seconds = milliseconds / 1000;
  return `${status}  ${bytes} bytes  ${seconds.toFixed(3)} s  ${(bytes / 1e6 / seconds).toFixed(1)} MB/s`;
}
