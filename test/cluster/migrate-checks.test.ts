import { expect } from "chai";
import { REFRESH_FAILURE_FILE } from "../../dcos/host/refresh-failure.ts";
import { zooKeeperProblem } from "../support/cluster/zookeeper-server.ts";
import { DcosCluster, type Host } from "../support/dcos/dcos-host.ts";
import { eventually } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { describePeer, REFERENCE } from "../support/machine/needs.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

const NEEDS = {
  programs: ["dnsmasq", "iptables", "curl", "busybox", "getent", "dig", "pgrep"],
  files: [`${REFERENCE}/bridge`],
  unavailable: zooKeeperProblem(),
};
const SECRET_FILE = "/etc/dcos-net/secret";
const [SECRET, OTHER_SECRET] = ["a".repeat(44), "b".repeat(44)];
const DNS_CONFIG = "/opt/mesosphere/etc/dcos-dns.json";

function defineTests(this: Mocha.Suite): void {
  this.timeout(TEST_LIMIT_MS);
  let cluster: DcosCluster;
  let first: Host;
  let second: Host;
  let agent: Host;

  const run = (host: Host, script: string) => cluster.machine(host).script(script);
  const output = (host: Host, command: string) => run(host, `dcos-net ${command} 2>&1 || true`);
  const setSecret = (host: Host, secret: string) =>
    run(host, `mkdir -p /etc/dcos-net; umask 077; echo ${secret} >${SECRET_FILE}`);

  async function expectRefusal(host: Host, peer: string): Promise<void> {
    await setSecret(host, OTHER_SECRET);
    expect(await output(host, "migrate apply"))
      .to.include(`${SECRET_FILE} is refused by the agent at ${peer}`)
      .and.include("nothing was changed");
    await setSecret(host, SECRET);
    expect(await run(host, "dcos-net migrate plan")).to.not.include("the secret in");
  }

  before(async () => {
    cluster = await DcosCluster.start();
    [first, second] = cluster.hosts.filter(({ role }) => role === "master") as [Host, Host];
    agent = cluster.hosts.at(-1) as Host;
    await setSecret(first, SECRET);
  });
  after(() => cluster?.stop());

  it("only warns on the first host", async () => {
    expect(await run(first, "dcos-net migrate plan")).to.include("was not compared");
  });

  it("compares the secret with a migrated master", async () => {
    await setSecret(second, SECRET);
    await run(second, "dcos-net migrate apply");
    await expectRefusal(agent, `${second.address}:62502`);
  });

  it("reports a failed refresh on the host and in the cluster, until a refresh succeeds or undo", async () => {
    await run(agent, `dcos-net migrate apply; cp ${DNS_CONFIG} /run/dns.json`);
    const refreshWith = (damage: string) =>
      run(agent, `${damage} >${DNS_CONFIG}; dcos-net migrate refresh || true; cat /run/dns.json >${DNS_CONFIG}`);
    const waitForReports = async (isReported: boolean) => {
      const matches = (text: string) => /`migrate refresh` failed: .*dcos-dns\.json/.test(text) === isReported;
      await eventually(HANG_MS, () => output(agent, "status"), matches);
      await eventually(HANG_MS, () => output(second, "migrate status"), matches);
    };
    await refreshWith("echo {");
    await waitForReports(true);
    await refreshWith("cat /run/dns.json");
    await waitForReports(false);
    await refreshWith("echo {");
    await run(agent, `test -e ${REFRESH_FAILURE_FILE}; dcos-net migrate undo; test ! -e ${REFRESH_FAILURE_FILE}`);
  });

  it("blocks a removed host until its state is deleted, and warns when the last master is rolled back", async () => {
    const waitFor = (host: Host, command: string, expected: string) =>
      eventually(
        HANG_MS,
        () => output(host, command),
        (text) => text.includes(expected),
      );
    await run(agent, "dcos-net migrate apply");
    await waitFor(second, `node remove dcos-${agent.address} --force`, "Removed");
    await waitFor(agent, "status", "this node was removed");
    await waitFor(second, "migrate status", "was removed with `dcos-net node remove`");
    expect(await run(agent, "dcos-net migrate undo")).to.include("identity key is revoked");
    await setSecret(agent, (await run(second, `cat ${SECRET_FILE}`)).trim());
    expect(await output(agent, "migrate apply"))
      .to.include("revoked identity key")
      .and.include("nothing was changed");
    await run(agent, "rm -r /var/lib/dcos-net; dcos-net migrate apply");
    await waitFor(second, "migrate status", "Migrated: 2 of");
    await waitFor(second, "status", "2 alive");
    expect(await run(second, "dcos-net migrate undo")).to.include("no other migrated master responds");
    await waitFor(agent, "status", "`dcos-net migrate apply` on a DC/OS master");
  });
}

atFullLevel(() => describePeer("the checks before and after a DC/OS migration", NEEDS, defineTests));
