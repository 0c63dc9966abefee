import { renameSync, writeFileSync } from "node:fs";
import { REPLY_MS } from "../wait.ts";

// Traffic generator for a test cluster.
// `bun dcos-traffic.ts serve NAME` replies with NAME to each line received on port 80.
// `bun dcos-traffic.ts client REPORT TARGET…` sends requests to each target in a loop and keeps one active connection
// to the first. A target is ADDRESS:PORT, or a cluster name that is resolved through resolv.conf. REPORT is rewritten
// four times per second.

/** The results for one target. */
export interface TrafficStats {
  answered: number;
  /** Maximum request latency in milliseconds. */
  slowest: number;
  readonly failures: string[];
}

/** Each request by name starts a process, so the rate determines most of the CPU time of a migration test. */
const PAUSE_MS = Number(process.env["PAUSE_MS"] ?? 40);
/** The first few failures are enough to diagnose a problem. */
const FAILURES_KEPT = 5;

function serve(name: string): void {
  Bun.listen({
    hostname: "0.0.0.0",
    port: 80,
    socket: { data: (socket, bytes) => void socket.write(`${name} ${new TextDecoder().decode(bytes)}`) },
  });
}

/** Sends a line and waits for the reply. Repeats on the same connection while `hold` returns true. */
async function exchange(address: string, port: number, hold?: () => boolean, onAnswer?: () => void): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const timer = setInterval(() => {
    if (performance.now() - last > REPLY_MS) reject(new Error("no answer"));
  }, 200);
  let last = performance.now();
  const socket = await Bun.connect({
    hostname: address,
    port,
    socket: {
      open: (open) => void open.write("hello\n"),
      data: (open) => {
        last = performance.now();
        onAnswer?.();
        if (hold?.() === true) setTimeout(() => open.write("hello\n"), PAUSE_MS);
        else resolve();
      },
      close: () => reject(new Error("closed")),
      error: (_, error) => reject(error),
    },
  }).catch((error: unknown) => void reject(error));
  try {
    await promise;
  } finally {
    clearInterval(timer);
    if (socket) socket.end();
  }
}

async function lookUp(name: string): Promise<string> {
  const child = Bun.spawn(["getent", "ahostsv4", name], { stdout: "pipe", stderr: "ignore" });
  const [address] = (await new Response(child.stdout).text()).split(/\s/);
  if (!address) throw new Error(`${name} not found`);
  return address;
}

async function request(target: string, stats: TrafficStats): Promise<void> {
  const [host = "", port = "80"] = target.split(":");
  for (;;) {
    const start = performance.now();
    try {
      await exchange(/^[\d.]+$/.test(host) ? host : await lookUp(host), Number(port));
      stats.answered += 1;
    } catch (error) {
      const words = `${new Date().toISOString()} ${error instanceof Error ? error.message : error}`;
      if (stats.failures.length < FAILURES_KEPT) stats.failures.push(words);
    }
    stats.slowest = Math.max(stats.slowest, Math.round(performance.now() - start));
    await Bun.sleep(PAUSE_MS);
  }
}

async function main([verb, first = "", ...targets]: readonly string[]): Promise<void> {
  if (verb === "serve") {
    serve(first);
    console.log("ready");
    return;
  }
  const report: Record<string, TrafficStats> = {};
  const enter = (name: string) => {
    report[name] = { answered: 0, slowest: 0, failures: [] };
    return report[name];
  };
  for (const target of targets) void request(target, enter(target));
  const held = enter("held");
  const [address = "", port] = (targets[0] ?? "").split(":");
  void exchange(
    address,
    Number(port),
    () => true,
    () => {
      held.answered += 1;
    },
  ).catch((error: Error) => held.failures.push(error.message));
  setInterval(() => {
    writeFileSync(`${first}.part`, JSON.stringify(report));
    renameSync(`${first}.part`, first);
  }, 250);
  console.log("ready");
}

if (import.meta.main) await main(process.argv.slice(2));
