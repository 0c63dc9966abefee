import type { HttpResponse } from "../../lib/clients/http.ts";
import { readWhole } from "../../lib/clients/stream.ts";
import { NetError, wrapError } from "../../lib/error.ts";
import { parseLargeJson } from "../../lib/formats/large-json.ts";
import { readMember } from "../../lib/formats/lenient-json.ts";
import { MarathonUrls, type MarathonUrlsOptions } from "./marathon-urls.ts";

/** All applications with their tasks, health results and readiness results. */
export const APPS_PATH = "/v2/apps?embed=apps.tasks&embed=apps.readiness&embed=apps.deployments";

const REQUEST_TIMEOUT_MS = 46_000;
const MAX_BYTES = 256 << 20;
const MAX_ERROR_BYTES = 64 << 10;
const MAX_REDIRECTS = 3;

export interface MarathonCredentials {
  /** Returns the Authorization header, if any. Rejects if a login fails. */
  readonly authorization: (signal: AbortSignal) => Promise<string | undefined>;
  /** Discards a cached token that Marathon rejected. */
  readonly discard?: () => void;
  /** The suggested fix for status 401 or 403. */
  readonly remedy: string;
}

export interface MarathonApiOptions extends Pick<MarathonUrlsOptions, "urls" | "clock"> {
  /** Sends a GET request without following redirects. */
  readonly get: (url: string, headers: Readonly<Record<string, string>>, signal: AbortSignal) => Promise<HttpResponse>;
  readonly credentials: MarathonCredentials;
}

/** An HTTP client for Marathon. Its methods reject with a NetError. */
export class MarathonApi {
  readonly #options: MarathonApiOptions;
  readonly #urls: MarathonUrls;

  constructor(options: MarathonApiOptions) {
    this.#options = options;
    // Any status proves that the server is reachable, so a probe needs no credentials.
    this.#urls = new MarathonUrls({ ...options, probe: (base, signal) => options.get(`${base}/ping`, {}, signal) });
  }

  /** Reads a JSON document from the first URL that responds, starting with the URL that responded last. */
  readJson(path: string, stop?: AbortSignal): Promise<unknown> {
    return this.#urls.tryEach(async (base, abort) => {
      const url = `${base}${path}`;
      const signal = AbortSignal.any([abort, AbortSignal.timeout(REQUEST_TIMEOUT_MS)]);
      try {
        return await parseBody(await this.#request(base, path, "application/json", signal), url);
      } catch (error) {
        throw wrapError(error, "unavailable", `GET ${url}`);
      }
    }, stop);
  }

  /** The stream fails if a later request finds that its URL is down. */
  async openStream(path: string, stop: AbortSignal): Promise<AsyncIterable<Uint8Array>> {
    const open = (base: string, signal: AbortSignal) => this.#request(base, path, "text/event-stream", signal);
    return (await this.#urls.tryCurrent(open, stop)).body;
  }

  /** Follows redirects. After a redirect to an untrusted server, no further request carries credentials. */
  async #request(base: string, path: string, accept: string, signal: AbortSignal): Promise<HttpResponse> {
    let url = new URL(`${base}${path}`);
    let isTrusted = true;
    for (let count = 0; ; count++) {
      const response = await this.#send(url.href, accept, isTrusted, signal);
      if (response.status === 200) return response;
      // Reading the body releases the connection.
      await readWhole(response.body, MAX_ERROR_BYTES);
      const location = response.status >= 300 && response.status < 400 ? response.header("location") : undefined;
      if (location === undefined || count === MAX_REDIRECTS) throw this.#statusError(url, response.status, isTrusted);
      const target = parseRedirect(url, location);
      isTrusted &&= await this.#isTrusted(base, url, target, signal);
      url = target;
    }
  }

  async #send(url: string, accept: string, isTrusted: boolean, signal: AbortSignal): Promise<HttpResponse> {
    const { get, credentials } = this.#options;
    const authorization = isTrusted ? await credentials.authorization(signal) : undefined;
    return get(url, { accept, ...(authorization !== undefined && { authorization }) }, signal);
  }

  /** Trusts the configured URLs, an upgrade to HTTPS on the same host, and the leader that Marathon itself names. */
  async #isTrusted(base: string, from: URL, target: URL, signal: AbortSignal): Promise<boolean> {
    const origins = [from.origin, ...this.#options.urls.map((url) => new URL(url).origin)];
    if (origins.includes(target.origin)) return true;
    if (from.protocol !== target.protocol && from.hostname === target.hostname) return true;
    const url = `${base}/v2/leader`;
    try {
      const response = await this.#send(url, "application/json", true, signal);
      const leader = readMember(await parseBody(response, url), "leader");
      return response.status === 200 && URL.parse(`${target.protocol}//${String(leader)}`)?.origin === target.origin;
    } catch {
      return false;
    }
  }

  #statusError(url: URL, status: number, isTrusted: boolean): NetError {
    const { credentials } = this.#options;
    const failure = { tried: `GET ${url.href}`, reason: `status ${status}` };
    if (status !== 401 && status !== 403) return new NetError(status === 404 ? "not-found" : "unavailable", failure);
    if (isTrusted && status === 401) credentials.discard?.();
    const remedy = isTrusted
      ? credentials.remedy
      : `credentials are not sent to this redirect target; if you trust ${url.origin}, add it to the Marathon URLs`;
    return new NetError("permission", { ...failure, remedy });
  }
}

function parseRedirect(from: URL, location: string): URL {
  const target = URL.parse(location, from.href);
  if (target?.protocol === "https:" || (target?.protocol === "http:" && from.protocol === "http:")) {
    // Errors quote the URL.
    target.username = "";
    target.password = "";
    return target;
  }
  throw new NetError("invalid", {
    tried: `GET ${from.href}`,
    reason: target?.protocol === "http:" ? `redirect from HTTPS to ${target.origin}` : "redirect to an invalid URL",
    remedy: "configure the URL of each Marathon instance directly",
  });
}

async function parseBody({ body }: HttpResponse, url: string): Promise<unknown> {
  const bytes = await readWhole(body, MAX_BYTES);
  const tried = `GET ${url}`;
  if (bytes === undefined)
    throw new NetError("exhausted", { tried, reason: `the response exceeds ${MAX_BYTES} bytes` });
  try {
    return await parseLargeJson(bytes);
  } catch {
    const remedy = "check that the URL points to Marathon";
    throw new NetError("invalid", { tried, reason: "the response is not JSON", remedy });
  }
}

/** Reads all applications. A response without a list is an error, because it does not mean "no applications". */
export async function readApps(api: Pick<MarathonApi, "readJson">, stop?: AbortSignal): Promise<unknown[]> {
  const apps = readMember(await api.readJson(APPS_PATH, stop), "apps");
  if (Array.isArray(apps)) return apps;
  throw new NetError("invalid", {
    tried: "read Marathon's applications",
    reason: "the response has no application list",
    remedy: "check that the URL points to Marathon",
  });
}
