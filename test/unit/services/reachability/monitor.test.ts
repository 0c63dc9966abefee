import { expect } from "chai";
import type { Task } from "../../../../inventory/task.ts";
import { MAX_PEERS_PER_ROUND } from "../../../../services/reachability/prober.ts";
import { endpointFact } from "../../../support/cluster/endpoints.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { type Probe, ProbedCluster } from "../../../support/diagnosis/probed-cluster.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const WEB = "9.0.2.5";
/** Without a virtual IP, a silent port is no evidence until it has answered once. */
const PLAIN: Partial<Task> = { ports: [{ protocol: "tcp", container: 80, vips: [] }] };
/** Gossip suspects a failed host after about a second. */
const SUSPICION_MS = 1000;

const toHost = (number: number) => (probe: Probe) => probe.host === number;
const toTunnel = (number: number) => (probe: Probe) => probe.host === number && probe.isTunneled;
const isPing = ({ protocol }: Probe): boolean => protocol === "icmp";

/** Node n2 runs `web` on the overlay, if there is one, and `host` in host mode. */
async function start(options: ConstructorParameters<typeof ProbedCluster>[0] = {}): Promise<ProbedCluster> {
  const cluster = new ProbedCluster(options);
  if (options.hasOverlay !== false) cluster.run("web", 2, WEB);
  cluster.run("host", 2, undefined);
  expect(await cluster.watch(20_000)).to.deep.equal([""]);
  return cluster;
}

async function stopAgent(cluster: ProbedCluster): Promise<void> {
  cluster.suspects = ["n2"];
  expect(await cluster.watch(1500)).to.deep.equal([""]);
  cluster.suspects = [];
  cluster.judge("n2", "unreachable");
  expect(await cluster.watch(5000)).to.deep.equal([""]);
}

/** Returns the unreachable tasks after the given time. */
async function listAfter(cluster: ProbedCluster, durationMs: number): Promise<string | undefined> {
  return (await cluster.watch(durationMs)).at(-1);
}

/** Restarts host 2 without its agent, so that it has neither a tunnel nor containers. */
async function reboot(cluster: ProbedCluster): Promise<void> {
  cluster.drops = toHost(2);
  cluster.listeners.clear();
  cluster.containers.clear();
  await cluster.watch(5000);
  cluster.drops = toTunnel(2);
}

const NETWORKS: Readonly<Record<string, { hasOverlay: boolean; filter: (probe: Probe) => boolean }>> = {
  "with an overlay": { hasOverlay: true, filter: () => false },
  "with an overlay and filtered pings": { hasOverlay: true, filter: isPing },
  "without an overlay": { hasOverlay: false, filter: () => false },
  "without an overlay and with filtered pings": { hasOverlay: false, filter: isPing },
};

for (const [title, { hasOverlay, filter }] of Object.entries(NETWORKS)) {
  describe(`the tasks of a node ${title}`, () => {
    const all = hasOverlay ? "host,web" : "host";
    const startFiltered = async (size = 3) => {
      const cluster = await start({ hasOverlay, size });
      cluster.drops = filter;
      expect(await cluster.watch(20_000)).to.deep.equal([""]);
      return cluster;
    };

    it("stay reachable without its agent, also if this agent freezes or restarts", async () => {
      const cluster = await startFiltered();
      await stopAgent(cluster);
      expect(await cluster.watch(600_000)).to.deep.equal([""]);
      cluster.isFrozen = true;
      await cluster.clock.advance(300_000);
      cluster.isFrozen = false;
      expect(await cluster.watch(10_000)).to.deep.equal([""]);
      cluster.restart();
      expect(await cluster.watch(10_000)).to.deep.equal([""]);
      expect(cluster.view.isServing("n2")).to.equal(true);
      cluster.judge("n2", "returning");
      expect(await cluster.watch(2000)).to.deep.equal([""]);
      cluster.judge("n2", "alive");
      expect(await cluster.watch(2000)).to.deep.equal([""]);
    });

    for (const size of [2, 40]) {
      it(`are unreachable within 3 seconds of a power failure among ${size} nodes`, async () => {
        const cluster = await startFiltered(size);
        cluster.drops = (probe) => filter(probe) || probe.host === 2;
        await cluster.watch(SUSPICION_MS);
        cluster.suspects = ["n2"];
        expect(await listAfter(cluster, 3000 - SUSPICION_MS)).to.equal(all);
      });
    }

    it("are unreachable within 2 seconds if the host fails after its agent, and stay so if this agent restarts", async () => {
      const cluster = await startFiltered();
      await stopAgent(cluster);
      cluster.drops = (probe) => filter(probe) || probe.host === 2;
      expect(await listAfter(cluster, 2000)).to.equal(all);
      expect(cluster.view.isServing("n2")).to.equal(false);
      cluster.restart();
      expect(await cluster.watch(10_000)).to.deep.equal([all]);
      cluster.drops = filter;
      expect(await listAfter(cluster, 3000)).to.equal("");
    });

    it("do not come back after a reboot without the agent", async () => {
      const cluster = await startFiltered();
      cluster.run("worker", 2, undefined, { ports: [] });
      await stopAgent(cluster);
      await reboot(cluster);
      expect(await cluster.watch(30_000)).to.have.length(1);
      cluster.restart();
      expect(await cluster.watch(30_000)).to.deep.equal([`${all},worker`]);
      expect(cluster.view.snapshot().nodes.get("n2")?.host).to.equal("host-only");
    });

    it("do not come back after a reboot that is faster than gossip", async () => {
      const cluster = await startFiltered();
      cluster.suspects = ["n2"];
      await reboot(cluster);
      expect(await cluster.watch(5000)).to.deep.equal([all]);
      cluster.suspects = [];
      cluster.judge("n2", "unreachable");
      expect(await cluster.watch(30_000)).to.deep.equal([all]);
    });
  });
}

