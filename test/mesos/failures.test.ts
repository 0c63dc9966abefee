import { expect } from "chai";
import { PROBE_SECONDS, retry } from "../support/wait.ts";
import { directTarget, listIds } from "./client.ts";
import { expectResolved } from "./lookups.ts";
import { FRAMEWORK } from "./scheduler.ts";
import {
  afterTest,
  cluster,
  describeMesos,
  enterTask,
  expectListed,
  launchClient,
  launchEachKind,
  protectWeb,
  scheduler,
} from "./suite.ts";
import { IMAGE, PORT } from "./task-info.ts";

describeMesos("failures", () => {
  it("keeps traffic and policy during the recovery of a Mesos agent", () =>
    expectUndisturbed(() => cluster.restartAgent(cluster.b)));

  it("keeps traffic and policy while dcos-net restarts on all hosts", () =>
    expectUndisturbed(async () => {
      for (const host of cluster.hosts) await host.must("systemctl restart dcos-net-agent");
    }));

  it("gives the next container at a dead task's address neither its rights nor its traffic", async () => {
    const { a, b } = cluster;
    await protectWeb();
    const web = await scheduler.launch(a, { name: "web", kind: "mesos" });
    const observer = await launchClient(a, { name: "observer" });
    const survivor = await scheduler.launch(a, { name: "client", kind: "mesos" });
    const dead = await scheduler.launch(b, { name: "client", kind: "docker" });
    const vip = await observer.expectService("client", [survivor, dead]);
    await (await enterTask(dead)).expectAnswers(directTarget(web), [web.id]);
    await expectResolved(cluster.hosts, `client.${FRAMEWORK}.mesos`, [...survivor.addresses, ...dead.addresses]);

    await b.stopDaemon("mesos-agent");
    try {
      // The stranger's first packet tries the dead task's rights. It then answers on the dead task's port.
      const script = `echo "got $(nc -w ${PROBE_SECONDS} ${web.addresses[0]} ${PORT} </dev/null)" >/result
        exec nc -ll -p ${PORT} -e echo stranger`;
      await b.must(`
        docker kill $(docker ps --quiet)
        docker run --detach --name stranger --network dcos ${IMAGE} busybox sh -c '${script}'`);
      afterTest(() => b.must("docker rm --force stranger"));
      const address = await b.must("docker inspect --format '{{.NetworkSettings.Networks.dcos.IPAddress}}' stranger");
      expect(dead.addresses, "Docker reuses the address").to.deep.equal([address.trim()]);
      await observer.expectAnswers(directTarget(dead), ["stranger"]);
      expect((await b.must("docker exec stranger busybox cat /result")).trim()).to.equal("got");
      expect(await observer.sample(vip)).to.deep.equal([survivor.id]);
      await observer.expectService("client", [survivor]);
      await expectResolved(cluster.hosts, `client.${FRAMEWORK}.mesos`, survivor.addresses);
    } finally {
      await cluster.startAgent(b);
    }
    await scheduler.waitForEnd(dead.id);
  });

  it("follows a ZooKeeper failover to another master", async () => {
    // Without the local source, new tasks can only come from the new leader.
    await cluster.b.configure({ mesos_agent: undefined });
    afterTest(() => cluster.b.configure({ mesos_agent: `http://${cluster.b.address}:5051` }));
    await expectUndisturbed(async () => {
      const leader = await cluster.waitForLeader();
      await leader.stopDaemon("mesos-master");
      afterTest(() => cluster.startMaster(leader));
      await cluster.waitForLeader(leader);
    });
  });

  it("keeps traffic and policy while ZooKeeper and all masters restart", () =>
    expectUndisturbed(async () => {
      await cluster.stopOnMasters("zookeeper");
      await cluster.restartMasters();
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
