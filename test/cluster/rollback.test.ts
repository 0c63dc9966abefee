import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { DrainEntry } from "../../services/drains/api/drains.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { expectServed } from "../support/l4lb/vip-load-assertions.ts";
import type { LoadReport } from "../support/l4lb/vip-load-protocol.ts";
import type { LookupReport } from "../support/l4lb/vip-lookups-protocol.ts";
import { startProgram } from "../support/l4lb/vip-program.ts";
import { describeLab, EXECUTABLE } from "../support/lab/lab.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { CONFIG_FILE, type Container, ECHO_PORT, UpgradeHost } from "../support/machine/upgrade-host.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { HANG_MS, PROBE_MS, REPLY_MS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const DNS = "198.51.100.1";
const VIP = "11.9.0.1";
const VIP_SUFFIX = "file.l4lb.thisdcos.directory";
const TASKS = "/etc/dcos-net/tasks";
const INTERVAL_MS = 50;
const POLICY = "name: db\ntasks: { name: db }\ningress:\n  - from: [{ name: web }]\n";
const APPLY_POLICY = `dcos-net policy apply - --wait ${HANG_MS / 1000}`;
const POOL = {
  apiVersion: "V2",
  name: "edge",
  count: 2,
  haproxy: {
    stats: { bindPort: 9099 },
    frontends: [{ bindPort: 8088, protocol: "HTTP", linkBackend: { defaultBackend: "web" } }],
    backends: [{ name: "web", protocol: "HTTP", services: [{ mesos: { taskName: "web" }, endpoint: { port: 80 } }] }],
  },
};
const EXTRA_POOL = {
  ...POOL,
  name: "extra",
  haproxy: {
    ...POOL.haproxy,
    stats: { bindPort: 9098 },
    frontends: [{ ...POOL.haproxy.frontends[0], bindPort: 8089 }],
  },
};

/** Two hosts on which no release has run. `a` is the master. */
function useHosts() {
  let bare: BareHosts | undefined;
  const pair = {} as { a: UpgradeHost; b: UpgradeHost; released: string };
  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    pair.released = await releasedExecutable(PREVIOUS_RELEASE);
    bare = await bareHosts();
    [pair.a, pair.b] = [new UpgradeHost(bare.a), new UpgradeHost(bare.b)];
    for (const host of [pair.a, pair.b]) {
      await host.shell.must(`mkdir -p ${TASKS}; touch /run/agent.log`);
      host.write("/etc/dcos-net/secret", "the cluster secret of the rollback test");
      host.write(CONFIG_FILE, {
        cluster_secret_file: "/etc/dcos-net/secret",
        role: host === pair.a ? "master" : "agent",
        join: bare.a.address,
        advertise_address: host.shell.address,
        overlay_subnets: "yes",
        task_dir: TASKS,
        l4lb: "nftables",
      });
    }
  });
  printsLogsOfFailures(() => ({ a: pair.a.log(), b: pair.b.log() }));
  after(async () => {
    if (bare === undefined) return;
    for (const host of [pair.a, pair.b]) await host.close();
    await bare.stop();
  });
  return pair;
}

async function reaches(from: Container, { address }: Container, timeoutMs = REPLY_MS): Promise<boolean> {
  return (await from.peer.greeting({ address, port: ECHO_PORT, timeoutMs })).startsWith(address);
}

function awaitAccess(from: Container, to: Container, wanted: boolean): Promise<unknown> {
  return retry(async () => expect(await reaches(from, to, PROBE_MS), `access to ${to.address}`).to.equal(wanted));
}

async function awaitName(hosts: readonly UpgradeHost[], label: string, wanted: boolean): Promise<void> {
  for (const { shell } of hosts)
    await retry(async () =>
      expect((await shell.must(`dig +short @${DNS} ${label}.${VIP_SUFFIX}`)).startsWith("11.")).to.equal(wanted),
    );
}

/** Waits until a task of `host` appears on all hosts and disappears again, and all hosts are healthy. */
async function expectReplication(hosts: readonly UpgradeHost[], host: UpgradeHost): Promise<void> {
  host.write(`${TASKS}/brief.json`, { tasks: [{ name: "brief", ports: [{ host: 62_501, vips: ["/brief:80"] }] }] });
  await awaitName(hosts, "brief", true);
  host.write(`${TASKS}/brief.json`, undefined);
  await awaitName(hosts, "brief", false);
  for (const each of hosts) await retry(() => each.get("/health"));
}

