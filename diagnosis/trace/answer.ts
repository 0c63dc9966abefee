import { launcher } from "../../agent/host/self.ts";
import { parseIp } from "../../lib/address.ts";
import { fetchResponse } from "../../lib/clients/http.ts";
import { readStart } from "../../lib/clients/stream.ts";
import { messageOf, NetError, tryOr } from "../../lib/error.ts";
import { formatHost } from "../../lib/net/endpoint.ts";
import type { TraceContext } from "./context.ts";
import { asWarning, type Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { buildFailedHop, describeOutcome, isPathFault } from "./reasons.ts";

/** The HTTP response timeout in seconds. */
const RESPONSE_TIMEOUT_S = 4;
const CAPTURED_MS = 900;
/** Ports that almost always serve HTTP, so a test request is harmless. */
const HTTP_PORTS: ReadonlySet<number> = new Set([80, 8000, 8080]);

export function isHttpPort(port: number): boolean {
  return HTTP_PORTS.has(port);
}

/** Requests a URL from `address`. If no response arrives, a capture decides whether the path or the server is at fault. */
export async function probeHttp(
  context: TraceContext,
  origin: TraceOrigin,
  url: string,
  address: string,
): Promise<Hop> {
  const hop = await fetchFrom(origin, url, address);
  const parsed = URL.parse(url);
  if (hop.ok || hop.verified || parsed === null) return hop;
  const ip = parseIp(address);
  const isPlain = parsed.protocol === "http:";
  const { outcome, capture } = await context.capturer.fromSocket(origin, "tcp", { ip }, async (socket) => {
    const connected = await socket.connect(ip, Number(parsed.port || (isPlain ? 80 : 443)), CAPTURED_MS);
    if (connected !== "connected" || !isPlain) return connected;
    socket.send(Buffer.from(`GET ${parsed.pathname}${parsed.search} HTTP/1.0\r\nHost: ${parsed.host}\r\n\r\n`));
    await Bun.sleep(CAPTURED_MS);
    return connected;
  });
  if (outcome !== "connected")
    return buildFailedHop("answer", `${url} ${describeOutcome(outcome, "tcp")}`, capture?.explanation, capture);
  if (!isPathFault(capture?.explanation)) return hop;
  return buildFailedHop("answer", `${url} returned no complete response`, capture?.explanation, capture);
}

/** Sends the request of `trace _request` and reads the whole response. Throws a NetError `unavailable`. */
export async function measureRequest(url: URL, address: string): Promise<FetchOutput> {
  const target = new URL(url);
  target.hostname = formatHost(address);
  const start = performance.now();
  try {
    const response = await fetchResponse(
      target.href,
      {
        proxy: "never",
        keepalive: false,
        headers: { host: url.host },
        ...(url.protocol === "https:" && { tls: { serverName: url.hostname } }),
      },
      AbortSignal.timeout(RESPONSE_TIMEOUT_S * 1000),
    );
    let bytes = 0;
    for await (const chunk of response.body ?? []) bytes += chunk.length;
    return { status: response.status, bytes, milliseconds: performance.now() - start };
  } catch (error) {
    throw new NetError("unavailable", { tried: `fetch ${target.href}`, reason: messageOf(error), cause: error });
  }
}

/** The request comes from a child process in the origin's network namespace, because `fetch` runs on another thread. */
async function fetchFrom(origin: TraceOrigin, url: string, address: string): Promise<Hop> {
  const command = [launcher(), "trace", "_request", url, address, "--json"];
  const child = origin.kernel.enter(() =>
    Bun.spawn(command, {
      env: {},
      stdio: ["ignore", "pipe", "pipe"],
      timeout: 3 * RESPONSE_TIMEOUT_S * 1000,
      killSignal: "SIGKILL",
    }),
  );
  const [text, errorText] = await Promise.all([readStart(child.stdout), readStart(child.stderr), child.exited]);
  const { status, bytes, milliseconds } = parseFetchOutput(text);
  if (status !== undefined) {
    const summary = `${url} returned ${status} with ${bytes} bytes in ${Math.round(milliseconds)} ms`;
    return {
      hop: "answer",
      ok: status < 500,
      text: summary,
      verified: true,
      ...(status >= 500 && { remedy: "check the application's log" }),
    };
  }
  return interpretFetchError(url, errorText);
}

/** Interprets the error output of `trace _request --json`. */
export function interpretFetchError(url: string, stderr: string): Hop {
  const { code, said: reason = stderr.trim().split("\n")[0] || "no answer" } = parseFetchOutput(stderr).error ?? {};
  // Search only the error message from Bun. The URL and the display text could contain the same keywords.
  const errorText = code === "unavailable" ? reason.replace(/https?:\/\/\S+/g, "") : "";
  // A certificate error still proves that the server is reachable.
  if (/certificate|ERR_TLS_CERT/i.test(errorText))
    return asWarning({
      hop: "answer",
      ok: true,
      verified: true,
      text: `${url} presented a certificate that this host does not accept: ${reason}`,
    });
  if (/timed out|timeout/i.test(errorText)) {
    return {
      hop: "answer",
      ok: false,
      text: `${url} accepted the connection but did not respond within ${RESPONSE_TIMEOUT_S} s`,
      remedy: "check the log of the application that accepted the connection",
    };
  }
  return { hop: "answer", ok: false, text: `${url}: ${reason}` };
}

interface FetchOutput {
  readonly status?: number;
  readonly bytes?: number;
  readonly milliseconds: number;
  readonly error?: { readonly code: string; readonly said?: string };
}

function parseFetchOutput(text: string): FetchOutput {
  return tryOr(() => JSON.parse(text.split("\n", 1)[0] ?? ""), { milliseconds: 0 });
}
