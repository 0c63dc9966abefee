import { NetError } from "../lib/error.ts";

/** What of a request the agent needs to know. */
const PASSED_ON = ["host", "accept", "accept-encoding", "last-event-id"];

export interface PageServer {
  readonly port: number;
  stop(): Promise<void>;
}

/** Serves what the agent of a lab's host answers at a loopback port of this machine, for a browser. `enter` runs something
 *  in the host's network namespace. Reads only, as the agent can't tell who asks. Rejects with a NetError when no agent
 *  answers there.
 *
 *  The runtime has one thread for its requests, which stays in the network namespace where it began: the first request
 *  is made in the host's, and this process makes no other ones. */
export async function serveLabPage(
  enter: <T>(action: () => T) => T,
  apiPort: number,
  port: number,
): Promise<PageServer> {
  const url = `http://127.0.0.1:${apiPort}`;
  await enter(() => fetch(`${url}/v1/version`)).catch((cause: unknown) => {
    const remedy = "see with `dcos-net lab status` whether it runs";
    throw new NetError("unavailable", { tried: "ask the agent of the host", said: "it doesn't answer", remedy, cause });
  });
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port,
    idleTimeout: 0,
    development: false,
    async fetch(request) {
      if (request.method !== "GET") return new Response("only GET", { status: 405 });
      const { pathname, search } = new URL(request.url);
      const headers = PASSED_ON.flatMap((name): [string, string][] => {
        const value = request.headers.get(name);
        return value === null ? [] : [[name, value]];
      });
      const { signal } = request;
      const answer = await fetch(`${url}${pathname}${search}`, {
        headers,
        signal,
        redirect: "manual",
        decompress: false,
      });
      return new Response(answer.body, answer);
    },
  });
  return { port: server.port ?? port, stop: () => server.stop(true) };
}