/** Creates a policy, a pool and a drain on each host, waits until all hosts have them, and removes them again. */
async function expectSharedChanges(hosts: readonly UpgradeHost[]): Promise<void> {
  const awaitListed = async (wanted: boolean): Promise<void> => {
    for (const { shell } of hosts) {
      for (const list of ["policy ls", "pool list", "drain ls"])
        await retry(async () =>
          expect((await shell.must(`dcos-net ${list} --json`)).includes("extra"), list).to.equal(wanted),
        );
    }
  };
  for (const host of hosts) {
    const { shell } = host;
    host.write(`${TASKS}/extra.json`, { tasks: [{ name: "extra", ports: [{ host: 62_501 }] }] });
    await retry(() => shell.must("dcos-net drain task extra --force"));
    await shell.must(APPLY_POLICY, { stdin: POLICY.replace("db", "extra").replace("db", "none") });
    await shell.must("dcos-net pool create -", { stdin: JSON.stringify(EXTRA_POOL) });
    await awaitListed(true);
    await shell.must("dcos-net policy rm extra && dcos-net pool delete extra && dcos-net drain task extra --off");
    host.write(`${TASKS}/extra.json`, undefined);
    await awaitListed(false);
  }
}

async function startBackend(host: UpgradeHost): Promise<Container> {
  const backend = await host.attach("web");
  await host.shell.must("mkdir /run/www; echo web >/run/www/index.html; ip netns exec web busybox httpd -h /run/www");
  const ports = [
    { container: 80 },
    { container: ECHO_PORT, vips: [`${VIP}:${ECHO_PORT}`, "/web:80"] },
    { container: ECHO_PORT, protocol: "udp", vips: [`${VIP}:${ECHO_PORT}`] },
  ];
  const labels = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "web.test" };
  host.write(`${TASKS}/web.json`, { tasks: [{ name: "web", addresses: [backend.address], ports, labels }] });
  return backend;
}

/** Starts traffic by address, virtual IP and name. The returned function ends, checks and counts the traffic. */
async function startTraffic({ kernel, peer }: Container, remote: Container, undo: (() => unknown)[]) {
  const connection = await peer.open("tcp", { address: remote.address, port: ECHO_PORT });
  const loads = [remote.address, VIP].map((address, index) => {
    const tcp = { address, port: ECHO_PORT };
    const order = { tcp, udp: { ...tcp, localPort: 5300 + index }, everyMs: INTERVAL_MS, timeoutMs: REPLY_MS };
    return startProgram<LoadReport>("vip-load.ts", kernel, order);
  });
  const query = { server: DNS, name: `web.${VIP_SUFFIX}`, port: 80, pauseMs: INTERVAL_MS };
  const lookUps = startProgram<LookupReport>("vip-lookups.ts", kernel, query);
  undo.push(...[...loads, lookUps].map(({ abandon }) => abandon));
  return async (): Promise<object> => {
    expect(await connection.exchange("still-open")).to.include("still-open");
    const reports = await Promise.all(loads.map((load) => load.end()));
    for (const report of reports) expectServed(report, []);
    const { served, ...failed } = await lookUps.end();
    expect(failed, JSON.stringify(failed)).to.deep.equal({ absent: [], lies: [] });
    expect(served).to.be.greaterThan(0);
    const [byAddress, byVip] = reports.map(({ connects, datagrams }) => connects.length + datagrams.length);
    return { byAddress, byVip, byName: served };
  };
}

/** Like {@link startTraffic}, for requests to the balancer's label pool and to a pool definition. */
async function startHttpTraffic({ shell }: UpgradeHost, balancer: UpgradeHost) {
  await shell.must("dcos-net pool create -", { stdin: JSON.stringify(POOL) });
  const request = `curl -s --noproxy '*' -m ${REPLY_SECONDS} -o /dev/null -w '%{http_code}\\n' -H 'Host: web.test' 'http://${balancer.shell.address}:{80,8088}/'`;
  await retry(async () => expect(await shell.must(request)).to.equal("200\n200\n"));
  await shell.must(
    `(flock 1; until [ -e /run/stop ]; do ${request}; sleep 0.2; done) >/run/statuses 2>&1 </dev/null &`,
  );
  return async (): Promise<object> => {
    const statuses = (await shell.must("touch /run/stop; flock /run/statuses cat /run/statuses")).trim().split("\n");
    expect(statuses.filter((status) => status !== "200")).to.deep.equal([]);
    return { layer7: statuses.length };
  };
}

