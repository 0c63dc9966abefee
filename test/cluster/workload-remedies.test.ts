import { existsSync, mkdirSync, rmdirSync } from "node:fs";
import { expect } from "chai";
import { listCommands, Remedies } from "../support/diagnosis/remedies.ts";
import { bpfSandboxUnavailable, openBpfSandbox } from "../support/kernel/bpf-sandbox.ts";
import { withdrawTask } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { enforcePolicies, waitForRevision } from "../support/policy/lab.ts";
import { startWebTask } from "../support/policy/policy-command-lab.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VIP = "11.9.0.1:80";
const OTHER_VIP = "11.9.0.2:80";
const SHARED = { port: { shared: true } };
const POLICY = { name: "web", tasks: { name: "web" }, ingress: [{ from: [{ labels: { team: "shop" } }] }] };

restAtFullLevel();

// All containers are on host 1. `db` and `cache` are on the isolated overlay.
describeLab("the suggested fix for a finding about workloads", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const remedies = Remedies.inLab(lab, 1);

  async function connects(client: string, endpoint: string): Promise<boolean> {
    const curl = ["curl", "-sf", "--noproxy", "*", "-m", String(REPLY_SECONDS), `http://${endpoint}/`];
    return (await lab.labs.exec({ name: client }, ...curl)).status === 0;
  }
  const awaitConnects = (client: string, endpoint: string, expected = true) =>
    retry(async () => expect(await connects(client, endpoint), `${client} to ${endpoint}`).to.equal(expected));

  /** Registers a container's task until the end of the test. */
  async function declare(name: string, vips: readonly string[], { port = {}, labels = {} } = {}): Promise<void> {
    const ports = [{ container: 80, vips, ...port }];
    lab.setTask(1, name, { addresses: [await lab.addressOf(name)], ports, labels });
    lab.defer(() => lab.setTask(1, name));
  }

  /** Restarts host 1 with additional settings until the end of the test. */
  async function restartWith(settings: Readonly<Record<string, string>>): Promise<void> {
    lab.restoreAfterTest(1, () => awaitDataplane("nftables"));
    await lab.restart(1, settings);
  }

  const awaitDataplane = (kind: string) => retry(() => expect(lab.agentStatus(1).vips?.dataplane?.kind).to.equal(kind));

  before(async () => {
    await lab.up("--nodes", "2", "--overlay", "dcos=9.1.0.0/16", "--overlay", "red=9.2.0.0/16,isolated");
    for (const [name, overlay] of Object.entries({ web: "dcos", client: "dcos", db: "red", cache: "red" })) {
      await startWebTask(lab, 1, name, "--overlay", overlay);
      withdrawTask(lab, { name, node: 1 });
    }
    await lab.agree();
  });

  describe("isolation", () => {
    async function declareMixedVip(): Promise<void> {
      for (const name of ["web", "db"]) await declare(name, [VIP]);
    }

    it("shares all backends of a mixed virtual IP", async () => {
      await declareMixedVip();
      await remedies.follow("isolation-mixed-vip", /^give all of its tasks .*"shared": true on the port/, async () => {
        for (const name of ["web", "db"]) await declare(name, [VIP], SHARED);
      });
      await awaitConnects("client", VIP);
    });

    it("splits a mixed virtual IP", async () => {
      await declareMixedVip();
      await remedies.follow("isolation-mixed-vip", /use a separate virtual IP for each network/, () =>
        declare("db", [OTHER_VIP]),
      );
      await awaitConnects("client", VIP);
      await awaitConnects("cache", OTHER_VIP);
    });
  });

  describe("virtual IPs", () => {
    it("moves or removes a label that has a node's address", async () => {
      const taken = `${(await lab.node(2)).address}:80`;
      await declare("web", [taken]);
      await remedies.follow("vip-refused", /^move the virtual IP .* to an unused address/, () => declare("web", [VIP]));
      await awaitConnects("client", VIP);
      await declare("web", [taken]);
      await remedies.follow("vip-refused", /remove the label$/, () => declare("web", []));
    });

    it("replaces a data plane that the kernel lacks", async function () {
      await declare("web", [VIP]);
      await restartWith({ l4lb: "ipvs" });
      // The attempt loads the module if there is one.
      await retry(() => expect(lab.log(1)).to.match(/netlink family IPVS|"dataplane":"ipvs"/));
      if (existsSync("/proc/net/ip_vs")) skipBecause(this, "the kernel has IPVS");
      await remedies.follow("vips-failing", /choose another data plane/, async () => {
        const output = await remedies.run("vips-failing", "dcos-net preflight");
        expect(output.replace(/\s+/g, " ")).to.include("kernel module ip_vs, or set l4lb to nftables");
        await remedies.run("vips-failing", "dcos-net config set", { DATAPLANE: "nftables" });
        await awaitDataplane("nftables");
      });
      await awaitConnects("client", VIP);
    });

    describe("with the socket data plane", () => {
      let settings: Readonly<Record<string, string>>;

      before(function () {
        const reason = bpfSandboxUnavailable();
        if (reason !== undefined) skipBecause(this, reason);
        const sandbox = openBpfSandbox();
        lab.onClose(() => sandbox.close());
        settings = { l4lb: "socket", l4lb_cgroup: sandbox.cgroup, l4lb_bpf_dir: sandbox.pins };
      });

      it("creates the missing cgroup, without a restart", async () => {
        const cgroup = `${settings["l4lb_cgroup"]}/missing`;
        await restartWith({ ...settings, l4lb_cgroup: cgroup });
        await remedies.follow("vips-failing", /^fix the reported problem/, async ({ cause }) => {
          expect(cause).to.include(`${cgroup}: the directory does not exist`);
          mkdirSync(cgroup);
          lab.onClose(() => rmdirSync(cgroup));
          await awaitDataplane("socket");
        });
      });

      it("replaces a data plane that cannot serve a closed network", async () => {
        await retry(() => lab.run(1, "network create blue"));
        await retry(() => startWebTask(lab, 1, "closed", "--overlay", "blue"));
        await declare("web", [VIP]);
        await restartWith(settings);
        await remedies.apply("vip-closed", "dcos-net config set");
        await awaitDataplane("nftables");
        await awaitConnects("closed", VIP);
      });
    });
  });

  describe("network policy", () => {
    it("shortens the labels of a task", async () => {
      lab.defer(() => enforcePolicies(lab, []));
      await enforcePolicies(lab, [POLICY]);
      const web = await lab.addressOf("web");
      // Each label has 128 characters. Shorter names are kept first, so `team` is omitted.
      const fill = (count: number) =>
        Object.fromEntries(Array.from({ length: count }, (_, index) => [`k${10 + index}`, "x".repeat(125)]));
      await declare("web", []);
      await declare("client", [], { labels: { ...fill(16), team: "shop" } });
      await remedies.follow("policy-labels", /^use at most 64 labels with 2,048 characters in total/, async () => {
        await awaitConnects("client", web, false);
        // The total is exactly the limit.
        await declare("client", [], { labels: { ...fill(15), k99: "x".repeat(117), team: "shop" } });
      });
      await awaitConnects("client", web);
    });

    it("leads to the firewall rule that keeps the policies from a node", async () => {
      const chain = "chain input { type filter hook input priority 0; tcp dport 62501 drop; tcp sport 62501 drop; }";
      await lab.onHost(2, "nft", `table inet block { ${chain}; }`);
      lab.defer(() => lab.onHost(2, "nft", "delete table inet block"));
      await lab.api(1, "/v1/policies", { apply: [POLICY] });
      lab.defer(() => enforcePolicies(lab, []));
      await remedies.follow("policy-behind", /^run `dcos-net status` on the node/, async ({ object }) => {
        expect(object).to.equal("network policy on node n2");
        const command = await retry(async () => {
          const commands = (await Remedies.inLab(lab, 2).findings()).flatMap(({ remedy }) => listCommands(remedy));
          return commands.find((each) => each.startsWith("nft insert")) ?? expect.fail(commands.join());
        });
        await lab.shell(2, command);
        await waitForRevision(lab);
      });
    });
  });
});