describe("a broken path to a live node", () => {
  for (const size of [2, MAX_PEERS_PER_ROUND + 1]) {
    for (const [path, drops, unreachable] of [
      ["tunnel", toTunnel(2), "web"],
      ["underlay", toHost(2), "host,web"],
    ] as const) {
      it(`is avoided within 5 seconds, and used again after the repair: the ${path} among ${size} nodes`, async () => {
        for (const phaseMs of [0, 500, 1000, 1500]) {
          const cluster = await start({ size });
          await cluster.watch(phaseMs);
          cluster.drops = drops;
          expect(await listAfter(cluster, 5000)).to.equal(unreachable);
          expect(await cluster.watch(20_000)).to.deep.equal([unreachable]);
          cluster.drops = () => false;
          expect(await listAfter(cluster, 1000)).to.equal("");
          expect(cluster.alerts).to.deep.equal([]);
        }
      });
    }
  }

  it("also affects host ports if encryption is required", async () => {
    const cluster = await start();
    cluster.view.setReach({ requiresEncryption: true });
    cluster.drops = toTunnel(2);
    expect(await listAfter(cluster, 5000)).to.equal("host,web");
  });

  it("is not assumed because of random loss", async () => {
    const cluster = await start();
    const random = seededRandom(SEED);
    cluster.drops = () => random() < 0.2;
    expect(await cluster.watch(300_000)).to.deep.equal([""]);
  });

  it("does not affect the tasks that answer although their host drops all probes", async () => {
    const cluster = await start();
    cluster.drops = ({ to }) => to === "44.128.0.2";
    await cluster.watch(5000);
    expect(await cluster.watch(60_000)).to.deep.equal([""]);
    cluster.restart();
    expect(await cluster.watch(10_000)).to.deep.equal([""]);
    cluster.drops = toHost(2);
    expect(await listAfter(cluster, 5000)).to.equal("host,web");
  });

  it("affects the tasks that a Mesos master reports in a static cluster", async () => {
    const cluster = new ProbedCluster();
    cluster.isStatic = true;
    const agent = { id: "S2", addresses: ["10.0.0.2"] };
    cluster.put(taskFact("n1", sampleTask({ id: "web", observer: "master", agent, addresses: [{ address: WEB }] })));
    expect(await cluster.watch(5000)).to.deep.equal([""]);
    cluster.drops = toTunnel(2);
    expect(await listAfter(cluster, 5000)).to.equal("web");
  });
});

describe("a large cluster", () => {
  const SIZE = 250;
  const countPerSecond = async (cluster: ProbedCluster, matches: (probe: Probe) => boolean = () => true) => {
    cluster.sent.length = 0;
    await cluster.clock.advance(10_000);
    return cluster.sent.filter(matches).length / 10;
  };

  it("gets a limited number of probes, even if every path fails", async () => {
    const cluster = await start({ size: SIZE });
    expect(await countPerSecond(cluster)).to.be.below(17);
    cluster.drops = () => true;
    for (let number = 2; number <= SIZE; number++) cluster.judge(`n${number}`, "unreachable");
    for (const limit of [600, 600, 600, 600, 600, 600]) expect(await countPerSecond(cluster)).to.be.below(limit);
    await cluster.clock.advance(120_000);
    expect(await countPerSecond(cluster)).to.be.below(140);
  });

  it("shares a limit on the probes of an absent node's containers", async () => {
    const cluster = await start({ size: SIZE });
    for (let last = 10; last < 110; last++) cluster.run(`task${last}`, 2, `9.0.2.${last}`);
    await stopAgent(cluster);
    expect(SIZE * (await countPerSecond(cluster, ({ to }) => to.startsWith("9.")))).to.be.within(350, 400);
  });

  it("is alerted briefly by the first node that finds a broken tunnel", async () => {
    const cluster = await start({ size: SIZE });
    cluster.drops = ({ host, isTunneled }) => isTunneled && [2, 200].includes(host);
    await cluster.watch(40_000);
    expect(cluster.alerts.map((ids) => ids?.length)).to.deep.equal([1, undefined]);
  });

  it("verifies an alert at once, and does not repeat it", async () => {
    for (const [drops, unreachable] of [
      [toTunnel(2), "web"],
      [() => false, ""],
    ] as const) {
      const cluster = await start({ size: SIZE });
      cluster.drops = drops;
      cluster.describeNode(3, { silentPeers: ["n2"] });
      expect(await listAfter(cluster, 1500)).to.equal(unreachable);
      expect(cluster.alerts).to.deep.equal([]);
    }
  });
});

