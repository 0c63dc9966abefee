import { NetError } from "../../lib/error.ts";
import type { Netlink } from "../netlink/netlink.ts";
import type { FlowDestination, OpenFlows } from "./conntrack.ts";

export interface CountRequest {
  readonly descriptor: number;
  readonly only?: FlowDestination | undefined;
}

export type CountReply = CountRequest & ({ readonly flows: OpenFlows[] } | { readonly problem: string });

/** The executable embeds the script under its source path. */
const SCRIPT = import.meta.url.includes("/$bunfs/")
  ? "/$bunfs/root/kernel/conntrack/worker.js"
  : new URL("./worker.ts", import.meta.url).href;
/** The thread stays for the next scrape, but an agent without monitoring gets its memory back. */
const IDLE_MS = 150_000;

const pending = new Map<number, (reply: CountReply) => void>();
let worker: Worker | undefined;
let idleTimer: ReturnType<typeof setTimeout> | undefined;

/** Counts the open flows of the socket's namespace on a worker thread, and then closes the socket. */
export async function countInWorker(socket: Netlink, only?: FlowDestination): Promise<OpenFlows[]> {
  const { descriptor } = socket;
  clearTimeout(idleTimer);
  try {
    const reply = await new Promise<CountReply>((resolve) => {
      pending.set(descriptor, resolve);
      worker ??= startWorker();
      worker.ref();
      worker.postMessage({ descriptor, only } satisfies CountRequest);
    });
    if ("flows" in reply) return reply.flows;
    throw new NetError("kernel", { tried: "count open connections", reason: reply.problem });
  } finally {
    pending.delete(descriptor);
    if (pending.size === 0) {
      worker?.unref();
      idleTimer = setTimeout(stopWorker, IDLE_MS).unref();
    }
    await socket.closeAsync();
  }
}

function startWorker(): Worker {
  // bun-ignore TS100082 scripts/compile.ts lists the script as an entry point.
  const thread = new Worker(SCRIPT, { smol: true });
  thread.onmessage = ({ data }: MessageEvent<CountReply>) => pending.get(data.descriptor)?.(data);
  thread.onerror = ({ message }) => {
    stopWorker();
    for (const [descriptor, resolve] of pending) resolve({ descriptor, problem: message });
  };
  return thread;
}

function stopWorker(): void {
  worker?.terminate();
  worker = undefined;
}
