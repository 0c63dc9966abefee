import { missingOf, withServers } from "./dns-beside.ts";
import { startOurs, writeQueries } from "./dns-tools.ts";
import { waitOf, waitsOf } from "./dns-waits.ts";
import { type Benchmark, type Measurement, summarise } from "./measurement.ts";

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
  whyNot: () => missingOf("dnsperf"),
  run: measure,
};

function measure(runs: number): Promise<Measurement[]> {
  return withServers(async (directory, keep) => {
    const { server, port, line } = await startOurs(NAMES);
    keep(server);
    const queries = writeQueries(directory, NAMES);
    // Use p99.9, because the maximum reflects unrelated activity on the machine.
    const waitOfMost = async () => waitOf(await waitsOf(directory, queries, port, RATE, SECONDS), 0.999);
    const visible: number[] = [];
    const quiet: number[] = [];
    const busy: number[] = [];
    for (let run = 0; run < runs; run++) {
      server.stdin.write("one\n");
      visible.push(Number(await line()));
      quiet.push(await waitOfMost());
      server.stdin.write("all\n");
      busy.push(await waitOfMost());
      await line();
    }
    return [
      { name: "DNS update delay, one record", ours: summarise(visible), budget: { most: 5 } },
      {
        name: "DNS p99.9 latency while all records change",
        reference: "the same server without updates",
        ours: summarise(busy),
        theirs: summarise(quiet),
        budget: { most: 5 },
      },
    ];
  });
}
