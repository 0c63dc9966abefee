import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { L7Balancer } from "../support/l7lb/l7-balancer.ts";
import { byFacts, Deploys, type DeployTarget } from "../support/l7lb/l7-deploys.ts";
import { hostSpec, serve } from "./host.ts";
import { MarathonLb } from "./l7-marathon-lb.ts";
import { measureThroughput, type Throughput } from "./l7-throughput.ts";

const APPS = 20;
const INSTANCES = 5;
const SOCKETS = 50;

export interface Spec {
  /** The directory that contains marathon-lb. */
  readonly marathonLb?: string;
}

export type Request =
  /** Replaces instances one by one under load. */
  | { readonly what: "deploys"; readonly side: "dcosNet" | "marathon-lb"; readonly replaced: number }
  /** Changes one of many applications. */
  | { readonly what: "change"; readonly apps: number; readonly tasks: number; readonly changes: number }
  /** Compares requests per second with a manually configured HAProxy. */
  | { readonly what: "throughput"; readonly runs: number };

export interface Reply {
  /** Milliseconds. */
  readonly delays: readonly number[];
  readonly requests: number;
  readonly failures: number;
  readonly workers: number;
  readonly megabytes: number;
  readonly throughput?: Throughput;
}

const NOTHING: Reply = { delays: [], requests: 0, failures: 0, workers: 0, megabytes: 0 };
const { marathonLb } = hostSpec<Spec>();

await serve<Request, Reply>(async (request) => {
  if (request.what === "deploys")
    return request.side === "dcosNet" ? dcosNet(request.replaced) : baseline(request.replaced);
  return request.what === "change"
    ? change(request)
    : { ...NOTHING, throughput: await measureThroughput(request.runs) };
});

async function dcosNet(replaced: number): Promise<Reply> {
  const balancer = new L7Balancer();
  const reply = await deploy(byFacts(balancer), replaced, () => balancer.start());
  await balancer.stop();
  return reply;
}

async function baseline(replaced: number): Promise<Reply> {
  const marathon = new MarathonLb();
  const reply = await deploy(marathon, replaced, async () => marathon.start(marathonLb ?? ""));
  marathon.stop();
  return reply;
}

async function deploy(target: DeployTarget, replaced: number, start: () => Promise<void>): Promise<Reply> {
  const deploys = new Deploys(target);
  const apps = Array.from({ length: APPS }, (_, index) => `app${index}`);
  for (const app of [...apps, "live"]) deploys.start(app, INSTANCES);
  await start();
  const isUp = () => fetch(`http://127.0.0.1:${target.http}/`, { headers: { host: "live.example" } });
  while ((await isUp().catch(() => undefined))?.status !== 200) await Bun.sleep(50);
  await deploys.openSockets("live", SOCKETS);
  const loaded = apps.slice(0, 4);
  for (const app of loaded) for (const keepAlive of [true, false]) deploys.load(app, keepAlive);
  for (let count = 0; count < replaced;) {
    for (const app of loaded) count += await deploys.replace(app, 1);
  }
  const { workers, megabytes } = processes();
  await deploys.end();
  return { delays: deploys.delays, requests: deploys.requests, failures: deploys.failures.length, workers, megabytes };
}

/** Returns the HAProxy worker count and total RSS in this network namespace. */
function processes(): Pick<Reply, "workers" | "megabytes"> {
  const own = readlinkSync("/proc/self/ns/net");
  const resident = readdirSync("/proc").flatMap((pid) => {
    try {
      if (!/^\d+$/.test(pid) || readlinkSync(`/proc/${pid}/ns/net`) !== own) return [];
      const status = readFileSync(`/proc/${pid}/status`, "latin1");
      return status.startsWith("Name:\thaproxy\n") ? Number(/VmRSS:\s+(\d+)/.exec(status)?.[1] ?? 0) : [];
    } catch {
      // The process has exited.
      return [];
    }
  });
  // Do not count the master process as a worker.
  return { workers: resident.length - 1, megabytes: resident.reduce((sum, each) => sum + each, 0) / 1024 };
}

async function change({ apps, tasks, changes }: Extract<Request, { what: "change" }>): Promise<Reply> {
  const balancer = new L7Balancer();
  const target = byFacts(balancer);
  for (let app = 0; app < apps; app++) {
    for (let task = 0; task < tasks; task++)
      target.reportTask(`app${app}`, `app${app}.${task}`, 10_000 + task, "running");
  }
  await balancer.start();
  const [pool] = balancer.pools;
  const metrics = pool?.balancer()?.metrics;
  const delays: number[] = [];
  for (let count = 0; count < changes; count++) {
    const before = metrics?.changes ?? 0;
    const startedAt = performance.now();
    target.reportTask("app1", `app1.new${count}`, 20_000 + count, "running");
    while ((metrics?.changes ?? 0) === before) await Bun.sleep(0.2);
    delays.push(performance.now() - startedAt);
    target.reportTask("app1", `app1.new${count}`, 20_000 + count, "terminal");
    while ((metrics?.changes ?? 0) === before + 1) await Bun.sleep(0.2);
  }
  const { megabytes } = processes();
  await balancer.stop();
  return { ...NOTHING, delays, megabytes };
}
