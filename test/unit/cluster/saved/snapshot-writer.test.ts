import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { loadPreviousState, SnapshotWriter } from "../../../../cluster/saved/snapshot-writer.ts";
import { encodeSnapshot } from "../../../../gossip/snapshot.ts";
import type { SavedLog } from "../../../../gossip/state.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { Retries } from "../../../../lib/scheduling/retries.ts";
import { logOf } from "../../../support/cluster/saved-log.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";

/** Minimum interval between saves. */
const MIN_GAP_MS = 250;

describe("the snapshot writer", () => {
  let directory: string;
  let clock: FakeClock;
  let reconciler: SnapshotWriter;
  let retries: Retries;
  let problems: string[];
  let saves: number;
  let logs: readonly SavedLog[];
  let saveMs: number;
  const load = { isActive: false };
  const path = () => join(directory, "state", "facts.snapshot");
  const log = {
    debug: () => {},
    info: () => {},
    warn: (event: string) => void problems.push(event),
    error: (event: string) => void problems.push(event),
  };

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-snapshot-"));
    [clock, problems, saves, saveMs] = [fakeClock(), [], 0, 0];
    linuxFiles.makeDirectory(join(directory, "state"));
    logs = [];
    load.isActive = false;
    const state = () => {
      clock.spend(saveMs);
      return { savedAt: ++saves, generation: 1, members: [], logs };
    };
    // A real flush takes wall-clock time, which the fake clock cannot advance.
    const files = { ...linuxFiles, flush: async () => {} };
    retries = new Retries(clock, log);
    reconciler = new SnapshotWriter({ path: path(), state, load, files, clock, random: () => 0.5, log, retries });
    await clock.advance(0);
  });
  afterEach(async () => {
    await reconciler.stop();
    rmSync(directory, { recursive: true });
  });

  const saved = () => loadPreviousState(linuxFiles, path(), log)?.savedAt;

  it("postpones a save until a large load has ended, but for at most 15 s", async () => {
    const before = saves;
    load.isActive = true;
    reconciler.scheduleSave();
    await clock.advance(14_000);
    expect(saves).to.equal(before);
    await clock.advance(2000);
    expect(saves).to.equal(before + 1);
    reconciler.scheduleSave();
    await clock.advance(2000);
    load.isActive = false;
    await clock.advance(500);
    expect(saves).to.equal(before + 2);
  });

  it("saves shortly after a change and coalesces changes", async () => {
    const before = saves;
    for (let change = 0; change < 100; change++) reconciler.scheduleSave();
    await clock.advance(1000);
    expect(saves).to.equal(before + 1);
    expect(saved()).to.equal(saves);
  });

  /** Once the next save starts, calls `action` on each event loop turn until it returns false. */
  function inEachTurn(action: () => boolean): void {
    const turn = (): void => void (action() && clock.schedule(0, turn));
    clock.schedule(MIN_GAP_MS, turn);
  }

  it("yields to the event loop during a large save", async () => {
    logs = [logOf("a", 10), logOf("b", 5000)];
    const before = saves;
    reconciler.scheduleSave();
    let turns = 0;
    inEachTurn(() => ++turns < 1000 && saved() !== before + 1);
    await clock.advance(MIN_GAP_MS);
    expect(turns).to.be.within(15, 100);
    expect(loadPreviousState(linuxFiles, path(), log)?.logs).to.deep.equal(logs);
  });

  it("aborts a running save on stop and writes a final snapshot instead", async () => {
    logs = [logOf("a", 5000)];
    reconciler.scheduleSave();
    let turns = 0;
    let stopped: Promise<void> | undefined;
    inEachTurn(() => {
      if (++turns === 13) stopped = reconciler.stop();
      return stopped === undefined;
    });
    await clock.advance(MIN_GAP_MS);
    expect(turns).to.equal(13);
    await stopped;
    expect(saved()).to.equal(saves);
    expect(readdirSync(join(directory, "state"))).to.deep.equal(["facts.snapshot"]);
  });

  it("saves within seconds of a change even if the previous save took a second", async () => {
    saveMs = 1000;
    reconciler.scheduleSave();
    await clock.advance(2000);
    const before = saves;
    reconciler.scheduleSave();
    await clock.advance(8000);
    expect(saves).to.equal(before + 1);
    expect(saved()).to.equal(saves);
  });

  it("waits 0.2 ms per fact between the saves of a large cluster", async () => {
    const { entries, ...rest } = logOf("a", 100);
    const small = entries.map((entry) => ({ ...entry, value: Uint8Array.of(1) }));
    logs = Array.from({ length: 1000 }, (_, index) => ({ ...rest, owner: `n${index}`, entries: small }));
    saveMs = 1000;
    reconciler.scheduleSave();
    await clock.advance(2000);
    const before = saves;
    reconciler.scheduleSave();
    await clock.advance(19_000);
    expect(saves).to.equal(before);
    await clock.advance(3000);
    expect(saves).to.equal(before + 1);
  });

  it("waits longer in a large cluster, unless the tail lacks one of the node's own writes", async () => {
    await reconciler.stop();
    logs = [logOf("a", 5000)];
    let isCovered = true;
    const tail = { extend: () => isCovered, restart: () => {} };
    const state = () => ({ savedAt: ++saves, generation: 1, members: [], logs });
    const files = { ...linuxFiles, flush: async () => {} };
    reconciler = new SnapshotWriter({ path: path(), state, tail, files, clock, random: () => 0.5, log, retries });
    await clock.advance(1000);
    const before = saves;
    reconciler.scheduleSave();
    await clock.advance(19_000);
    expect(saves).to.equal(before);
    await clock.advance(2000);
    expect(saves).to.equal(before + 1);
    reconciler.scheduleSave();
    isCovered = false;
    reconciler.scheduleSave();
    await clock.advance(1000);
    expect(saves).to.equal(before + 2);
  });

  it("writes a final snapshot on stop", async () => {
    const before = saves;
    await reconciler.stop();
    expect(saved()).to.equal(before + 1);
  });

  it("reports and retries a failed save", async () => {
    rmSync(join(directory, "state"), { recursive: true });
    reconciler.scheduleSave();
    await clock.advance(1000);
    expect(retries.list().map(({ what }) => what)).to.deep.equal(["save the cluster snapshot"]);
    linuxFiles.makeDirectory(join(directory, "state"));
    await clock.advance(10_000);
    expect([saved(), retries.list()]).to.deep.equal([saves, []]);
  });

  it("ignores a corrupt snapshot but refuses to overwrite a newer format", () => {
    const bytes = encodeSnapshot({ savedAt: 1, generation: 1, members: [], logs: [] });
    writeFileSync(path(), bytes.subarray(0, bytes.length - 1));
    expect(saved()).to.equal(undefined);
    expect(problems).to.deep.equal(["last view of the cluster not used"]);
    bytes["dcos-net facts ".length] = 99;
    writeFileSync(path(), bytes);
    expect(saved).to.throw("the file has format 99");
  });
});
