import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bareHosts } from "../support/machine/bare-hosts.ts";
import { DOCKER } from "../support/machine/docker-engines.ts";
import { retry } from "../support/wait.ts";
import { type ServerUnderTest, withServers } from "./dns-compare.ts";
import { benchAddress, benchName } from "./dns-names.ts";
import { startKnot } from "./dns-programs.ts";
import { type Load, runDnsperf, writeQueries } from "./dns-tools.ts";
import { DockerHost, startLanResolver } from "./docker-host.ts";
import { type Measurement, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";

const NODE_ADDRESS = "198.51.100.1";
const NETWORK = "shop";
const CONTAINER = "box";
/** A container's socket has the default receive buffer, which drops larger bursts. */
const LOAD: Load = { seconds: 1, sockets: 8, inFlight: 160 };
/** More than one run sends, so that no cache of denials could help. */
const MISSING_NAMES = 300_000;
/** The second Knot server is the control. */
const KNOT_PORTS = [5301, 5302] as const;

interface Target extends ServerUnderTest {
  readonly address: string;
  /** The prefix that runs a command in the client's network namespace. */
  readonly enter: readonly string[];
}

/**
 * Compares the CPU time of a node's DNS process with Knot's, for queries from the host and from a Docker container.
 * Knot runs on the same host, because a server's CPU time includes the netfilter hooks that its replies pass.
 */
export async function compareOnDockerHost(runs: number, names: number): Promise<Measurement[]> {
  const hosts = await bareHosts(DOCKER.directories);
  try {
    const host = await DockerHost.start(hosts.a);
    await startLanResolver(hosts.b);
    await host.startAgent("init");
    await host.createClusterNetwork(NETWORK);
    await host.createContainer(CONTAINER, NETWORK);
    await host.startContainer(CONTAINER);
    await publishTasks(host, names);
    const { stdout } = await host.bare.type("dcos-net status --verbose");
    const own = { pid: host.outerPid(Number(/^DNS +process (\d+)/m.exec(stdout)?.[1])), port: 53 };
    const enter = enterNamespace(`/proc/${host.bare.init}`);
    const node = { ...own, address: NODE_ADDRESS, enter };
    const container = { ...own, address: "127.0.0.11", enter: enterNamespace((await host.inspect(CONTAINER)).proc) };
    return await withServers(async (directory, keep) => {
      const serve = async (port: number): Promise<Target> => {
        mkdirSync(join(directory, `${port}`));
        const { pid } = keep(startKnot(join(directory, `${port}`), port, names, 5, enter));
        await retry(() => host.bare.must(`dig +short -p ${port} @127.0.0.1 ${benchName(0)} | grep ^9`));
        return { pid, port, address: "127.0.0.1", enter };
      };
      const [knot, control] = [await serve(KNOT_PORTS[0]), await serve(KNOT_PORTS[1])];
      return await measure({ node, container, knot, control }, directory, runs, names);
    });
  } finally {
    await hosts.stop();
  }
}

async function publishTasks({ bare }: DockerHost, names: number): Promise<void> {
  const tasks = Array.from({ length: names }, (_, index) => ({
    name: `app-${index}`,
    addresses: [benchAddress(index)],
  }));
  const stdin = JSON.stringify({ framework: "marathon", tasks });
  await bare.must("cat >/run/tasks; cp /run/tasks /etc/dcos-net/tasks/bench.json", { stdin });
  await retry(() => bare.must(`dig +short @${NODE_ADDRESS} ${benchName(names - 1)} | grep ^9`));
  await retry(() => bare.must(`dcos-net dns names | grep ${CONTAINER}`));
}

function enterNamespace(proc: string): string[] {
  return ["nsenter", `--net=${proc}/ns/net`];
}

async function measure(
  targets: Readonly<Record<"node" | "container" | "knot" | "control", Target>>,
  directory: string,
  runs: number,
  names: number,
): Promise<Measurement[]> {
  const { node, container, control } = targets;
  const queries = writeQueries(directory, names);
  const [missing, short] = [join(directory, "missing"), join(directory, "short")];
  writeFileSync(
    missing,
    Array.from({ length: MISSING_NAMES }, (_, index) => `${benchName(names + index)} A\n`).join(""),
  );
  writeFileSync(short, `${CONTAINER} A\n`);
  const load = (file: string, server: Target) => async () => {
    const rcode = file === missing ? "NXDOMAIN" : "NOERROR";
    return (await runDnsperf(file, server.port, server.pid, LOAD, { ...server, rcode })).processor;
  };
  const knot = { existing: load(queries, targets.knot), missing: load(missing, targets.knot) };
  const budget = { ratio: 1 };
  const rows = [
    { what: "existing names, on a node", own: load(queries, node), baseline: knot.existing, budget },
    { what: "missing names, on a node", own: load(missing, node), baseline: knot.missing, budget },
    { what: "existing names, from Docker", own: load(queries, container), baseline: knot.existing, budget },
    { what: "missing names, from Docker", own: load(missing, container), baseline: knot.missing, budget },
    { what: "short names, from Docker", own: load(short, container), baseline: knot.existing, budget },
    { what: "names, A/A control with Knot", own: load(queries, control), baseline: knot.existing },
  ];
  const sides = [knot.existing, knot.missing, ...rows.map(({ own }) => own)];
  const samples = await measureAlternately(runs, sides);
  const summarizeSide = (side: (typeof sides)[number]) => summarize(samples[sides.indexOf(side)] ?? []);
  return rows.map(({ what, own, baseline, ...rest }) => ({
    name: `DNS CPU time per 1,000 ${what}`,
    reference: "knotd, one UDP worker",
    dcosNet: summarizeSide(own),
    baseline: summarizeSide(baseline),
    ...rest,
  }));
}
