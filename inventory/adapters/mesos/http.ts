import {
  createHttpClient,
  type HttpRequest,
  type HttpResponse,
  type HttpSend,
  requestError,
  type TlsOptions,
} from "../../../lib/clients/http.ts";
import { readWhole } from "../../../lib/clients/stream.ts";
import type { Clock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { readString } from "../../../lib/formats/lenient-json.ts";

/** The remedy for responses that Mesos has filtered. They have status 200. */
export const VIEW_PERMISSIONS =
  "allow view_frameworks, view_tasks and view_executors for the principal in mesos_token_file";

/** Creates an HTTP client whose errors refer to the Mesos settings. */
export function createMesosClient(tls: TlsOptions = {}): HttpSend {
  return createHttpClient(tls, {
    tlsFile: "create the file, or correct mesos_ca_file, mesos_cert_file or mesos_key_file",
    connection: (error) => REMEDIES[readString(error, "code") ?? ""],
  });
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
    throw requestError(request, timeout.signal.aborted ? timeout.signal.reason : error);
  } finally {
    cancel();
  }
}

/** Reads the body. Stops and throws a NetError `exhausted` if it exceeds `limit` bytes. */
export async function readBody(answer: HttpResponse, url: string, limit: number): Promise<Uint8Array> {
  const bytes = await readWhole(answer.body, limit);
  if (bytes !== undefined) return bytes;
  const remedy = "lower the Mesos --max_completed_… flags to retain less history";
  throw new NetError("exhausted", {
    tried: `read the response from ${url}`,
    reason: `more than ${limit} bytes`,
    remedy,
  });
}

const SHOWN_BYTES = 300;

/** Converts a non-200 response to an error that quotes the start of the body. */
export async function readHttpError(answer: HttpResponse, url: string): Promise<NetError> {
  const body = await readStart(answer);
  const reason = `HTTP ${answer.status}${body === "" ? "" : `: ${body}`}`;
  if (answer.status === 401 || answer.status === 403) {
    return new NetError("permission", {
      tried: `call ${url}`,
      reason,
      remedy: "put valid Mesos credentials in the file named by mesos_token_file",
    });
  }
  const remedy =
    answer.status < 500
      ? "check that the URL points to Mesos: an agent for mesos_agent, or a master for mesos_master"
      : "check the Mesos log on that host; the request is retried automatically";
  return new NetError("unavailable", { tried: `call ${url}`, reason, remedy });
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

const CA_REMEDY = "set mesos_ca_file to the certificate of the CA that signed the Mesos certificates";

/** Suggested fixes by fetch error code. */
const REMEDIES: Readonly<Record<string, string>> = {
  ECONNREFUSED: "check that Mesos is running at that address",
  ERR_TLS_CERT_ALTNAME_INVALID: "set mesos_master to URLs with the hostnames in the masters' certificates",
  DEPTH_ZERO_SELF_SIGNED_CERT: CA_REMEDY,
  SELF_SIGNED_CERT_IN_CHAIN: CA_REMEDY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: CA_REMEDY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: CA_REMEDY,
};
