import { existsSync, readFileSync, readlinkSync, realpathSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

describeLab(`a layer 7 load balancer of release ${PREVIOUS_RELEASE}`, function () {
  this.timeout(2 * TEST_LIMIT_MS);
  const lab = useClusterLab();
  const LABELS = ["--label", "HAPROXY_GROUP=external", "--label", "HAPROXY_0_VHOST=shop.test"];
  const PORTS = [80, 8000];
  const BATCH = 20;

  async function restart(host: number, executable: string, settings: Record<string, string> = {}): Promise<void> {
    await lab.signal(host, "SIGTERM");
    lab.configure(host, { ...lab.config(host), ...settings });
    await lab.start(host, `PATH=${dirname(executable)}:/usr/sbin:/usr/bin`);
    expect(readlinkSync(`/proc/${(await lab.node(host)).agent.pid}/exe`)).to.equal(realpathSync(executable));
  }

  /** Returns a command that requests each port of n2 on new connections, and prints one status per request. */
  const buildRequests = (count: number) =>
    `curl -s -m ${PROBE_SECONDS} -o /dev/null -w '%{http_code}\\n' -H 'Host: shop.test' -H 'Connection: close' ` +
    `'http://10.77.0.2:{${PORTS}}/?[1-${count}]'; true`;

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    await lab.up("--nodes", "2");
    await restart(2, await releasedExecutable(PREVIOUS_RELEASE), { l7: "on" });
    // No ACME server listens, so the node publishes a failed order, which has the most new fields.
    const acme = { l7_acme: "https://127.0.0.1:14000/dir", l7_acme_names: "shop.test" };
    await restart(1, EXECUTABLE, { l7: "on", l7_pool_roles: "slave_public", ...acme });
    const serve = ["--", "dcos-net", "lab", "serve", "--text", "shop"];
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "shop", "--vip", "shop:80", ...LABELS, ...serve);
    const services = [{ mesos: { taskName: "shop" }, endpoint: { allPorts: true } }];
    const haproxy = {
      frontends: [{ bindPort: 8000, protocol: "HTTP", linkBackend: { defaultBackend: "shop" } }],
      backends: [{ name: "shop", protocol: "HTTP", services }],
    };
    writeFileSync(lab.path(1, "pool.json"), JSON.stringify({ name: "web", count: 1, haproxy }));
    await lab.tryCommand(1, "pool", "create", lab.path(1, "pool.json"));
    await retry(async () => expect(await lab.onHost(1, "sh", "-c", buildRequests(1))).to.equal("200\n200\n"));
  });

  it("accepts a placed pool and the fact of an ACME certificate", async () => {
    const readFacts = (host: number, kind: string) =>
      lab.onHost(host, "curl", "-sS", `http://127.0.0.1:62080/v1/facts?kind=${kind}`);
    await retry(async () => {
      expect(await readFacts(1, "certificate"))
        .to.include('"directory"')
        .and.include('"cause"');
      expect(await readFacts(2, "certificate"))
        .to.include("shop.test")
        .and.include('"refusal"');
      expect(await lab.onHost(2, "curl", "-sS", "http://127.0.0.1:62080/v2/pools")).to.include('"web"');
    });
  });

  it("loses no request during an upgrade, and ends in sync", async () => {
    const [stop, output] = [lab.path(1, "stop"), lab.path(1, "statuses")];
    const readStatuses = () => (existsSync(output) ? readFileSync(output, "utf8").split("\n").slice(0, -1) : []);
    const awaitTraffic = () => {
      const wanted = readStatuses().length + 2 * BATCH * PORTS.length;
      return retry(async () => expect(readStatuses().length).to.be.at.least(wanted));
    };
    const load = lab.onHost(1, "sh", "-c", `until [ -e ${stop} ]; do ${buildRequests(BATCH)}; done >${output}`);
    try {
      await awaitTraffic();
      await restart(2, EXECUTABLE);
      await retry(async () => {
        expect(await lab.command(2, "l7", "ls")).to.match(/^pool web: .* 1 reloads$/m);
        expect(await lab.command(2, "l7", "ls")).to.match(/^pool external: .* 1 reloads$/m);
        expect(await lab.command(1, "pool", "status", "web")).to.include("applied on n1, n2");
      });
      await awaitTraffic();
    } finally {
      writeFileSync(stop, "");
      await load;
    }
    expect(readStatuses().filter((status) => status !== "200")).to.deep.equal([]);
  });
});

describeLab(`joining a cluster across release ${PREVIOUS_RELEASE}`, function () {
  this.timeout(TEST_LIMIT_MS);
  let released: string;
  let hosts: BareHosts;

  before(async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    released = await releasedExecutable(PREVIOUS_RELEASE);
  });
  beforeEach(async () => {
    hosts = await bareHosts();
  });
  afterEach(() => hosts?.stop());

  /** Each host then leaves with the other's executable, which must read the files that `init` or `join` wrote. */
  async function joinAndLeave(master: string, agent: string): Promise<void> {
    const { a, b } = hosts;
    const { invitation } = JSON.parse(await a.must(`'${master}' init --json`));
    await b.must(`'${agent}' join ${a.address} --token ${invitation.token}`);
    const expected = [
      `agent alive ${await b.must(`'${agent}' --version`)}`.trim(),
      `master alive ${await a.must(`'${master}' --version`)}`.trim(),
    ];
    for (const [host, client] of [
      [a, agent],
      [b, master],
    ] as const) {
      await retry(async () => {
        const nodes: NodeEntry[] = JSON.parse(await host.must(`'${client}' node ls --json`));
        expect(nodes.map((node) => `${node.role} ${node.status} ${node.versions?.["dcos-net"]}`)).to.have.members(
          expected,
        );
        const peer = nodes.find(({ self }) => !self)?.vtep?.[0]?.split("/")[0];
        await host.must(`'${client}' status && ping -c 1 -W ${PROBE_SECONDS} ${peer}`);
      });
    }
    await b.must(`'${master}' leave && test ! -e /etc/dcos-net/config.json`);
    await a.must(`'${agent}' leave --force && test ! -e /etc/dcos-net/config.json`);
  }

  it("adds a current node to a released master", () => joinAndLeave(released, EXECUTABLE));
  it("adds a released node to a current master", () => joinAndLeave(EXECUTABLE, released));
});
