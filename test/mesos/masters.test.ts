import { expect } from "chai";
import { retry } from "../support/wait.ts";
import type { Client } from "./client.ts";
import type { MesosHost } from "./host.ts";
import { expectResolved, type Resolver, watchLookups } from "./lookups.ts";
import { FRAMEWORK } from "./scheduler.ts";
import {
  afterTest,
  cluster,
  describeMesos,
  expectFinding,
  expectHealthy,
  launchClient,
  launchEachKind,
  scheduler,
} from "./suite.ts";

/** Longer than the 30 seconds between two refreshes of Mesos-DNS. */
const BEYOND_REFRESH_MS = 40_000;

describeMesos("outages of the masters", () => {
  it("lists all masters on every host", () =>
    expectResolved(
      cluster.hosts,
      "master.mesos",
      cluster.masters.map(({ address }) => address),
    ));

  it("loses no lookup while each leader in turn is cut off, and follows the elections", async () => {
    const client = await launchClient(cluster.a);
    const watch = await launchWatched(client);
    for (const host of cluster.masters) {
      await elect(host);
      await expectLeader([client, ...cluster.hosts], host);
      const others = [client, ...cluster.hosts.filter((each) => each !== host)];
      const stops = [watch(others)];
      await cluster.setConnected(host, false);
      try {
        await expectLeader(others, await cluster.waitForLeader(host));
        // The returning host does not know this task yet.
        const name = `without-${host.name}`;
        stops.push(watchUntilEnd(others, [`${name}.${FRAMEWORK}.mesos`], await expectNewName(others, name)));
      } finally {
        await cluster.setConnected(host, true);
      }
      await expectLeader([host], await cluster.waitForLeader(host));
      await expectHealthy();
      for (const stop of stops) expect(await stop(), `lookups without ${host.name}`).to.deep.equal([]);
    }
  });

  it("follows the election on a host whose own Mesos master has ended", async () => {
    const client = await launchClient(cluster.a);
    const resolvers = [client, ...cluster.hosts];
    const watch = await launchWatched(client);
    const host = cluster.masters[1] as MesosHost;
    await elect(host);
    await expectLeader(resolvers, host);
    const stop = watch(resolvers);
    await host.stopDaemon("mesos-master");
    afterTest(() => cluster.startMaster(host));
    await expectLeader(resolvers, await cluster.waitForLeader(host));
    await expectNewName(resolvers, "later");
    expect(await stop()).to.deep.equal([]);
  });

  it("keeps the names of running tasks while all masters are down and dcos-net restarts", async () => {
    const client = await launchClient(cluster.a);
    const resolvers = [client, ...cluster.hosts];
    const stop = (await launchWatched(client))(resolvers);
    await cluster.stopOnMasters("mesos-master");
    try {
      await Promise.all(cluster.hosts.map((host) => host.must("systemctl restart dcos-net-agent")));
      await expectFinding(cluster.first, ["Mesos master"]);
      await Bun.sleep(BEYOND_REFRESH_MS);
    } finally {
      await cluster.startMasters();
    }
    await expectNewName(resolvers, "later");
    expect(await stop()).to.deep.equal([]);
  });

  it("keeps the names of running tasks if the masters return before the agents", async () => {
    const client = await launchClient(cluster.a);
    const resolvers = [client, ...cluster.hosts];
    const stop = (await launchWatched(client))(resolvers);
    await cluster.b.stopDaemon("mesos-agent");
    try {
      await cluster.restartMasters();
      await expectNewName(resolvers, "meanwhile");
      await Bun.sleep(BEYOND_REFRESH_MS);
    } finally {
      await cluster.startAgent(cluster.b);
    }
    await expectNewName(resolvers, "later");
    expect(await stop()).to.deep.equal([]);
  });

  it("serves new tasks after a power cut of all hosts", async () => {
    await expectNewName(cluster.hosts, "earlier");
    await cluster.rebootAll();
    const client = await launchClient(cluster.a);
    await launchWatched(client);
    await expectResolved(cluster.hosts, `earlier.${FRAMEWORK}.mesos`, []);
    await expectLeader([client, ...cluster.hosts], await cluster.waitForLeader());
    await expectHealthy();
  });
});

/** Launches tasks on `b`, and returns a function that watches their names in both zones. */
async function launchWatched(client: Client): Promise<(resolvers: readonly Resolver[]) => () => Promise<string[]>> {
  const tasks = await launchEachKind(cluster.b, "web");
  await client.expectService("web", tasks);
  const addresses = tasks.flatMap((task) => task.addresses);
  const names = ["mesos", "containerip.dcos.thisdcos.directory"].map((zone) => `web.${FRAMEWORK}.${zone}`);
  // The masters come first, because the other hosts cache their answers.
  for (const name of names) await expectResolved([...cluster.hosts, client], name, addresses);
  return (resolvers) => watchUntilEnd(resolvers, names, addresses);
}

/** Like `watchLookups`, but also stops at the end of the test. */
function watchUntilEnd(
  resolvers: readonly Resolver[],
  names: readonly string[],
  addresses: readonly string[],
): () => Promise<string[]> {
  const stops = names.map((name) => watchLookups(resolvers, name, addresses));
  const stop = async (): Promise<string[]> => (await Promise.all(stops.map((each) => each()))).flat();
  afterTest(stop);
  return stop;
}

/** Restarts leaders until `host` leads. A restarted master is the last candidate. */
async function elect(host: MesosHost): Promise<void> {
  for (let leader = await cluster.waitForLeader(); leader !== host;) {
    const previous = leader;
    await previous.stopDaemon("mesos-master");
    leader = await cluster.waitForLeader(previous);
    await cluster.startMaster(previous);
    await retry(() => previous.must(`curl -sS --include ${previous.masterUrl}/redirect | grep 307`));
  }
}

async function expectLeader(resolvers: readonly Resolver[], { address }: MesosHost): Promise<void> {
  for (const name of ["leader.mesos", "leader.dcos.thisdcos.directory"])
    await expectResolved(resolvers, name, [address]);
}

/** Checks that the zone is still updated, so that its other answers do not come from a cache. */
async function expectNewName(resolvers: readonly Resolver[], name: string): Promise<readonly string[]> {
  const { addresses } = await scheduler.launch(cluster.a, { name, kind: "mesos" });
  await expectResolved(resolvers, `${name}.${FRAMEWORK}.mesos`, addresses);
  return addresses;
}
