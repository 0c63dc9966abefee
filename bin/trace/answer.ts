import { executable } from "../../host/self.ts";
import { readStart } from "../../lib/stream.ts";
import type { Hop } from "./hop.ts";
import type { Place } from "./place.ts";

/** A program that takes a connection has so long to answer, seconds. */
const ANSWER_S = 4;
/** Ports at which HTTP is spoken nearly always: a request there does no harm. */
const HTTP_PORTS: ReadonlySet<number> = new Set([80, 8000, 8080]);

export function speaksHttp(port: number): boolean {
  return HTTP_PORTS.has(port);
}

/** Requests a URL from a place, by a process that is born there, and says what came. */
export async function answerHop(place: Place, url: string, resolver: string | undefined): Promise<Hop> {
  const asked = resolver === undefined ? [] : ["--resolver", resolver];
  const command = [executable(), "lab", "fetch", url, "--timeout", String(ANSWER_S), "--json", ...asked];
  const child = place.kernel.enter(() =>
    Bun.spawn(command, { env: {}, stdio: ["ignore", "pipe", "pipe"], timeout: 3 * ANSWER_S * 1000 }),
  );
  const [text, refusal] = await Promise.all([readStart(child.stdout), readStart(child.stderr), child.exited]);
  const { status, bytes, milliseconds } = parsed(text);
  if (status !== undefined) {
    const came = `${url} answers ${status} with ${bytes} bytes after ${Math.round(milliseconds)} ms`;
    return { hop: "answer", ok: status < 500, text: came, ...(status >= 500 && { remedy: "see what it logs" }) };
  }
  return failedHop(url, refusal);
}

/** Interprets the error output of `lab fetch --json`. */
export function failedHop(url: string, stderr: string): Hop {
  const { code, said = stderr.trim().split("\n")[0] || "no answer" } = parsed(stderr).error ?? {};
  // Match only the runtime's own message: the rest of the error contains the URL and display text.
  const refusal = code === "unavailable" ? said.replace(/https?:\/\/\S+/g, "") : "";
  // A certificate that doesn't fit an address has come all the way.
  if (/certificate|ERR_TLS_CERT/i.test(refusal))
    return { hop: "answer", ok: true, text: `${url} answers with its certificate` };
  if (/timed out|timeout/i.test(refusal)) {
    return {
      hop: "answer",
      ok: false,
      text: `${url} takes the connection, and has not answered after ${ANSWER_S} s`,
      remedy: "its program hangs, or waits for another one: see what it logs, and start it anew",
    };
  }
  return { hop: "answer", ok: false, text: `${url}: ${said}` };
}

interface FetchOutput {
  readonly status?: number;
  readonly bytes?: number;
  readonly milliseconds: number;
  readonly error?: { readonly code: string; readonly said?: string };
}

function parsed(text: string): FetchOutput {
  try {
    return JSON.parse(text.split("\n", 1)[0] ?? "");
  } catch {
    return { milliseconds: 0 };
  }
}
