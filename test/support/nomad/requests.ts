import { readdirSync } from "node:fs";
import { connect, isIPv4 } from "node:net";

// A program that sends HTTP requests, each on a new connection, until SIGTERM. It then prints a `RequestReport`.

export interface RequestOptions {
  /** `ADDRESS:PORT` */
  readonly target: string;
  readonly hostname: string;
  /** Also sends requests to this port of each lease in the directory. A lease exists before its container's link. */
  readonly leases?: { readonly directory: string; readonly port: number };
  readonly timeoutMs: number;
}

export interface RequestReport {
  /** The number of successful requests, by response body. */
  readonly answers: Record<string, number>;
  readonly failureCount: number;
  readonly firstFailures: string[];
}

const INTERVAL_MS = 50;
const MAX_FAILURES = 20;

const { target, hostname, leases, timeoutMs }: RequestOptions = JSON.parse(process.argv[2] ?? "");
const report = { answers: {} as Record<string, number>, failureCount: 0, firstFailures: [] as string[] };
const pending = new Set<Promise<void>>();

function request(destination: string): Promise<string> {
  const [host = "", port] = destination.split(":");
  return new Promise((resolve, reject) => {
    let response = "";
    const socket = connect({ host, port: Number(port) });
    const describeStage = () => (socket.connecting ? "while connecting" : `after ${response.length} bytes`);
    const deadline = setTimeout(() => socket.destroy(new Error(`timeout ${describeStage()}`)), timeoutMs);
    socket.write(`GET / HTTP/1.0\r\nHost: ${hostname}\r\n\r\n`);
    socket.on("data", (data) => {
      response += data;
    });
    socket.on("error", reject).on("close", () => {
      clearTimeout(deadline);
      const body = /^HTTP\/1\.\d 200 .*?\r\n\r\n(.+)\n$/s.exec(response)?.[1];
      if (body === undefined) reject(new Error(response.split("\r")[0] || "empty response"));
      else resolve(body);
    });
  });
}

async function record(destination: string): Promise<void> {
  const startedAt = new Date().toISOString();
  try {
    const body = await request(destination);
    report.answers[body] = (report.answers[body] ?? 0) + 1;
  } catch (error) {
    if (report.failureCount++ < MAX_FAILURES) report.firstFailures.push(`${startedAt} ${destination} ${error}`);
  }
}

const timer = setInterval(() => {
  const addresses = leases === undefined ? [] : readdirSync(leases.directory).filter((name) => isIPv4(name));
  for (const destination of [target, ...addresses.map((address) => `${address}:${leases?.port}`)]) {
    const done: Promise<void> = record(destination).then(() => void pending.delete(done));
    pending.add(done);
  }
}, INTERVAL_MS);

process.on("SIGTERM", async () => {
  clearInterval(timer);
  await Promise.all(pending);
  console.log(JSON.stringify(report));
  process.exit(0);
});
console.log("started");
