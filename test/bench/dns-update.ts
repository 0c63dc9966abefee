import { checkPrograms, withServers } from "./dns-compare.ts";
import { latencyQuantile, measureLatencies } from "./dns-latency.ts";
import { startDnsServer, writeQueries } from "./dns-tools.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";

const NAMES = 1_000_000;
/** Queries per second during the update. The rate is low because the client shares CPUs with the server. */
const RATE = 2000;
const SECONDS = 5;

/**
 * Measures how soon one update among a million records is served, and query latency while all records change. The
 * baseline is the same server without updates, because CPU contention alone adds latency.
 */
export const DNS_UPDATE: Benchmark = {
  name: "dns-update",
  runs: 2,
  whyNot: () => checkPrograms("dnsperf"),
  run: measure,
};

function measure(runs: number): Promise<Measurement[]> {
  return withServers(async (directory, keep) => {
    const { server, port, line } = await startDnsServer(NAMES);
    keep(server);
    const queries = writeQueries(directory, NAMES);
    // Use p99.9, because the maximum reflects unrelated activity on the machine.
    const measureTailLatency = async () =>
      latencyQuantile(await measureLatencies(directory, queries, port, RATE, SECONDS), 0.999);
    const visible: number[] = [];
    const quiet: number[] = [];
    const busy: number[] = [];
    for (let run = 0; run < runs; run++) {
      server.stdin.write("one\n");
      visible.push(Number(await line()));
      quiet.push(await measureTailLatency());
      server.stdin.write("all\n");
      busy.push(await measureTailLatency());
      await line();
    }
    return [
      { name: "DNS update delay, one record", dcosNet: summarize(visible), budget: { max: 5 } },
      {
        name: "DNS p99.9 latency while all records change",
        reference: "the same server without updates",
        dcosNet: summarize(busy),
        baseline: summarize(quiet),
        budget: { max: 5 },
      },
    ];
  });
}
