import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { FakeAgent } from "../fake-mesos/agent.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { unboundConfiguration } from "../support/dns/unbound.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const STATE_SERVER = fileURLToPath(new URL("../support/dns/mesos-state-server.ts", import.meta.url));
const [MASTER, WORKER] = ["10.77.0.1", "10.77.0.2"];

restAtFullLevel();

describeLab("the suggested fixes for DNS and Mesos", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const remedies = Remedies.inLab(lab, 2);

  before(() => lab.upAndAgree(2));

  /** Starts a server on a host until the lab closes. Returns a function that stops the server earlier. */
  function startServer(host: number, ...command: string[]): () => Promise<unknown> {
    const child = lab.host(host).enter(() => Bun.spawn(command, { stdout: "ignore" }));
    const stop = () => {
      child.kill();
      return child.exited;
    };
    lab.onClose(stop);
    return stop;
  }

  const dig = (...query: string[]) =>
    lab.onHost(2, "dig", "+tries=1", `+timeout=${PROBE_SECONDS}`, ...query).catch(String);
  const resolve = (...query: string[]) => dig("@198.51.100.1", ...query);

  it("enable TCP on a resolver that truncates responses", async () => {
    const port = 5300;
    const texts = Array.from({ length: 20 }, (_, index) => `record${index}-${"x".repeat(200)}`);
    const startResolver = async (tcp: "yes" | "no") => {
      const records = texts.map((text) => `local-data: 'large.example. TXT "${text}"'`);
      const server = [`do-tcp: ${tcp}`, 'local-zone: "." static', ...records].join("\n");
      writeFileSync(lab.path(2, "unbound.conf"), unboundConfiguration(lab.path(2, ""), port, server));
      const stop = startServer(2, "unbound", "-c", lab.path(2, "unbound.conf"));
      await retry(async () =>
        expect(await dig("@127.0.0.1", "-p", String(port), "none.example")).to.include("NXDOMAIN"),
      );
      return stop;
    };
    const stopResolver = await startResolver("no");
    lab.restoreAfterTest(2);
    await lab.reload(2, { dns_upstreams: `127.0.0.1:${port}` });
    await retry(async () => {
      expect(await resolve("large.example", "TXT")).not.to.include("record0");
      expect((await remedies.findings()).map(({ kind }) => kind)).to.include("upstream-tcp");
    });
    await remedies.follow("upstream-tcp", /enable TCP on the resolver/, async () => {
      await stopResolver();
      await startResolver("yes");
    });
    await retry(async () => expect((await resolve("large.example", "TXT")).match(/record\d+/g)).to.have.length(20));
  });

  it("start the Mesos master from which Mesos-DNS has never loaded records", async () => {
    const onMaster = Remedies.inLab(lab, 1);
    writeFileSync(lab.path(1, "mesos-leader"), MASTER);
    lab.restoreAfterTest(1);
    await lab.restart(1, { mesos_dns: "on", mesos_master: `http://${MASTER}:5055` });
    await onMaster.follow("mesos-dns-empty", /start the Mesos masters/, async () => {
      expect((await lab.tryCommand(1, "status")).stdout).to.match(/^NOT HEALTHY: names such as leader\.mesos/);
      expect((await onMaster.findings()).map(({ kind }) => kind)).to.not.include("dns-problem");
      startServer(1, process.execPath, STATE_SERVER, MASTER, "5055", lab.path(1, "mesos-leader"));
    });
    await retry(async () => expect(await resolve("+short", "leader.mesos")).to.equal(`${MASTER}\n`));
  });

  it("serve the zone mesos on the master", async () => {
    writeFileSync(lab.path(1, "mesos-leader"), MASTER);
    startServer(1, process.execPath, STATE_SERVER, MASTER, "5050", lab.path(1, "mesos-leader"));
    await retry(async () => expect(await resolve("leader.mesos")).to.include("SERVFAIL"));
    await remedies.apply("mesos-zone", "dcos-net config set", { URLS: `http://${MASTER}:5050` });
    await retry(async () => expect(await resolve("+short", "leader.mesos")).to.equal(`${MASTER}\n`));
  });

  it("report an unreachable Mesos-DNS as an outage, but not one that was turned off", async () => {
    const listFindings = async () =>
      (await remedies.findings()).filter(({ object }) => object.includes("mesos")).map(({ kind }) => kind);
    await lab.restart(1, { mesos_dns: "on", mesos_master: `http://${MASTER}:5050` });
    await lab.restart(2, { mesos_dns: "off" });
    await retry(async () => expect(await lab.onHost(2, "ss", "-Hlun", "sport = 61053")).to.equal(""));
    await retry(async () => expect(await resolve("+short", "leader.mesos")).to.equal(`${MASTER}\n`));

    const filter = "add table ip site; add chain ip site in { type filter hook input priority 0; }";
    await lab.onHost(1, "nft", `${filter}; add rule ip site in th dport 61053 reject`);
    await retry(async () => expect(await listFindings()).to.deep.equal(["upstreams-dead"]));
    await remedies.follow("upstreams-dead", /allow TCP and UDP port 61053/, () =>
      lab.onHost(1, "nft", "delete table ip site"),
    );

    await lab.restart(1, { mesos_dns: "off", mesos_master: "" });
    let lookups = 0;
    await retry(async () => {
      expect(await resolve(`uncached${++lookups}.mesos`)).to.include("SERVFAIL");
      expect(await listFindings()).to.deep.equal(["mesos-zone"]);
    });
    await Remedies.inLab(lab, 1).awaitResolved("upstreams-dead");
  });

  describe("on a node with a Mesos agent", () => {
    let mesos: FakeAgent;

    beforeEach(async () => {
      mesos = lab.host(2).enter(() => new FakeAgent({ id: "S2", hostname: WORKER }, { hostname: WORKER }));
      lab.defer(() => mesos.stop());
      lab.restoreAfterTest(2);
      await lab.restart(2, { mesos_agent: mesos.url });
    });

    it("grant the permission to view the flags", async () => {
      mesos.canViewFlags = false;
      await remedies.follow("mesos-flags-refused", /grant view_flags/, () => {
        mesos.canViewFlags = true;
      });
    });

    it("turn off the name servers for Mesos tasks", async () => {
      mesos.canViewFlags = false;
      await remedies.apply("mesos-flags-refused", "dcos-net config set");
    });

    /** Starts a container that connects to the Mesos agent as an executor does, and follows the resulting finding. */
    async function admitExecutor(name: string, overlay: string, cause: RegExp): Promise<void> {
      const options = ["--node", "2", "--name", name, "--overlay", overlay];
      await retry(() => lab.labs.ok("lab", "run", ...options, "--", "sleep", "1h"));
      lab.defer(() => lab.labs.ok("lab", "stop", "--name", name));
      const curl = ["curl", "-sS", "--max-time", String(PROBE_SECONDS), "--json", '{"type": "GET_AGENT"}'];
      const connect = () => lab.inContainer(name, ...curl, `${mesos.url}/api/v1`).catch(String);
      await retry(async () => {
        expect(await connect()).not.to.include("agent_info");
        expect((await remedies.findings()).map((finding) => finding.cause).join()).to.match(cause);
      });
      if (name === "restricted") {
        const command = await remedies.command("mesos-executor-refused", "dcos-net policy denied");
        expect(await lab.shell(2, command)).to.match(/^refused +restricted\.lab /m);
      }
      await remedies.apply("mesos-executor-refused", "dcos-net config set");
      await retry(async () => expect(await connect()).to.include("agent_info"));
    }

    it("open the port to an executor on an isolated network", async () => {
      await lab.run(1, "network create tenant --isolated");
      lab.defer(() => retry(() => lab.run(1, "network rm tenant")));
      await admitExecutor("isolated", "tenant", /an executor .* was recently refused/);
    });

    it("open the port to an executor with an egress policy", async () => {
      await enforcePolicies(lab, [{ name: "closed", tasks: { name: "restricted" }, egress: [] }]);
      lab.defer(() => enforcePolicies(lab, []));
      await admitExecutor("restricted", "dcos", /egress policy closed recently refused/);
    });
  });
});
