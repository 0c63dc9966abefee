import { dirname } from "node:path";
import { expect } from "chai";
import type { EngineName } from "../../cluster/allocation/open-store.ts";
import { ENGINES, type Ensemble, engineProblem } from "../support/cluster/ensemble.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { ChangeHistory, findViolations } from "../support/lab/change-history.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { findLeader, MASTERS, moveToEngine } from "../support/lab/engine.ts";
import { dropOnUnderlay } from "../support/lab/failover.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { pick, seededRandom } from "../support/random.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { SEED } from "../support/seed.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const HOSTS = [1, 2, 3, 4, 5];
const ROUNDS = Number(process.env["ENGINE_ROUNDS"] ?? 1);
const CHANGES_PER_STEP = 12;

restAtFullLevel();

for (const engine of ENGINES) describeLab(`changes that ${engine} orders`, declareTests(engine));

function declareTests(engine: EngineName) {
  return function (this: Mocha.Suite): void {
    this.timeout(ROUNDS * TEST_LIMIT_MS);
    this.bail(true);
    const lab = useClusterLab();
    const random = seededRandom(SEED);
    let ensemble: Ensemble;
    const allBut = (...hosts: number[]) => HOSTS.filter((host) => !hosts.includes(host));
    const listTargets = async (host: number) =>
      (await lab.api<{ target: string }[]>(host, "/v1/bindings")).map(({ target }) => target);

    /** Separates these hosts from the others, and returns the others. */
    async function separate(...side: number[]): Promise<number[]> {
      const [one, other] = [side, allBut(...side)].map((hosts) => `{ ${hosts.map((host) => `n${host}`)} }`);
      await dropOnUnderlay(lab, `iifname ${one} oifname ${other}`, `iifname ${other} oifname ${one}`);
      return allBut(...side);
    }

    before(async function () {
      const problem = engineProblem(engine);
      if (problem !== undefined) skipBecause(this, problem);
      await lab.upAndAgree(HOSTS.length);
      ensemble = await moveToEngine(lab, engine);
    });
    afterEach(() => dropOnUnderlay(lab));

    it("say that the engine has stored them", async () => {
      const first = await lab.tryRun(5, "binding add first.example.com shop");
      expect(first.stderr).to.include(`stored in ${engine} and on 5 of 5 nodes`);
      const commands = [
        "config set log_level debug",
        "config unset log_level",
        "network create blue",
        "network rm blue",
      ];
      commands.push("drain node n4", "drain node n4 --off", "encryption set off", "binding rm first.example.com");
      for (const command of commands) {
        const { stderr, status } = await lab.tryRun(4, command);
        expect(stderr, command).to.include(`stored in ${engine} and on 5 of 5 nodes`);
        expect(status, stderr).to.equal(0);
      }
    });

    it("survive if they have reached only the engine and a leader that fails", async () => {
      const leader = await findLeader(lab);
      const gossip = ["th sport 62501", "th dport 62501"];
      await dropOnUnderlay(
        lab,
        ...["iifname", "oifname"].flatMap((way) => gossip.map((port) => `${way} n${leader} ${port}`)),
      );
      const { stderr } = await lab.tryRun(leader, "binding add lonely.example.com shop");
      expect(stderr).to.include(`stored in ${engine} and on 1 of 5 nodes`).and.not.include("warning");
      expect(await listTargets(5)).to.not.include("lonely.example.com");
      await lab.signal(leader, "SIGKILL");
      for (const host of allBut(leader))
        await until(async () => (await listTargets(host)).includes("lonely.example.com"), `the binding on n${host}`);
      await dropOnUnderlay(lab);
      await lab.start(leader);
      await lab.agree();
    });

    it("are neither lost nor reordered by partitions and the failures of leaders", async () => {
      /** Each fault returns the hosts that must still be able to make changes. */
      const faults: Record<string, (leader: number) => Promise<number[]>> = {
        async "the leader is killed"(leader) {
          await lab.signal(leader, "SIGKILL");
          lab.defer(() => lab.start(leader));
          return allBut(leader);
        },
        async "the leader is suspended"(leader) {
          await lab.signal(leader, "SIGSTOP");
          lab.defer(() => lab.signal(leader, "SIGCONT"));
          return allBut(leader);
        },
        async "the engine's leader is killed"() {
          await ensemble.kill(await ensemble.findLeader());
          return HOSTS;
        },
        async "both leaders are killed"(leader) {
          await Promise.all([ensemble.kill(await ensemble.findLeader()), lab.signal(leader, "SIGKILL")]);
          lab.defer(() => lab.start(leader));
          return allBut(leader);
        },
        "the leader's host is cut off": (leader) => separate(leader),
        "the host of the engine's leader is cut off": async () => separate(1 + (await ensemble.findLeader())),
        "the leader keeps most nodes, but loses the engine's quorum": (leader) => separate(leader, 4, 5),
        "an ordinary node is cut off": () => separate(pick(random, [4, 5])),
      };
      const steps = Array.from({ length: ROUNDS }, () => Object.entries(faults)).flat();
      const history = new ChangeHistory(lab);
      const awaitChanges = (hosts: readonly number[], what: string): Promise<void> => {
        const since = performance.now();
        return until(() => history.countConfirmed(since, hosts) >= CHANGES_PER_STEP, `changes ${what}`);
      };
      try {
        while (steps.length > 0) {
          const [[name, inject] = []] = steps.splice(Math.floor(random() * steps.length), 1);
          await awaitChanges((await inject?.(await findLeader(lab))) ?? [], `after ${name}`);
          await dropOnUnderlay(lab);
          await lab.undo();
          await ensemble.recover();
          await awaitChanges(HOSTS, `after the repair, since ${name}`);
        }
      } finally {
        await history.stop();
      }
      // This change makes the leader confirm its term, after which no earlier change can still arrive.
      await retry(() => lab.run(5, "binding add last.example.com shop"));
      await lab.agree();
      for (const host of HOSTS) {
        await retry(async () => {
          const bindings = await lab.api<{ frameworks: string[] }[]>(host, "/v1/bindings");
          const { policies } = await lab.api<{ policies: { document: { name: string } }[] }>(host, "/v1/policies");
          const words = [
            ...bindings.flatMap(({ frameworks }) => frameworks),
            ...policies.map(({ document }) => document.name),
          ];
          expect(findViolations(history.operations, new Set(words))).to.deep.equal([]);
          expect(await lab.api(host, "/v1/conflicts")).to.deep.equal([]);
        });
      }
      const outcomes = Map.groupBy(history.operations, ({ outcome }) => outcome);
      console.log(`      ${[...outcomes].map(([outcome, { length }]) => `${length} ${outcome}`).join(", ")}`);
    });

    it("are refused without the engine unless they are forced, and nodes restart without it", async () => {
      await ensemble.kill(...ensemble.numbers);
      expect(await lab.refused(4, "binding add refused.example.com shop")).to.include("nothing was changed");
      const remedies = Remedies.inLab(lab, 4);
      expect(await remedies.run("no-master", "dcos-net store show")).to.match(
        new RegExp(`problem +cannot .*${engine}`),
      );
      expect(await lab.run(4, "node ls")).to.not.include("leader");
      expect(await lab.refused(4, "network create green --force")).to.not.include("--force");
      const forced = await lab.tryRun(4, "binding add forced.example.com shop --force");
      expect(forced.stderr).to.include("stored on 5 of 5 nodes");
      const targets = await listTargets(4);
      expect(targets).to.include("forced.example.com").and.not.include("refused.example.com");
      await lab.restart(5);
      expect(await retry(() => listTargets(5))).to.deep.equal(targets);
      await ensemble.recover();
      await retry(() => lab.run(5, "binding rm forced.example.com"));
      expect(await lab.api(4, "/v1/conflicts")).to.deep.equal([]);
    });

    it("continue after the loss of all masters", async () => {
      for (const host of MASTERS) await lab.signal(host, "SIGKILL");
      await Remedies.inLab(lab, 4).apply("no-master", "dcos-net store move", { URL: ensemble.url("/dcos-net") });
      expect((await lab.tryRun(5, "binding rm last.example.com")).stderr).to.include(
        `in ${engine} and on 2 of 5 nodes`,
      );
      for (const host of MASTERS) await lab.start(host);
      await lab.agree();
    });

    it("reach a node with the previous release, and outlast the return to a file", async function () {
      requireRelease(this, PREVIOUS_RELEASE);
      await lab.signal(5, "SIGTERM");
      await lab.start(5, `PATH=${dirname(await releasedExecutable(PREVIOUS_RELEASE))}`);
      await lab.agree();
      await lab.run(4, "binding add mixed.example.com shop");
      await lab.run(4, "drain node n3");
      await retry(async () => expect(await lab.api<unknown[]>(5, "/v1/drains")).to.have.length(1));
      const targets = await listTargets(4);
      expect(await listTargets(5)).to.deep.equal(targets);
      await lab.run(4, "store move file");
      await ensemble.kill(...ensemble.numbers);
      expect((await lab.tryRun(4, "drain node n3 --off")).stderr).to.include("stored on 5 of 5 nodes");
      for (const host of MASTERS) expect(await listTargets(host)).to.deep.equal(targets);
    });
  };
}
