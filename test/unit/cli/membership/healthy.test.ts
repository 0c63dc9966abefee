import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { statusPath } from "../../../../agent/status/status-file.ts";
import { waitUntilJoinable, waitUntilSynced } from "../../../../cli/membership/healthy.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { messageOf } from "../../../../lib/error.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the waits at the end of init and join", () => {
  let runDir: string;
  before(() => {
    runDir = mkdtempSync(join(tmpdir(), "dcos-net-sync-"));
  });
  after(() => rmSync(runDir, { recursive: true }));

  const report = (cluster: object, more = {}) =>
    writeFileSync(statusPath(runDir), JSON.stringify({ version: 2, cluster, ...more }));

  function startWait(cluster: object) {
    const clock = fakeClock();
    const events: string[] = [];
    report(cluster);
    const note = (text: string) => void events.push(text);
    void waitUntilSynced({ files: linuxFiles, runDir, note }, clock).then(() => note("done"));
    return { clock, events };
  }

  it("last until the node accepts changes", async () => {
    const { clock, events } = startWait({ isSettled: true, isSynced: false });
    await clock.advance(5000);
    expect(events).to.deep.equal([]);
    report({ isSettled: true, isSynced: true });
    await clock.advance(100);
    expect(events).to.deep.equal(["done"]);
  });

  it("end with a warning if the definition does not arrive", async () => {
    const { clock, events } = startWait({ isSettled: true, isSynced: false });
    await clock.advance(30_100);
    expect(events.join("\n")).to.match(/^this node cannot change the cluster .*\ndone$/);
  });

  const LEADER = { alive: 1, epoch: 1, leader: { leads: true } };
  for (const [obstacle, cluster, more] of [
    ["no overlay assignment", { ...LEADER, epoch: undefined }, {}],
    ["the store is locked", { ...LEADER, leader: { leads: false, problem: "the store is locked" } }, {}],
    ["firewall is not open", LEADER, { isFirewallPending: true }],
  ] as const) {
    it(`last until a host can join, or fail with "${obstacle}"`, async () => {
      const clock = fakeClock();
      const wait = () =>
        waitUntilJoinable({ files: linuxFiles, runDir, remedy: "retry" }, clock).then(() => "done", messageOf);
      report(cluster, more);
      const first = wait();
      await clock.advance(60_000);
      const second = wait();
      await clock.advance(60_100);
      report(LEADER);
      await clock.advance(100);
      expect(await first).to.include(obstacle);
      expect(await second).to.equal("done");
    });
  }
});
