import { dirname } from "node:path";
import { expect } from "chai";
import type { PolicyListBody } from "../../policy/api/policies.ts";
import { getNomadClient, startAllocation } from "../support/connectivity/nomad.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { attachContainer, enforcePolicies } from "../support/policy/lab.ts";
import {
  applyPolicyFile,
  expectConnection,
  startWebTask,
  waitForOutput,
} from "../support/policy/policy-command-lab.ts";
import { getTraffic } from "../support/policy/traffic.ts";
import { RELEASES, RELEASES_BEFORE_0_3, releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const POLICY = `name: servers
tasks: { name: [db, old] }
ingress:
  - from: [{ framework: lab, name: web }]
`;

restAtFullLevel();

for (const release of RELEASES_BEFORE_0_3) {
  describeLab(`network policy during an upgrade from ${release}`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();
    const states = async (): Promise<string[]> =>
      (JSON.parse((await lab.tryRun(1, "policy ls --json")).stdout) as PolicyListBody).nodes.map(({ state }) => state);

    before(async function () {
      requireRelease(this, release);
      const released = dirname(await releasedExecutable(release));
      await lab.up("--nodes", "2");
      await Promise.all([
        startWebTask(lab, 1, "db"),
        startWebTask(lab, 1, "blog"),
        startWebTask(lab, 2, "web"),
        startWebTask(lab, 2, "old"),
      ]);
      await lab.signal(2, "SIGTERM");
      await lab.start(2, `PATH=${released}`);
      await waitForOutput(lab, 1, "policy ls --json", /older-release/);
      await waitForOutput(lab, 1, "task ls", /^(?=.*\bold\b)(?=.*\bweb\b)/s);
    });

    it("does not report the older node while there are no policies", async () => {
      expect((await lab.tryRun(1, "status --verbose")).stdout).not.to.include("network policy");
    });

    it("reports the older node as not enforcing in apply, ls, check and status", async () => {
      const preview = await applyPolicyFile(lab, 1, POLICY, "--dry-run");
      expect(preview.stdout).to.include("not enforced on n2");
      const { status, stdout } = await applyPolicyFile(lab, 1, POLICY);
      expect([preview.status, status]).to.deep.equal([1, 1]);
      expect(stdout).to.include(
        "on 1 of 2 nodes\n  not enforced on n2: the node runs a release without network policies",
      );
      expect(await states()).to.deep.equal(["enforcing", "older-release"]);
      expect((await lab.tryRun(1, "policy check blog old 80")).stdout).to.include("not enforced on node n2");
      await waitForOutput(lab, 1, "status", /network policy on node n2: not enforced/);
    });

    it("enforces on the upgraded node, and recognizes the older node's tasks", async () => {
      await expectConnection(lab, "old", "db", "refused");
      await expectConnection(lab, "web", "db", "allowed");
      await expectConnection(lab, "blog", "old", "allowed");
      expect(lab.log(2)).not.to.match(/"level":"error"|fact refused/);
    });

    it("enforces on the older node once it is upgraded", async () => {
      await Remedies.inLab(lab, 1).follow("policy-unsupported", /^upgrade the node; until then/, async () => {
        await lab.restart(2);
        await waitForOutput(lab, 1, "policy ls", /enforced on 2 of 2 nodes/);
      });
      await expectConnection(lab, "blog", "old", "refused");
      await waitForOutput(lab, 1, "status --verbose", /^healthy\nnode /);
    });
  });
}

for (const release of RELEASES.filter((each) => !RELEASES_BEFORE_0_3.includes(each))) {
  describeLab(`the policies of a node with ${release}, for a Nomad allocation on an upgraded node`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();
    let address: string;

    async function expectAdmitted(selector: string, isAdmitted: boolean): Promise<void> {
      const policy = `name: old\ntasks: { name: old }\ningress:\n  - from: [${selector}]\n`;
      expect((await applyPolicyFile(lab, 1, policy)).status).to.equal(0);
      await waitForOutput(lab, 2, `policy check ${address} old 80`, isAdmitted ? /^allowed/ : /^REFUSED/);
    }

    before(async function () {
      requireRelease(this, release);
      const released = dirname(await releasedExecutable(release));
      await lab.up("--nodes", "2");
      await startWebTask(lab, 2, "old");
      await lab.signal(2, "SIGTERM");
      await lab.start(2, `PATH=${released}`);
      await lab.restart(1, { nomad_address: getNomadClient(lab, 1).server.url.origin });
      const service = { name: "api", port: 80, hostPort: undefined, vips: ["/api:80"] };
      ({ address } = await startAllocation(lab, { runtime: "nomad", network: "overlay", node: 1 }, service));
      await waitForOutput(lab, 2, "vip ls", /api\.matrix/);
    });

    it("select it with the framework cni", async () => {
      await expectAdmitted("{ framework: cni }", true);
      await expectAdmitted("{ framework: { not: cni } }", false);
    });

    it("select it through a task file that describes its address", async () => {
      lab.setTasks(1, "billing", [{ name: "described", addresses: [address] }]);
      await expectAdmitted("{ framework: billing }", true);
    });
  });
}

describeLab("a conntrack flush on a node with a8c58f30, whose UDP clients are on an upgraded node", function () {
  this.timeout(TEST_LIMIT_MS);
  /** Exceeds the two deletions with which that release reacts to a flush. */
  const repairMs = 8000;
  const lab = useClusterLab();

  before(async function () {
    requireRelease(this, "a8c58f30");
    const released = dirname(await releasedExecutable("a8c58f30"));
    await lab.up("--nodes", "2");
    await lab.signal(2, "SIGTERM");
    await lab.start(2, `PATH=${released}`);
    await lab.agree();
  });

  it("leaves the older node healthy, and able to revoke the flows", async () => {
    const [client, server] = [await attachContainer(lab, 1), await attachContainer(lab, 2)];
    lab.setTask(1, "client", { addresses: client.addresses });
    lab.setTask(2, "server", { addresses: server.addresses });
    const policy = { name: "server", tasks: { name: "server" }, ingress: [{ from: [{ name: "client" }] }] };
    await enforcePolicies(lab, [policy]);
    for (const node of [1, 2]) await waitForOutput(lab, node, "policy check client server 80", /^allowed/);
    const converse = (port: number, clientPort: number) => {
      const to = { kernel: server.kernel, address: server.addresses[0] ?? "", port };
      return getTraffic(lab).converse("udp", client, to, to, clientPort);
    };
    const open = [await converse(5000, 40_000), await converse(51_820, 5060)];
    const send = (isExpected: boolean) => Promise.all(open.map((each) => each.carries("server", isExpected)));
    const stream = setInterval(() => void send(false), 20);
    try {
      await lab.onHost(2, "conntrack", "-F");
      await until(() => lab.log(2).includes("conntrack flush detected"), "the agent to notice the flush");
      await Bun.sleep(repairMs);
      await retry(() => expect(lab.findings(2)).to.deep.equal([]));
      expect(await send(true)).to.deep.equal([true, true]);
      await enforcePolicies(lab, [{ ...policy, ingress: [] }]);
      await retry(async () => expect(await send(false)).to.deep.equal([false, false]));
    } finally {
      clearInterval(stream);
    }
  });
});
