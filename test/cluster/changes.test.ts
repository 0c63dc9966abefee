import { writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const PARTITION = "table inet cut { chain in { type filter hook input priority -500; iifname eth0 drop; }; }";

describeLab("operators' changes in a partition", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  const attempt = (node: number, command: string) => lab.tryCommand(node, ...command.split(" "));

  /** Returns the command that admits only this client. */
  function allow(client: string): string {
    const path = lab.path(1, `${client}.json`);
    writeFileSync(path, JSON.stringify({ name: "db", tasks: { name: "db" }, ingress: [{ from: [{ name: client }] }] }));
    return `policy apply ${path} --wait 0`;
  }

  async function isolateThirdNode(): Promise<void> {
    await lab.onHost(3, "nft", PARTITION);
    for (const node of [1, 3])
      await until(async () => (await lab.node(node)).cluster?.unreachable === (node === 1 ? 1 : 2), "the partition");
  }

  before(() => lab.upAndAgree(3));

  it("say how many nodes have stored them", async () => {
    const commands = ["binding add shop.example.com old", "config set log_level info", "network create blue"];
    for (const command of [...commands, allow("web"), "encryption set off"])
      await retry(async () =>
        expect((await attempt(3, command)).stderr, command).to.match(/^stored on 3 of 3 nodes$/m),
      );
  });

  it("are refused on an isolated node unless they are forced", async () => {
    await isolateThirdNode();
    const forgetting = async () => (await attempt(3, "node forget n1")).stderr;
    await retry(async () => expect(await forgetting()).to.include("reaches only 1 of 3 nodes"));
    expect((await attempt(3, "pool delete web")).stderr).to.include("reaches only 1 of 3 nodes");
    expect((await attempt(3, "encryption set preferred")).stderr).to.include("reaches only 1 of 3 nodes");
    for (const command of [allow("guest"), "config set log_level debug"])
      expect((await attempt(3, `${command} --dry-run`)).stderr, command).to.include("reaches only 1 of 3 nodes");
    for (const command of [allow("guest"), "binding add shop.example.com guest", "config set log_level debug"]) {
      const refused = await attempt(3, command);
      expect(refused.stderr, command).to.include("reaches only 1 of 3 nodes");
      expect(refused.status).to.equal(1);
      const forced = await attempt(3, `${command} --force`);
      expect(forced.stderr, command).to.include("warning: stored on 1 of 3 nodes");
      expect(forced.status).to.equal(0);
    }
  });

  it("lose to the later ones, even to one that changes nothing, and are reported with both values", async () => {
    for (const command of [allow("web"), "binding rm shop.example.com", "config set log_level warn"])
      expect((await attempt(1, command)).stderr, command).to.match(/^stored on 2 of 3 nodes$/m);
    await lab.onHost(3, "nft", "delete table inet cut");
    for (const node of lab.hosts) {
      await retry(async () => expect(JSON.parse(await lab.run(node, "conflict ls --json"))).to.have.length(3));
      expect(await lab.run(node, "policy show db"))
        .to.include("web")
        .and.not.include("guest");
      expect(await lab.run(node, "binding ls")).to.include("no bindings");
      expect(await lab.run(node, "conflict ls")).to.match(/in effect: "warn"\n +discarded, from n3 at \S+: "debug"/);
    }
  });

  it("stay reported until an operator decides", async () => {
    const remedies = Remedies.inLab(lab, 2);
    await remedies.follow("change-discarded", /repeat the discarded change or run/, async () => {
      const conflicts = await remedies.run("change-discarded", "dcos-net conflict ls");
      expect(conflicts).to.match(/shop\.example\.com.*\n.*\n +discarded, from n3 .*guest/);
      await remedies.run("change-discarded", "dcos-net conflict accept policy db");
      await remedies.run("change-discarded", "dcos-net conflict accept setting log_level");
      await lab.run(2, "binding add shop.example.com guest");
    });
    expect((await attempt(2, "conflict accept policy db")).stderr).to.include("it has no conflict");
    for (const node of lab.hosts) expect(await lab.run(node, "conflict ls")).to.include("no conflicts");
    expect(await lab.run(3, "policy show db")).to.not.include("guest");
  });

  restAtFullLevel();

  it("have the same outcome on a node with the previous release, which can change them again", async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    await lab.signal(2, "SIGTERM");
    await lab.start(2, `PATH=${dirname(await releasedExecutable(PREVIOUS_RELEASE))}`);
    await lab.agree();
    await isolateThirdNode();
    for (const level of ["debug", "error", "debug"]) await lab.run(3, `config set log_level ${level} --force`);
    await lab.run(3, `${allow("guest")} --force`);
    await lab.run(1, "config set log_level info");
    await lab.run(1, allow("api"));
    await lab.onHost(3, "nft", "delete table inet cut");
    const expectEverywhere = async (level: string, client: string): Promise<void> => {
      for (const node of lab.hosts)
        await retry(async () => {
          expect((await lab.run(node, "config get log_level")).trim()).to.equal(level);
          expect(await lab.run(node, "policy show db")).to.include(client);
        });
    };
    await retry(async () => expect(JSON.parse(await lab.run(1, "conflict ls --json"))).to.have.length(2));
    await expectEverywhere("info", "api");
    await lab.run(2, "config set log_level warn");
    await lab.run(2, allow("report"));
    await expectEverywhere("warn", "report");
    await lab.restart(2);
    await expectEverywhere("warn", "report");
    expect(await lab.run(2, "binding ls")).to.include("guest");
    expect(await lab.run(2, "conflict ls")).to.include("no conflicts");
  });
});
