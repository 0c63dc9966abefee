import { linesOf } from "./lines.ts";

/** Starts the client or server in its namespace or cgroup. */
export type Start = (command: readonly string[]) => Bun.Subprocess<"ignore", "pipe", "inherit">;

/** A TCP stream. The destination may differ from the listen address, as with a virtual IP. */
export interface Stream {
  readonly serve: Start;
  readonly send: Start;
  readonly listens: StreamEnd;
  readonly to: StreamEnd;
}

interface StreamEnd {
  readonly address: string;
  readonly port: number;
}

/** The relevant fields of the client's `iperf3 --json` output. */
interface Report {
  readonly error?: string;
  readonly end: { readonly sum_received: { readonly bits_per_second: number } };
}

const SECONDS = 2;

/** Runs iperf3 over one TCP connection for two seconds, or for `bytes`, and returns the received Gbit/s. */
export async function measureThroughput({ serve, send, listens, to }: Stream, bytes?: number): Promise<number> {
  const bound = ["--bind", listens.address, "--port", String(listens.port)];
  const server = serve(["iperf3", "--server", "--one-off", "--forceflush", ...bound]);
  try {
    await untilListening(server.stdout);
    const client = send([
      "iperf3",
      "--client",
      to.address,
      "--port",
      String(to.port),
      ...(bytes === undefined ? ["--time", String(SECONDS)] : ["--bytes", String(bytes)]),
      "--json",
    ]);
    const { error, end } = JSON.parse(await new Response(client.stdout).text()) as Report;
    if (error !== undefined) throw new Error(`iperf3 to ${to.address}:${to.port}: ${error}`);
    return end.sum_received.bits_per_second / 1e9;
  } finally {
    server.kill();
    await server.exited;
  }
}

async function untilListening(output: ReadableStream<Uint8Array>): Promise<void> {
  const lines = linesOf(output);
  for (;;) {
    const { value, done } = await lines.next();
    if (done) throw new Error("iperf3 exited before listening; see its output above");
    if (value.startsWith("Server listening")) return;
  }
}
