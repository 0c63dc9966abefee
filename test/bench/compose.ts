import { IMAGE } from "../support/cnm-driver/docker-node.ts";
import { bareHosts } from "../support/machine/bare-hosts.ts";
import { NEWER_DOCKER } from "../support/machine/docker-engines.ts";
import { readCpuNs } from "./cpu-time.ts";
import { DockerHost, findMissingPrerequisite, startLanResolver, timeMs } from "./docker-host.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";

const SERVICES = 30;
/** Compose 1 starts the services one by one, which would hide the cost of the network. */
const COMPOSE_PROGRAM = process.env["NEWER_COMPOSE"];
/** Lets the agent finish the work that follows a command. */
const SETTLE_MS = 1500;

interface Project {
  readonly name: string;
  readonly isPrepared: boolean;
  readonly settings?: object;
}

interface Cost {
  readonly wallMs: number;
  readonly agentMs: number;
}

const PROJECTS: readonly Project[] = [
  { name: "cluster", isPrepared: true },
  { name: "plain", isPrepared: false },
  { name: "cluster-exposed", isPrepared: true, settings: { expose: [80] } },
  { name: "plain-exposed", isPrepared: false, settings: { expose: [80] } },
];

/** Compares `docker compose up` of a prepared project with the same project on a bridge, in a cluster of two hosts. */
export const COMPOSE: Benchmark = {
  name: "compose",
  runs: 5,
  whyNot: () => (COMPOSE_PROGRAM === undefined ? "NEWER_COMPOSE is not set" : findMissingPrerequisite(NEWER_DOCKER)),
  async run(runs) {
    const hosts = await bareHosts(NEWER_DOCKER.directories);
    try {
      const host = await DockerHost.start(hosts.a);
      await startLanResolver(hosts.b);
      const token = /dcosnet-[0-9a-f]+/.exec(await host.startAgent("init --preset docker"))?.[0];
      await hosts.b.must(`dcos-net join ${hosts.a.address} --token ${token}`);
      for (const project of PROJECTS) await writeProject(host, project);
      const sides = PROJECTS.map((project) => () => measureUp(host, project));
      const [cluster = [], plain = [], exposed = [], plainExposed = []] = await measureAlternately(runs, sides);
      const title = `docker compose up, ${SERVICES} services`;
      return [
        compare(title, cluster, plain),
        compare(`${title} that expose a port`, exposed, plainExposed),
        { name: "Agent's CPU time for each container on a cluster network", dcosNet: summarizeAgent(cluster) },
        { name: "Agent's CPU time for each container on a bridge", dcosNet: summarizeAgent(plain) },
      ];
    } finally {
      await hosts.stop();
    }
  },
};

async function writeProject({ bare }: DockerHost, { name, isPrepared, settings }: Project): Promise<void> {
  const service = { image: IMAGE, command: ["busybox", "sleep", "3600"], stop_signal: "SIGKILL", ...settings };
  const services = Object.fromEntries(Array.from({ length: SERVICES }, (_, index) => [`service${index}`, service]));
  await bare.must(`mkdir /run/${name}; cat >/run/${name}/compose.yaml`, { stdin: JSON.stringify({ services }) });
  if (isPrepared) await bare.must(`cd /run/${name} && dcos-net compose prepare --compose ${COMPOSE_PROGRAM}`);
}

async function measureUp(host: DockerHost, { name }: Project): Promise<Cost> {
  const compose = (words: string) => host.bare.must(`cd /run/${name} && ${COMPOSE_PROGRAM} ${words} </dev/null`);
  const agent = await host.agentPid();
  const before = readCpuNs(agent);
  const wallMs = await timeMs(() => compose("up --detach"));
  await Bun.sleep(SETTLE_MS);
  const agentMs = (readCpuNs(agent) - before) / 1e6;
  await compose("down");
  await Bun.sleep(SETTLE_MS);
  return { wallMs, agentMs };
}

function compare(name: string, own: readonly Cost[], baseline: readonly Cost[]): Measurement {
  const summarizeWall = (costs: readonly Cost[]) => summarize(costs.map(({ wallMs }) => wallMs));
  const reference = "Docker's bridge driver";
  return { name, reference, dcosNet: summarizeWall(own), baseline: summarizeWall(baseline), budget: { ratio: 1.15 } };
}

function summarizeAgent(costs: readonly Cost[]): Measurement["dcosNet"] {
  return summarize(costs.map(({ agentMs }) => agentMs / SERVICES));
}
