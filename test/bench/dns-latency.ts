import { join } from "node:path";

/**
 * Sends `rate` queries per second and returns the latencies in milliseconds, in ascending order. dnsperf writes to a
 * file, because reading a pipe would compete with the server for CPU time.
 */
export async function measureLatencies(
  directory: string,
  queries: string,
  port: number,
  rate: number,
  seconds: number,
): Promise<Float64Array> {
  const path = join(directory, "waits");
  const target = ["-s", "127.0.0.1", "-p", String(port), "-d", queries];
  const load = ["-l", String(seconds), "-Q", String(rate), "-c", "4", "-T", "1"];
  const client = Bun.spawn(["dnsperf", ...target, ...load, "-v"], { stdio: ["ignore", Bun.file(path), "ignore"] });
  await client.exited;
  const report = await Bun.file(path).text();
  // Bun does not truncate an existing output file.
  await Bun.file(path).delete();
  const waits = Array.from(report.matchAll(/^> NOERROR .* ([\d.]+)$/gm), ([, waited]) => Number(waited) * 1000);
  if (waits.length < (rate * seconds) / 5) throw new Error(`dnsperf completed too few queries: ${report.slice(-1000)}`);
  return Float64Array.from(waits).sort();
}

/** Returns a quantile (0 to 1) of sorted latencies. */
export function latencyQuantile(waits: Float64Array, part: number): number {
  return waits[Math.floor(waits.length * part)] ?? Number.NaN;
}
