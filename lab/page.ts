import { fetchResponse } from "../lib/clients/http.ts";
import { NetError } from "../lib/error.ts";

/** Request headers to forward to the agent. */
const FORWARDED_HEADERS = ["host", "accept", "accept-encoding", "last-event-id"];
const FIRST_RESPONSE_MS = 300_000;

export interface PageServer {
  readonly port: number;
  stop(): Promise<void>;
}

/**
 * Proxies a lab host's web UI to a loopback port on this machine. Allows only GET, because the agent cannot identify
 * the client. `enter` runs a function in the host's network namespace. Rejects if the agent does not respond.
 *
 * Bun has a single HTTP client thread, which stays in the network namespace in which it starts. This function therefore
 * makes the first request from the host's namespace. All later requests of this process also use that namespace, so the
 * process must not make unrelated requests.
 */
export async function serveLabPage(
  enter: <T>(action: () => T) => T,
  apiPort: number,
  port: number,
): Promise<PageServer> {
  const url = `http://127.0.0.1:${apiPort}`;
  const deadline = AbortSignal.timeout(FIRST_RESPONSE_MS);
  await enter(() => fetchResponse(`${url}/v1/version`, { proxy: "never" }, deadline)).catch((cause: unknown) => {
    const remedy = "run `dcos-net lab status` to check that the agent is running";
    throw new NetError("unavailable", {
      tried: "connect to the host's agent",
      reason: "the agent does not respond",
      remedy,
      cause,
    });
  });
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port,
    idleTimeout: 0,
    development: false,
    async fetch(request) {
      if (request.method !== "GET") return new Response("only GET is allowed", { status: 405 });
      const { pathname, search } = new URL(request.url);
      const headers = FORWARDED_HEADERS.flatMap((name): [string, string][] => {
        const value = request.headers.get(name);
        return value === null ? [] : [[name, value]];
      });
      const options = { proxy: "never", headers, decompress: false } as const;
      const answer = await fetchResponse(`${url}${pathname}${search}`, options, request.signal);
      return new Response(answer.body, answer);
    },
  });
  return { port: server.port ?? port, stop: () => server.stop(true) };
}
