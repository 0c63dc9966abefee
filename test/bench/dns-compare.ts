import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runDnsperf } from "./dns-tools.ts";
import { type Measurement, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";

/** Runs `work` with a temporary directory, then kills the servers that it registered with `keep`. */
export async function withServers<T>(
  work: (directory: string, keep: <S extends Bun.Subprocess>(server: S) => S) => Promise<T>,
): Promise<T> {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-bench-dns-"));
  const servers: Bun.Subprocess[] = [];
  try {
    return await work(directory, (server) => {
      servers.push(server);
      return server;
    });
  } finally {
    for (const server of servers) {
      // The servers have no state to save, and some take seconds to free a million records.
      server.kill("SIGKILL");
      await server.exited;
    }
    rmSync(directory, { recursive: true, force: true });
  }
}

/** A server under test, listening on 127.0.0.1. */
export interface ServerUnderTest {
  readonly port: number;
  readonly pid: number;
}

/**
 * Queries dcos-net and the reference alternately. Reports the elapsed time, which includes client overhead, and the
 * server's CPU time per 1,000 queries.
 */
export async function compareServers(
  runs: number,
  queries: string,
  dcosNet: ServerUnderTest,
  baseline: ServerUnderTest & { readonly reference: string },
  what: string,
): Promise<Measurement[]> {
  const taken = await paired(
    runs,
    () => runDnsperf(queries, dcosNet.port, dcosNet.pid),
    () => runDnsperf(queries, baseline.port, baseline.pid),
  );
  return (["elapsed", "processor"] as const).map((figure) => ({
    name: `DNS ${figure === "elapsed" ? "time" : "CPU time"} per 1,000 ${what}`,
    reference: baseline.reference,
    dcosNet: summarize(taken.dcosNet.map((run) => run[figure])),
    baseline: summarize(taken.baseline.map((run) => run[figure])),
    budget: { ratio: 0.83 },
  }));
}

/** Returns a skip reason if any of these programs is not installed. */
export function checkPrograms(...programs: readonly string[]): string | undefined {
  const missing = programs.filter((program) => Bun.which(program) === null);
  return missing.length === 0 ? undefined : `${missing.join(" and ")} missing`;
}
