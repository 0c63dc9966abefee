import { expect } from "chai";
import type { PoolEntry } from "../../l7lb/api/l7.ts";
import { SHORT_NAME_DOMAIN } from "../../lib/host/container-records.ts";
import type { CheckBody } from "../../policy/api/policy-check.ts";
import { changeSettings, waitForStatus } from "../hosts/agent.ts";
import { type LanAuthority, startAuthority } from "../hosts/certificate-authority.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import {
  DOCKER,
  DOCKER_BRIDGE,
  DRIVERS,
  type Driver,
  IMAGE,
  OVERLAY,
  PORT,
  ROOTFS,
} from "../support/conformance/drivers.ts";
import {
  connect,
  queryWorkloads,
  resolve,
  type Server,
  STOP_WITHOUT_DEL,
  startServer,
  stopAll,
  waitForRelease,
  waitForResources,
} from "../support/conformance/servers.ts";
import { restAtFullLevel } from "../support/level.ts";
import { imageScript } from "../support/machine/image.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";
import { formCluster, listNodes, usePair } from "./cluster.ts";

// The same checks for every runtime in DRIVERS. The workloads run on the worker, and are observed from the master.

const AVAILABLE = DRIVERS.filter(({ unavailable }) => unavailable === undefined);

restAtFullLevel();

