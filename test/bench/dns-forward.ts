import { checkPrograms, compareServers, withServers } from "./dns-compare.ts";
import { startKnot, startUnboundForward } from "./dns-programs.ts";
import { startDnsServer, writeQueries } from "./dns-tools.ts";
import type { Benchmark, Measurement } from "./measurement.ts";

const NAMES = 1000;
const KNOT_PORT = 25_363;
const UNBOUND_PORT = 25_364;

/**
 * Compares cached responses from one worker with single-threaded Unbound. Both forward to the same Knot server. The TTL
 * is one hour, so each name is fetched only once.
 */
export const DNS_FORWARD: Benchmark = {
  name: "dns-forward",
  runs: 5,
  whyNot: () => checkPrograms("dnsperf", "knotd", "unbound"),
  run: measure,
};

function measure(runs: number): Promise<Measurement[]> {
  return withServers(async (directory, keep) => {
    const queries = writeQueries(directory, NAMES);
    keep(startKnot(directory, KNOT_PORT, NAMES, 3600));
    const { pid } = keep(startUnboundForward(directory, UNBOUND_PORT, KNOT_PORT));
    const { server, port } = await startDnsServer(0, KNOT_PORT);
    const dcosNet = { port, pid: keep(server).pid };
    const baseline = { port: UNBOUND_PORT, pid, reference: "unbound, one thread" };
    return await compareServers(runs, queries, dcosNet, baseline, "cached queries");
  });
}
