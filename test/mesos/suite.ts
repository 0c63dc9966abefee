import { expect } from "chai";
import type { TaskPage } from "../../agent/http/tasks.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describePeer } from "../support/machine/needs.ts";
import { retry } from "../support/wait.ts";
import { Client, listIds } from "./client.ts";
import { MesosCluster } from "./cluster.ts";
import { MESOS, type MesosHost } from "./host.ts";
import { FRAMEWORK, Scheduler, type Task } from "./scheduler.ts";
import { KINDS, PORT, type TaskSpec } from "./task-info.ts";

/** The cluster and the framework of the running suite. */
export let cluster: MesosCluster;
export let scheduler: Scheduler;

const clients: Client[] = [];
const cleanups: (() => Promise<unknown>)[] = [];

/** Declares a suite with its own cluster. Each test starts without tasks, so it can also run alone. */
export function describeMesos(title: string, body: () => void): void {
  describePeer(`real Mesos: ${title}`, { unavailable: MESOS.unavailable }, () => {
    printsLogsOfFailures(() =>
      Object.fromEntries([cluster.gateway, ...cluster.hosts].flatMap((host) => host.readLogs())),
    );
    before(async () => {
      cluster = new MesosCluster();
      await cluster.start();
      scheduler = new Scheduler(cluster.gateway, () => cluster.findLeader());
    });
    afterEach("remove the tasks", async () => {
      for (const client of clients.splice(0)) await client.stop();
      await scheduler.killAll();
      for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
      await expectListed("", []);
    });
    after(() => Promise.all([scheduler?.stop(), cluster.stop()]));
    body();
  });
}

/** Runs `cleanup` after the current test's tasks have ended. */
export function afterTest(cleanup: () => Promise<unknown>): void {
  cleanups.push(cleanup);
}

export async function launchClient(host: MesosHost, spec: Partial<TaskSpec> = {}): Promise<Client> {
  return await enterTask(await scheduler.launch(host, { name: "client", kind: "mesos", ...spec }));
}

/** Makes a task a client until the end of the test. */
export async function enterTask(task: Task): Promise<Client> {
  const client = await Client.enter(task);
  clients.push(client);
  return client;
}

/** Launches a command task, a Docker task and a pod with the same name. */
export async function launchEachKind(host: MesosHost, name: string, spec: Partial<TaskSpec> = {}): Promise<Task[]> {
  const tasks: Task[] = [];
  for (const kind of KINDS) tasks.push(await scheduler.launch(host, { name, kind, ...spec }));
  return tasks;
}

/** Waits until every node lists exactly these tasks as live, among those whose name starts with `prefix`. */
export async function expectListed(prefix: string, expected: readonly Task[]): Promise<void> {
  for (const host of cluster.hosts) {
    await retry(async () => {
      const { tasks } = await host.get<TaskPage>("/v1/tasks?limit=1000");
      const live = tasks.filter(({ name, state }) => name.startsWith(prefix) && state !== "terminal");
      expect(listIds(live), `tasks on ${host.name}: ${JSON.stringify(live)}`).to.have.members(listIds(expected));
    });
  }
}

/** For the current test, lets only the tasks called `client` connect to the tasks called `web`. */
export async function protectWeb(): Promise<void> {
  const ingress = [{ from: [{ framework: FRAMEWORK, name: "client" }], ports: [`tcp/${PORT}`] }];
  const policy = { name: "web", tasks: { framework: FRAMEWORK, name: "web" }, ingress };
  await cluster.first.machine.write("/run/policy.json", JSON.stringify(policy));
  await cluster.first.must("dcos-net policy apply /run/policy.json");
  afterTest(() => cluster.first.must("dcos-net policy rm web"));
}

/** Waits until `dcos-net status` succeeds on every host. */
export async function expectHealthy(): Promise<void> {
  for (const host of cluster.hosts) await retry(() => host.must("dcos-net status"));
}

/** Waits until `dcos-net status` has a finding that mentions all of `words`. */
export function expectFinding(host: MesosHost, words: readonly string[]): Promise<void> {
  return retry(async () => {
    const findings = (await host.readFindings()).map((finding) => JSON.stringify(finding));
    const matches = findings.filter((text) => words.every((word) => text.includes(word)));
    expect(matches, `${words.join(", ")} in ${findings.join("\n")}`).to.not.have.length(0);
  });
}
