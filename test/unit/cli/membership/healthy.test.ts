import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { statusPath } from "../../../../agent/status/status-file.ts";
import { waitUntilSynced } from "../../../../cli/membership/healthy.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the wait for the cluster definition after init and join", () => {
  let runDir: string;
  before(() => {
    runDir = mkdtempSync(join(tmpdir(), "dcos-net-sync-"));
  });
  after(() => rmSync(runDir, { recursive: true }));

  const report = (cluster: object) => writeFileSync(statusPath(runDir), JSON.stringify({ version: 2, cluster }));

  function startWait(cluster: object) {
    const clock = fakeClock();
    const events: string[] = [];
    report(cluster);
    const note = (text: string) => void events.push(text);
    void waitUntilSynced({ files: linuxFiles, runDir, note }, clock).then(() => note("done"));
    return { clock, events };
  }

  it("lasts until the node accepts changes", async () => {
    const { clock, events } = startWait({ isSettled: true, isSynced: false });
    await clock.advance(5000);
    expect(events).to.deep.equal([]);
    report({ isSettled: true, isSynced: true });
    await clock.advance(100);
    expect(events).to.deep.equal(["done"]);
  });

  it("ends with a warning if the definition does not arrive", async () => {
    const { clock, events } = startWait({ isSettled: true, isSynced: false });
    await clock.advance(30_100);
    expect(events.join("\n")).to.match(/^this node cannot change the cluster .*\ndone$/);
  });
});
