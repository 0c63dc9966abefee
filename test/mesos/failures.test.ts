import { expect } from "chai";
import { retry } from "../support/wait.ts";
import { directTarget, listIds } from "./client.ts";
import {
  afterTest,
  cluster,
  describeMesos,
  expectListed,
  launchClient,
  launchEachKind,
  protectWeb,
  scheduler,
} from "./suite.ts";

describeMesos("failures", () => {
  it("keeps traffic and policy during the recovery of a Mesos agent", () =>
    expectUndisturbed(() => cluster.restartAgent(cluster.b)));

  it("follows a ZooKeeper failover to another master", async () => {
    // Without the local source, new tasks can only come from the new leader.
    await cluster.b.configure({ mesos_agent: undefined });
    afterTest(() => cluster.b.configure({ mesos_agent: `http://${cluster.b.address}:5051` }));
    await expectUndisturbed(async () => {
      const port = Number(new URL(await cluster.findLeader()).port);
      await cluster.master.stopDaemon(`mesos-master-${port}`);
      afterTest(() => cluster.startMaster(port));
      await retry(() => cluster.findLeader());
    });
  });

  it("keeps traffic and policy while ZooKeeper and all masters restart", () =>
    expectUndisturbed(async () => {
      await cluster.master.stopDaemon("zookeeper");
      await cluster.restartMasters([]);
      await cluster.startZooKeeper();
    }));

  it("withdraws the tasks of an unreachable agent, and restores them when it returns", async () => {
    const client = await launchClient(cluster.a);
    const survivor = await scheduler.launch(cluster.a, { name: "web", kind: "mesos" });
    const tasks = await launchEachKind(cluster.b, "web");
    await client.expectService("web", [survivor, ...tasks]);
    await cluster.setConnected(cluster.b, false);
    try {
      for (const { id } of tasks) await scheduler.waitForState(id, "TASK_UNREACHABLE");
      await client.expectService("web", [survivor]);
    } finally {
      await cluster.setConnected(cluster.b, true);
    }
    for (const { id } of tasks) await scheduler.waitForState(id, "TASK_RUNNING");
    await client.expectService("web", [survivor, ...tasks]);
  });

  it("removes the tasks of a rebooted host, and serves its new tasks", async () => {
    const client = await launchClient(cluster.a);
    await client.expectService("web", await launchEachKind(cluster.b, "web"));
    await cluster.reboot(cluster.b);
    await expectListed("web", []);
    await client.expectService("web", await launchEachKind(cluster.b, "web"));
    await retry(() => cluster.b.must("dcos-net status"));
  });

  it("removes the tasks of an agent that shuts down", async () => {
    const client = await launchClient(cluster.a);
    const survivor = await scheduler.launch(cluster.a, { name: "web", kind: "mesos" });
    await client.expectService("web", [survivor, ...(await launchEachKind(cluster.b, "web"))]);
    await cluster.b.stopDaemon("mesos-agent", "USR1");
    try {
      await expectListed("web", [survivor]);
      await client.expectService("web", [survivor]);
    } finally {
      await cluster.startAgent(cluster.b);
    }
    await client.expectService("web", [survivor, ...(await launchEachKind(cluster.b, "web"))]);
  });
});

/** Checks that running tasks keep their traffic and policy during `disturb`, and that a later task is discovered. */
async function expectUndisturbed(disturb: () => Promise<void>): Promise<void> {
  await protectWeb();
  const client = await launchClient(cluster.a);
  const stranger = await launchClient(cluster.a, { name: "stranger" });
  const tasks = await launchEachKind(cluster.b, "web");
  const vip = await client.expectService("web", tasks);
  const stopClient = client.startLoad(() => [vip]);
  const stopStranger = stranger.startLoad(() => tasks.map(directTarget));
  await disturb();
  const later = await Promise.all(
    cluster.agents.map((host) => scheduler.launch(host, { name: "later", kind: "mesos" })),
  );
  await client.expectService("later", later);
  await client.expectService("web", tasks);
  expect(await stopClient()).to.have.all.keys(listIds(tasks));
  expect(await stopStranger()).to.have.all.keys("refused");
}
