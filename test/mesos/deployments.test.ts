import { expect } from "chai";
import { PROBE_MS, retry } from "../support/wait.ts";
import { directTarget, listIds, type Tally } from "./client.ts";
import type { Task } from "./scheduler.ts";
import { afterTest, cluster, describeMesos, launchClient, launchEachKind, protectWeb, scheduler } from "./suite.ts";
import { CONTAINERIZERS } from "./task-info.ts";

const REPLACEMENTS = 50;
const INSTANCES = 2;
/** Longer than the 30 seconds after which a container without a task gets a default identity. */
const LONG_GRACE_MS = 40_000;

describeMesos("deployments", () => {
  it("keeps connections and policy throughout TASK_KILLING", async () => {
    await protectWeb();
    const client = await launchClient(cluster.a);
    const stranger = await launchClient(cluster.a, { name: "stranger" });
    const tasks = await launchEachKind(cluster.b, "web");
    const vip = await client.expectService("web", tasks);
    const connections = await Promise.all(tasks.map((task) => client.hold(vip, task)));
    const successor = await scheduler.launch(cluster.b, { name: "web", kind: "mesos" });
    const stopStranger = stranger.startLoad(() => tasks.map(directTarget));
    const stopClient = client.startLoad(() => tasks.map(directTarget));
    for (const { id } of tasks) await scheduler.kill(id);
    await client.expectService("web", [successor]);
    await Bun.sleep(LONG_GRACE_MS);
    for (const { id } of tasks) expect(scheduler.getState(id)).to.equal("TASK_KILLING");
    for (const connection of connections) expect(await connection.exchange("ping")).to.equal("ping");
    expect(await stopStranger()).to.have.all.keys("refused");
    expect(await stopClient()).to.have.all.keys(listIds(tasks));
  });

  it("drains the tasks of an agent on DRAIN_AGENT", async () => {
    const client = await launchClient(cluster.a);
    const tasks = await launchEachKind(cluster.b, "web");
    const vip = await client.expectService("web", tasks);
    const connections = await Promise.all(tasks.map((task) => client.hold(vip, task)));
    const successor = await scheduler.launch(cluster.a, { name: "web", kind: "mesos", isChecked: true });
    await (await client.hold(vip, successor)).close();
    const stopLoad = client.startLoad(() => [vip]);
    const agent = { agent_id: { value: tasks[0]?.agentId } };
    await cluster.operate("DRAIN_AGENT", agent);
    afterTest(() => retry(() => cluster.operate("REACTIVATE_AGENT", agent)));
    await client.expectService("web", [successor]);
    for (const connection of connections) {
      expect(await connection.exchange("ping")).to.equal("ping");
      await connection.close();
    }
    for (const { id } of tasks) await scheduler.waitForEnd(id);
    expect(listIds([...tasks, successor])).to.include.members(Object.keys(await stopLoad()));
  });

  for (const kind of CONTAINERIZERS) {
    it(`loses no request and admits no forbidden client in ${REPLACEMENTS} replacements of ${kind} tasks`, async () => {
      await protectWeb();
      const [client, neighbor] = [await launchClient(cluster.a, { kind }), await launchClient(cluster.b, { kind })];
      const clients = [client, neighbor];
      const strangers = await Promise.all(cluster.agents.map((host) => launchClient(host, { name: "stranger", kind })));
      const spec = { name: "web", kind, isChecked: true };
      const tasks = await Promise.all(cluster.agents.map((host) => scheduler.launch(host, spec)));
      const vip = await client.findVip("web");
      const expectNewest = (): Promise<unknown> =>
        Promise.all(clients.map((each) => each.expectAnswers(vip, listIds(tasks.slice(-INSTANCES)))));
      await expectNewest();
      const allowed = clients.map((each) => each.startLoad(() => [vip]));
      // One load per target, so that the timeouts at a released address do not delay the other attempts.
      const forbidden = strangers.flatMap((each) => [
        each.startLoad(() => [vip]),
        ...[-1, -2, -3].map((age) =>
          each.startLoad(() =>
            tasks
              .slice(age)
              .slice(0, 1)
              .map((task) => ({ ...directTarget(task), timeoutMs: PROBE_MS })),
          ),
        ),
      ]);

      for (let index = 0; index < REPLACEMENTS; index++) {
        const old = tasks[index] as Task;
        const connection = await client.hold(vip, old);
        tasks.push(await scheduler.launch(old.host, spec));
        await scheduler.kill(old.id);
        await expectNewest();
        expect(await connection.exchange("ping"), `connection to ${old.id}`).to.equal("ping");
        await connection.close();
        await scheduler.waitForEnd(old.id);
      }

      const [requests, attempts] = [await collect(allowed), await collect(forbidden)];
      const isServed = (answer: string): boolean => listIds(tasks).includes(answer);
      console.log(`${kind}: ${requests.length} allowed requests, ${attempts.length} forbidden attempts`);
      const lost = requests.filter((answer) => !isServed(answer));
      if (lost.length > 0) console.log(await cluster.first.must("dcos-net policy denied --json"));
      expect({ lost, admitted: attempts.filter(isServed) }).to.deep.equal({ lost: [], admitted: [] });
      expect(requests).to.have.length.above(REPLACEMENTS);
      expect(attempts).to.include("refused");
    });
  }
});

/** Stops the loads, and returns the result of each connection. */
async function collect(loads: readonly (() => Promise<Tally>)[]): Promise<string[]> {
  const tallies = await Promise.all(loads.map((stop) => stop()));
  return tallies.flatMap((tally) => Object.entries(tally)).flatMap(([answer, count]) => Array(count).fill(answer));
}