describePeer("a workload of each runtime", { programs: ["dpkg-deb", "debootstrap", "zstd", "pebble"] }, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();
  /** Two Docker containers on the master. */
  let friend: Server;
  let stranger: Server;
  let enforced: string[] = [];

  before("form the cluster and install the runtimes", async () => {
    const { lan, master, worker, deb } = pair();
    const install = `dpkg --install ${deb}
      ${imageScript(ROOTFS, `${ROOTFS}.tar`)}
      docker import ${ROOTFS}.tar ${IMAGE}`;
    await Promise.all(lan.hosts.map((host) => host.must(install)));
    await formCluster(pair());
    for (const host of lan.hosts) await host.retry(`docker network inspect ${OVERLAY}`);
    for (const driver of AVAILABLE) await driver.install?.(worker, lan);
    friend = await startServer(master, DOCKER, "friend");
    stranger = await startServer(master, DOCKER, "stranger");
  });
  after("close the drivers", () => Promise.all(DRIVERS.map((driver) => driver.close?.())));

  function start(driver: Driver, suffix: string): Promise<Server> {
    return startServer(pair().worker, driver, `${driver.title.toLowerCase().replaceAll(" ", "")}-${suffix}`);
  }

  /** Replaces all policies until the end of the test. Returns when both nodes enforce them. */
  async function enforce(...policies: readonly { readonly name: string; readonly [key: string]: unknown }[]) {
    await pair().master.write("/root/policies.json", JSON.stringify(policies));
    await pair().master.retry("dcos-net policy apply --prune /root/policies.json");
    enforced = policies.map(({ name }) => name);
  }
  afterEach("remove the policies", async () => {
    if (enforced.length > 0) await pair().master.must(`dcos-net policy rm ${enforced.splice(0).join(" ")}`);
  });

  describe("while it runs", () => {
    const servers = new Map<Driver, Promise<Server>>();
    before("start the workloads", async () => {
      for (const driver of AVAILABLE) servers.set(driver, start(driver, "running"));
      // If a workload does not start, only its own tests fail.
      await Promise.allSettled(servers.values());
    });

    function itForEachRuntime(title: string, check: (server: Server) => Promise<void>, lacks?: "DNS name"): void {
      describe(title, () => {
        for (const driver of DRIVERS)
          declareCell(driver, lacks && driver.lacks?.[lacks], async () => check((await servers.get(driver)) as Server));
      });
    }

    itForEachRuntime("is listed once on the other node", async (server) => {
      const { driver, group, service, instance, address, hostPort } = server;
      const { master, worker } = pair();
      const node = (await listNodes(worker)).find(({ self }) => self)?.id;
      const addresses = [{ address, network: OVERLAY, scope: "overlay" }];
      const expected = { runtime: driver.runtime, group, service, instance, node, nodeName: worker.name, addresses };
      await retry(async () => {
        const all = await queryWorkloads(master, "ps");
        const found = all.filter((each) => each.service === service || each.addresses[0]?.address === address);
        expect(found, JSON.stringify(all)).to.have.length(1);
        expect(found[0]).to.deep.include({ ...expected, state: "running" });
        const ports = found[0]?.ports.map(({ host, container }) => `${host}:${container}`);
        const published = Array(driver.publishesUdp ? 2 : 1).fill(`${hostPort}:${PORT}`);
        expect(ports).to.deep.equal(driver.lacks?.["host port"] ? [] : published);
      });
    });

    itForEachRuntime("is inspected by each of its names", async ({ group, service, instance, shortId, address }) => {
      for (const word of new Set([service, `${service}.${group}`, instance, shortId, address])) {
        await retry(async () => {
          const workloads = await queryWorkloads(pair().master, `inspect ${word}`);
          const found = workloads.map((each) => [each.instance, ...each.addresses.map((own) => own.address)]);
          expect(found, word).to.deep.equal([[instance, address]]);
        });
      }
    });

    itForEachRuntime(
      "has a DNS name and a reverse name that lead back to it",
      async ({ dnsName, address }) => {
        await retry(async () => expect(await resolve(friend, dnsName)).to.deep.equal([address]));
        const names = await resolve(friend, address);
        expect(names).not.to.be.empty;
        for (const name of names) expect(await resolve(friend, name), name).to.deep.equal([address]);
      },
      "DNS name",
    );

    itForEachRuntime("resolves an unlabeled container's address to a name that leads back to it", async (client) => {
      const { runtime } = client.driver;
      const isTask = ["mesos", "nomad", "file"].includes(runtime);
      const name = isTask ? `friend.${pair().master.name}.${OVERLAY}.${SHORT_NAME_DOMAIN}` : `friend.${OVERLAY}`;
      await retry(async () => expect(await resolve(client, friend.address)).to.deep.equal([name]));
      expect(await resolve(client, name)).to.deep.equal([friend.address]);
      if (isTask) expect(await resolve(client, "friend")).to.be.empty;
    });

    itForEachRuntime("is reached by every runtime, at its address and its host port", async (server) => {
      const neighbors = await Promise.allSettled(servers.values());
      for (const client of [friend, ...neighbors.flatMap((each) => (each.status === "fulfilled" ? each.value : []))]) {
        await retry(async () => {
          expect(await connect(client, server), client.name).to.equal("allowed");
          if (server.driver.lacks?.["host port"]) return;
          expect(await connect(client, server, server.host.address, server.hostPort), client.name).to.equal("allowed");
        });
      }
    });

    itForEachRuntime("is selected by `service`, as a server and as a client", async (server) => {
      const { service, group } = server;
      await retry(async () => expect(await connect(stranger, server)).to.equal("allowed"));
      await enforce(
        { name: "server", tasks: { service }, ingress: [{ from: { service: friend.service } }] },
        { name: "client", tasks: { service: friend.service }, ingress: [{ from: { service: `${service}.${group}` } }] },
      );
      for (const [from, to, expected] of [
        [stranger, server, "refused"],
        [friend, server, "allowed"],
        [stranger, friend, "refused"],
        [server, friend, "allowed"],
        [server, stranger, "allowed"],
      ] as const) {
        const path = `${from.service} ${to.service} ${PORT}`;
        await retry(async () => expect(await connect(from, to), path).to.equal(expected));
        const { stdout, stderr } = await pair().master.run(`dcos-net policy check ${path} --json`);
        expect((JSON.parse(stdout) as CheckBody).result, `${path}: ${stdout}${stderr}`).to.equal(expected);
      }
    });

    itForEachRuntime("is the origin of a trace", async (server) => {
      // The destination admits only this address, so a trace that starts anywhere else fails.
      const ingress = [{ from: { addresses: `${server.address}/32` } }];
      await enforce({ name: "origin", tasks: { name: friend.name }, ingress });
      for (const word of new Set([`${server.service}.${server.group}`, server.shortId])) {
        const trace = `dcos-net trace --from ${word} ${friend.address}:${PORT} --json`;
        await retry(async () => expect(await server.host.json(trace), word).to.include({ verified: true }));
      }
    });
  });

  describe("with only a hostname label", () => {
    const drivers = [...DRIVERS, DOCKER_BRIDGE];
    const servers = new Map<Driver, Promise<Server>>();
    let authority: LanAuthority | undefined;
    const request = (url: string) => `curl --fail --silent --show-error --max-time ${PROBE_SECONDS} ${url}`;

    before("start the workloads and a load balancer", async () => {
      const { lan, master, worker } = pair();
      authority = await startAuthority(lan, master);
      await worker.must("systemctl unmask podman; systemctl start podman.socket");
      for (const driver of drivers.filter(({ unavailable, lacks }) => !unavailable && !lacks?.labels)) {
        const name = `${driver.title.toLowerCase().replaceAll(" ", "")}-labeled`;
        await authority.addHostname(`${name}.example.com`);
        servers.set(driver, startServer(worker, driver, name, { HAPROXY_0_VHOST: `${name}.example.com` }));
      }
      await Promise.allSettled(servers.values());
      await changeSettings(master, { l7: "on" });
      await master.must("systemctl restart dcos-net-agent");
    });
    after("stop the workloads and the load balancer", async () => {
      authority?.stop();
      const results = await Promise.allSettled(servers.values());
      await stopAll(results.flatMap((result) => (result.status === "fulfilled" ? result.value : [])));
      await pair().worker.must("systemctl stop podman.socket podman.service");
    });

    function itForEachRuntime(check: (server: Server) => Promise<void>): void {
      for (const driver of drivers)
        declareCell(driver, driver.lacks?.labels, async () => check((await servers.get(driver)) as Server));
    }

    async function expectUnserved({ name }: Server): Promise<void> {
      await retry(async () => {
        const [pool] = await pair().master.json<PoolEntry[]>("dcos-net l7 ls --json");
        const problems = pool?.problems.filter(({ object }) => object.includes(name)).map(({ at }) => at);
        expect(problems, JSON.stringify(pool)).to.include("HAPROXY_GROUP");
        expect((await pair().master.run(request(`http://${name}.example.com`))).stderr).to.include("503");
      });
    }

    describe("stays private on a load balancer with the settings of an earlier release", () => {
      itForEachRuntime(expectUnserved);
    });

    describe("is served over HTTPS after `publish`, except on Mesos", () => {
      before("publish", () => pair().master.must(`dcos-net publish ${authority?.options}`));

      itForEachRuntime(async (server) => {
        if (server.driver.runtime === "mesos") return expectUnserved(server);
        for (const scheme of ["http", "https"])
          expect(await pair().worker.must(request(`${scheme}://${server.name}.example.com`))).to.equal(server.name);
      });
    });
  });

  /** Ends and checks all runtimes' workloads together, because reboots, lost calls and failed lookups are slow. */
  function describeRelease(
    title: string,
    end: (servers: readonly Server[]) => Promise<void>,
    lacks?: "release after a reboot",
  ): void {
    describe(`is released after a ${title}`, () => {
      const explainGap = (driver: Driver) => lacks && driver.lacks?.[lacks];
      const releases = new Map<Driver, Promise<void>>();

      before("start and end the workloads", async () => {
        const prepare = async (driver: Driver) => {
          const server = await start(driver, title.toLowerCase().replace(" ", "-"));
          await waitForResources(server, friend);
          return server;
        };
        const drivers = AVAILABLE.filter((driver) => explainGap(driver) === undefined);
        const servers = new Map(drivers.map((driver) => [driver, prepare(driver)]));
        const results = await Promise.allSettled(servers.values());
        await end(results.flatMap((result) => (result.status === "fulfilled" ? result.value : [])));
        // The workloads of an unreachable node lose some names without any release.
        for (const host of pair().lan.hosts) await waitForStatus(host, ({ agent }) => agent?.cluster?.alive === 2);
        const check = async (server: Promise<Server>) => waitForRelease(await server, friend);
        for (const [driver, server] of servers) releases.set(driver, check(server));
        await Promise.allSettled(releases.values());
      });

      for (const driver of DRIVERS)
        declareCell(driver, explainGap(driver), () => releases.get(driver) ?? expect.fail("the check has not run"));
    });
  }

  describeRelease("stop", async (servers) => {
    // A policy adds firewall entries for each address. The other endings show that the release needs no policy.
    await enforce({ name: "all", tasks: { service: servers.map(({ service }) => service) }, ingress: [] });
    await stopAll(servers);
  });

  describeRelease("lost DEL", async (servers) => {
    for (const [plugin, stop] of Object.entries(STOP_WITHOUT_DEL))
      await stop(
        pair().worker,
        servers.filter(({ driver }) => driver.plugin === plugin),
      );
  });

  describeRelease(
    "reboot",
    async () => {
      // An orderly shutdown would stop the containers first.
      await pair().worker.cutPower();
      for (const driver of AVAILABLE) await driver.onPowerCut?.();
      await pair().worker.boot();
    },
    "release after a reboot",
  );
});

/** `gap` is the reason why the cell cannot exist. */
function declareCell({ title, unavailable }: Driver, gap: string | undefined, test: () => Promise<void>): void {
  const reason = gap ?? unavailable;
  if (reason === undefined) it(`with ${title}`, test);
  else it.skip(`with ${title} (skipped: ${reason})`);
}
