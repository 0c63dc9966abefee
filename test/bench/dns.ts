import { DOCKER } from "../support/machine/docker-engines.ts";
import { checkPrograms, compareServers, withServers } from "./dns-compare.ts";
import { compareOnDockerHost } from "./dns-docker.ts";
import { startKnot } from "./dns-programs.ts";
import { startDnsServer, writeQueries } from "./dns-tools.ts";
import { findMissingPrerequisite } from "./docker-host.ts";
import type { Benchmark, Measurement } from "./measurement.ts";

const NAMES = 1000;
const KNOT_PORT = 25_353;

/**
 * Compares authoritative responses with Knot, first with a bare server that also has one UDP worker, and then with a
 * node that runs Docker. All servers have the same zone and the same client.
 */
export const DNS_LOCAL: Benchmark = {
  name: "dns-local",
  runs: 5,
  whyNot: () => checkPrograms("dnsperf", "knotd", "dig") ?? findMissingPrerequisite(DOCKER),
  run: async (runs) => [...(await measure(runs)), ...(await compareOnDockerHost(runs, NAMES))],
};

function measure(runs: number): Promise<Measurement[]> {
  return withServers(async (directory, keep) => {
    const queries = writeQueries(directory, NAMES);
    const { pid } = keep(startKnot(directory, KNOT_PORT, NAMES));
    const { server, port } = await startDnsServer(NAMES);
    const dcosNet = { port, pid: keep(server).pid };
    const baseline = { port: KNOT_PORT, pid, reference: "knotd, one UDP worker" };
    return await compareServers(runs, queries, dcosNet, baseline, "local queries");
  });
}
