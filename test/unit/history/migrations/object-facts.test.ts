import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { ClusterDefinition } from "../../../../cluster/definition/definition.ts";
import { readDefinition } from "../../../../cluster/definition/file.ts";
import { drainKind } from "../../../../cluster/definition/kinds/drain.ts";
import { poolKind } from "../../../../cluster/definition/kinds/pool.ts";
import { nodeIdPath, snapshotPath } from "../../../../cluster/state-paths.ts";
import { saveSnapshot } from "../../../../gossip/snapshot.ts";
import { linuxFiles as files } from "../../../../kernel/system/file.ts";
import { replaceDurably } from "../../../../lib/storage/durable.ts";
import { StoredHost } from "../../../support/agent/stored-host.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

type Facts = Readonly<Record<string, object>>;

const drain = (id: string) => ({ target: "node" as const, id, since: 1 });
const pool = (at: number, document?: string): Facts => ({ "pool/web": { name: "web", at, document } });

describe("the migration of pools and drains that are facts", () => {
  let root: string;
  let stateDir: string;
  let host: StoredHost;

  beforeEach(async () => {
    root = mkdtempSync(join(tmpdir(), "object-facts-"));
    await replaceDurably(files, join(root, "config.json"), "{}");
    host = new StoredHost(root);
    stateDir = host.load().config.state_dir;
    files.makeDirectory(stateDir, 0o700);
    await replaceDurably(files, nodeIdPath(stateDir), "n1\n");
  });
  afterEach(() => rmSync(root, { recursive: true }));

  async function edit(write: (definition: ClusterDefinition) => void): Promise<void> {
    const definition = new ClusterDefinition({ self: "n1", stateDir, files, clock: fakeClock(), log: SILENT_LOG });
    write(definition);
    await definition.stop();
  }

  async function migrate(factsByOwner: Readonly<Record<string, Facts>>) {
    const logs = Object.entries(factsByOwner).map(([owner, facts]) => {
      const entries = Object.entries(facts).map(([key, body], index) => ({
        key,
        version: index + 1,
        value: Buffer.from(JSON.stringify({ body })),
      }));
      return { owner, generation: 1, version: entries.length, entries };
    });
    await saveSnapshot(files, snapshotPath(stateDir), { savedAt: 1, generation: 1, members: [], logs });
    await host.migrate();
    return readDefinition(files, stateDir);
  }

  for (const [rule, facts, document] of [
    ["the newer pool", { b: pool(20, "new"), a: pool(10, "old") }, "new"],
    ["a newer deletion", { a: pool(10, "old"), b: pool(20) }, undefined],
    ["the pool of the lower node ID in a tie", { b: pool(10, "two"), a: pool(10, "one") }, "one"],
  ] as const) {
    it(`keeps ${rule}`, async () => expect((await migrate(facts)).get(poolKind, "web")?.document).to.equal(document));
  }

  for (const [features, own] of [
    [[], "fact"],
    [["stored-drains"], "record"],
  ] as const) {
    it(`keeps the drain in the ${own} of a node with the features [${features}], and those of other nodes`, async () => {
      await edit((definition) => {
        definition.put(drainKind, "n1", { drains: [drain("record")] });
        definition.put(drainKind, "forgotten", { drains: [drain("adopted")] });
      });
      const n1 = { "node/n1": { features }, "drain/node/fact": drain("fact"), "drain/node/adopted": drain("adopted") };
      const definition = await migrate({ n1, n2: { "drain/node/other": drain("other") } });
      const ids = [...definition.list(drainKind).values()].map(({ drains }) => drains.map(({ id }) => id));
      expect(ids).to.deep.equal([["adopted"], [own], ["other"]]);
    });
  }

  it("keeps later changes if the format number is lost", async () => {
    await migrate({ a: pool(10, "old") });
    await edit((definition) => definition.put(poolKind, "web", { at: 20, document: "new" }));
    files.remove(`${stateDir}/format`);
    await host.migrate();
    expect(readDefinition(files, stateDir).get(poolKind, "web")?.document).to.equal("new");
  });
});
