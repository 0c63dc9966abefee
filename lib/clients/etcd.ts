import * as v from "valibot";
import { type ErrorCode, messageOf, NetError, tryOr } from "../error.ts";
import { readMember, readString } from "../formats/lenient-json.ts";
import { validate } from "../formats/schema.ts";
import type { EtcdUrl } from "./etcd-url.ts";
import { fetchText, loadTlsFiles } from "./http.ts";

const MAX_RESPONSE_BYTES = 64 << 20;
const MAX_REASON_LENGTH = 200;
const REMEDIES: Readonly<Partial<Record<ErrorCode, string>>> = {
  permission: "check the URL's user and password, and that the user's role can read and write the path as a prefix",
  exhausted: "compact and defragment etcd, and disarm its alarm",
  unavailable:
    "check that the etcd members are running and have a quorum, and that the URL has ca=FILE if they use TLS, and a client certificate if they require one",
};

export interface EtcdRequest<T> {
  readonly tried: string;
  /** Below `/v3/`, such as `kv/range`. */
  readonly path: string;
  readonly body: object;
  readonly response: v.GenericSchema<unknown, T>;
  /** For each member. */
  readonly timeoutMs: number;
  /** If false, a request that one member may have received is not sent to another. */
  readonly isRepeatable: boolean;
}

/**
 * A client for the JSON gateway that etcd 3.4 and later serve on their client port. The gRPC libraries would load
 * protocol files at run time, which a single executable does not have. The client stays with one member until it fails.
 */
export class EtcdClient {
  readonly #url: EtcdUrl;
  readonly #tls: Bun.TLSOptions | undefined;
  #current = 0;
  #token: string | undefined;

  private constructor(url: EtcdUrl, tls: Bun.TLSOptions | undefined) {
    this.#url = url;
    this.#tls = tls;
  }

  /** Reads the TLS files. */
  static async open(url: EtcdUrl): Promise<EtcdClient> {
    const remedy = "copy the files in the etcd URL to every master, and to each node before you promote it";
    const tls = url.tls && (await loadTlsFiles(url.tls, remedy));
    for (const name of ["ca", "cert", "key"] as const) {
      const label = name === "key" ? "PRIVATE KEY" : "CERTIFICATE";
      if (tls?.[name]?.includes(`${label}-----`) === false)
        throw new NetError("invalid", {
          tried: "use TLS with etcd",
          reason: `the file ${name}= has no ${label.toLowerCase()} in PEM format`,
        });
    }
    return new EtcdClient(url, tls);
  }

  /** Tries each member at most once. Rejects with a NetError. */
  async call<T>(request: EtcdRequest<T>, signal?: AbortSignal): Promise<T> {
    const { servers } = this.#url;
    const first = this.#current;
    const reasons: string[] = [];
    for (const index of servers.keys().map((offset) => (first + offset) % servers.length)) {
      if (signal?.aborted) break;
      try {
        const response = await this.#callMember(servers[index] ?? "", request);
        this.#current = index;
        return response;
      } catch (error) {
        if (!(error instanceof NetError) || error.code !== "unavailable") throw error;
        this.#current = (index + 1) % servers.length;
        reasons.push(`${servers[index]}: ${error.reason}`);
        if (!request.isRepeatable && readString(error.cause, "code") !== "ECONNREFUSED") break;
      }
    }
    throw etcdError("unavailable", request.tried, reasons.join("; ") || "the request was canceled");
  }

  /** A token ends when it expires, when its member restarts, and when an operator edits a user or role. */
  async #callMember<T>(server: string, request: EtcdRequest<T>): Promise<T> {
    const { credentials } = this.#url;
    if (credentials === undefined) return this.#post(server, request);
    if (this.#token !== undefined) {
      try {
        return await this.#post(server, request, this.#token);
      } catch (error) {
        if (!(error instanceof NetError) || error.code !== "permission") throw error;
      }
    }
    const colon = credentials.indexOf(":");
    const { token } = await this.#post(server, {
      ...request,
      path: "auth/authenticate",
      body: { name: credentials.slice(0, colon), password: credentials.slice(colon + 1) },
      response: v.object({ token: v.pipe(v.string(), v.regex(/^[!-~]+$/, "expected a token")) }),
    });
    this.#token = token;
    return this.#post(server, request, token);
  }

  async #post<T>(
    server: string,
    { tried, path, body, response, timeoutMs }: EtcdRequest<T>,
    token?: string,
  ): Promise<T> {
    const tls = this.#tls;
    const { status, text } = await fetchText(`${tls ? "https" : "http"}://${server}/v3/${path}`, {
      method: "POST",
      // With `hasleader`, a member without a quorum fails at once.
      headers: { "Grpc-Metadata-hasleader": "true", ...(token && { Authorization: token }) },
      body: JSON.stringify(body),
      ...(tls && { tls }),
      proxy: "never",
      timeoutMs,
      maxBytes: MAX_RESPONSE_BYTES,
    }).catch((error: unknown) => {
      throw etcdError("unavailable", tried, messageOf(error), error);
    });
    // A streaming method responds with status 200 and one line for each message.
    const json: unknown = tryOr(() => JSON.parse(text.split("\n", 1)[0] ?? ""), undefined);
    const failure = readString(json, "message") ?? readString(readMember(json, "error"), "message");
    if (status === 200 && failure === undefined)
      return validate(response, json, (reason) => etcdError("unavailable", tried, `unexpected response: ${reason}`));
    const reason = (failure ?? `HTTP status ${status}: ${text.trim()}`).slice(0, MAX_REASON_LENGTH);
    if (reason.includes("CommonName")) {
      const remedy = "while etcd has users, use a client certificate without a common name, and a user and password";
      throw new NetError("permission", { tried, reason: "etcd rejects the client certificate's common name", remedy });
    }
    throw etcdError(classify(reason), tried, reason);
  }
}

/** etcd reports most authentication failures as invalid arguments, so its own client also compares the messages. */
function classify(reason: string): ErrorCode {
  if (/^etcdserver: .*(?:auth|permission denied|user name)/.test(reason)) return "permission";
  if (reason.includes("space exceeded")) return "exhausted";
  return reason.includes("lease not found") ? "not-found" : "unavailable";
}

function etcdError(code: ErrorCode, tried: string, reason: string, cause?: unknown): NetError {
  const remedy = REMEDIES[code];
  return new NetError(code, { tried, reason, cause, ...(remedy && { remedy }) });
}
