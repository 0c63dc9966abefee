import type { Output } from "../agent/cli/output.ts";
import { listHostAddresses } from "../dns/agent/own-addresses.ts";

const CHUNK = new Uint8Array(64 * 1024);
const MAX_BYTES = 10 * 2 ** 30;

export interface ServeOptions {
  readonly port: number;
  /** First line of the response. */
  readonly text: string;
  readonly out: Output;
}

/**
 * Starts an HTTP server for network tests. `/` reports the server's name and addresses and the client's address.
 * `/bytes/N` returns N bytes. Uses a dual-stack socket, or IPv4 if the kernel lacks IPv6.
 */
export function serve({ port, text, out }: ServeOptions): { stop(): Promise<void>; readonly port: number } {
  const start = (hostname: string) =>
    Bun.serve({
      hostname,
      port,
      fetch: (request, server) =>
        handleRequest(new URL(request.url).pathname, text, server.requestIP(request)?.address),
    });
  let server: ReturnType<typeof start>;
  try {
    server = start("::");
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "EAFNOSUPPORT")) throw error;
    server = start("0.0.0.0");
  }
  out.line(`serving ${text} on port ${server.port} at ${listHostAddresses().join(" ")}`);
  return { port: server.port ?? port, stop: () => server.stop(true) };
}

function handleRequest(path: string, text: string, client: string | undefined): Response {
  const [, digits] = /^\/bytes\/(\d{1,12})$/.exec(path) ?? [];
  if (digits !== undefined && Number(digits) <= MAX_BYTES) return streamBytes(Number(digits));
  if (path !== "/") return new Response("not found; use / or /bytes/N\n", { status: 404 });
  const mapped = client?.replace(/^::ffff:/, "") ?? "unknown";
  return new Response(`${text}\nserver ${listHostAddresses().join(" ")}\nclient ${mapped}\n`);
}

/** Streams `count` bytes on demand. */
function streamBytes(count: number): Response {
  let left = count;
  const body = new ReadableStream<Uint8Array>({
    pull(controller) {
      const size = Math.min(left, CHUNK.length);
      if (size > 0) controller.enqueue(CHUNK.subarray(0, size));
      left -= size;
      if (left === 0) controller.close();
    },
  });
  return new Response(body, { headers: { "content-type": "application/octet-stream" } });
}