describe("a container whose agent is absent", () => {
  it("is unreachable once it exits, also after this agent restarts, and until it answers again", async () => {
    const cluster = await start();
    cluster.run("plain", 2, "9.0.2.6", PLAIN);
    cluster.run("udp", 2, "9.0.2.7", { ports: [{ protocol: "udp", container: 53, vips: ["/dns:53"] }] });
    cluster.put(endpointFact("n2", "db", { overlay: "dcos", addresses: ["9.0.2.7"] }));
    await stopAgent(cluster);
    cluster.listeners.delete("10.0.0.2:80");
    cluster.listeners.delete("9.0.2.6:80");
    cluster.containers.delete("9.0.2.7");
    expect(await listAfter(cluster, 4000)).to.equal("db,host,plain,udp");
    cluster.restart();
    expect(await cluster.watch(10_000)).to.deep.equal(["db,host,plain,udp"]);
    cluster.listeners.add("10.0.0.2:80");
    expect(await listAfter(cluster, 3000)).to.equal("db,plain,udp");
    cluster.judge("n2", "alive");
    expect(await listAfter(cluster, 500)).to.equal("");
  });

  it("is unreachable if it exits before the first probe, provided that its virtual IP depends on the port", async () => {
    const cluster = await start();
    cluster.containers.clear();
    cluster.listeners.clear();
    cluster.judge("n2", "unreachable");
    expect(await listAfter(cluster, 4000)).to.equal("host,web");
  });

  it("stays reachable if a firewall drops its probes or its port is unused, also after an outage", async () => {
    const cluster = await start();
    cluster.run("filtered", 2, "9.0.2.6", PLAIN);
    cluster.run("idle", 2, "9.0.2.7", PLAIN);
    cluster.listeners.delete("9.0.2.7:80");
    const filter = ({ to }: Probe) => to === "9.0.2.6";
    cluster.drops = filter;
    await stopAgent(cluster);
    expect(await cluster.watch(60_000)).to.deep.equal([""]);
    cluster.drops = toHost(2);
    expect(await listAfter(cluster, 2000)).to.equal("filtered,host,idle,web");
    cluster.drops = filter;
    expect(await listAfter(cluster, 3000)).to.equal("");
  });

  it("is not probed if a policy selects it, or at an address outside its node", async () => {
    const cluster = await start();
    cluster.isRestricted = (address) => address === WEB;
    cluster.run("stranger", 2, "9.0.3.5");
    await stopAgent(cluster);
    expect(cluster.sent.filter(({ to }) => to.startsWith("9."))).to.deep.equal([]);
  });

  it("does not come back if its host reboots with an agent", async () => {
    for (const liveness of ["unreachable", "returning"] as const) {
      const cluster = await start();
      await stopAgent(cluster);
      await reboot(cluster);
      cluster.judge("n2", liveness);
      cluster.drops = () => false;
      expect(await cluster.watch(30_000)).to.deep.equal(["host,web"]);
    }
  });
});

describe("a node whose host still answers", () => {
  it("has no reachable tasks once it is removed", async () => {
    const cluster = await start();
    cluster.removed.add("n2");
    expect(await cluster.watch(10_000)).to.deep.equal(["", "host,web"]);
  });

  it("has no reachable tasks once another node has its address", async () => {
    const cluster = await start();
    await stopAgent(cluster);
    cluster.judge("n3", "alive", "10.0.0.2:62501");
    expect(await cluster.watch(10_000)).to.deep.equal(["", "host,web"]);
  });

  it("has no tasks once it has left, and is not probed", async () => {
    const cluster = await start();
    cluster.judge("n2", "left");
    cluster.sent.length = 0;
    await cluster.watch(10_000);
    expect([cluster.view.snapshot().inventory.registrations.size, cluster.sent.filter(toHost(2))]).to.deep.equal([
      0,
      [],
    ]);
  });
});