async function readStoredData(host: UpgradeHost): Promise<object> {
  return {
    nodes: (await host.get<NodeEntry[]>("/v1/nodes")).map(({ id, vtep, subnets }) => ({ id, vtep, subnets })),
    leases: await host.shell.must("grep . /var/lib/cni/networks/dcos/9.*"),
    drains: (await host.get<DrainEntry[]>("/v1/drains")).map(({ target, id, since, owner }) => ({
      target,
      id,
      since,
      owner,
    })),
    pool: await host.shell.must("dcos-net pool show edge --json"),
  };
}

describeLab(`an upgrade from release ${PREVIOUS_RELEASE} and a rollback`, function () {
  this.timeout(2 * TEST_LIMIT_MS);
  const undo: (() => unknown)[] = [];
  afterEach(() => Promise.all(undo.map((step) => step())));
  const pair = useHosts();

  it("lose no request and no stored data, and leave nothing behind", async () => {
    const { a, b, released } = pair;
    const hosts = [a, b];
    b.configure({ l7: "on" });
    await Promise.all(hosts.map((host) => host.switchTo(released, "true")));
    const [remote, , db, client] = await Promise.all([
      startBackend(a),
      startBackend(b),
      a.attach("db"),
      b.attach("client"),
    ]);
    const dbTask = { id: "db", name: "db", addresses: [db.address] };
    a.write(`${TASKS}/db.json`, { tasks: [dbTask] });
    await retry(async () =>
      expect(Object.keys(await client.peer.probe({ address: VIP, port: ECHO_PORT }, 20)))
        .to.include(remote.address)
        .and.have.length(2),
    );
    await awaitName(hosts, "web", true);
    await retry(() => a.shell.must("dcos-net drain task db --force"));
    await a.shell.must(APPLY_POLICY, { stdin: POLICY });
    const endHttp = await startHttpTraffic(a, b);
    const endTraffic = await startTraffic(client, remote, undo);
    await retry(async () => expect(await b.get("/v1/drains")).to.have.length(1));
    const readData = () => Promise.all(hosts.map((host) => readStoredData(host)));
    // The route of a removed virtual IP stays for a minute.
    const readKernels = async () =>
      (await Promise.all(hosts.map((host) => host.listKernelObjects()))).map((all) =>
        all.filter((line) => !line.includes("dev minuteman")),
      );
    const [data, kernels] = [await readData(), await readKernels()];

    // The master switches first in both directions, so each release leads the other once.
    for (const host of hosts) {
      await host.switchTo(EXECUTABLE);
      if (host === a) await expectSharedChanges(hosts);
      await expectReplication(hosts, host);
      // The rollback then also proves that the earlier release reads the rotated secret file.
      await retry(async () =>
        expect(await host.shell.must("dcos-net secret rotate").catch(String)).to.match(/use the new secret/),
      );
    }
    a.write(`${TASKS}/db.json`, { tasks: [{ ...dbTask, groups: ["storage"] }] });
    await awaitAccess(client, db, false);
    const readFiles = () => [CONFIG_FILE, `${TASKS}/db.json`].map((path) => a.read(path));
    const files = readFiles();
    for (const { shell } of hosts)
      expect(await shell.must("cat /var/lib/dcos-net/definition")).to.not.match(/"kind":"(?:change|policies)"/);

    for (const host of hosts) {
      await host.switchTo(released, `dcos-net rollback ${PREVIOUS_RELEASE} --yes`);
      await expectReplication(hosts, host);
      if (host === a) await expectSharedChanges(hosts);
    }
    console.log(`      requests served: ${JSON.stringify({ ...(await endTraffic()), ...(await endHttp()) })}`);
    expect(await readData()).to.deep.equal(data);
    await retry(async () => expect(await readKernels()).to.deep.equal(kernels));
    expect(await reaches(client, db)).to.equal(false);
    const [first, second] = await Promise.all([a.attach("new"), b.attach("new")]);
    await Promise.all([awaitAccess(first, second, true), awaitAccess(second, first, true)]);

    await a.switchTo(EXECUTABLE);
    expect(readFiles()).to.deep.equal(files);
    await awaitAccess(client, db, false);
  });
});
