import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { encodeSnapshot } from "../../../../gossip/snapshot.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";

describe("dcos-net overlay backup and restore", () => {
  let directory: string;
  const run = (...args: string[]) => runCommand(["overlay", ...args], { DCOS_NET_STATE_DIR: join(directory, "state") });

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-overlay-"));
    mkdirSync(join(directory, "state"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("report missing input without changing anything", async () => {
    const backup = join(directory, "backup.json");
    expect((await run("backup", backup)).notes).to.match(/cannot read the cluster state .*the agent has not saved/);
    const emptySnapshot = encodeSnapshot({ savedAt: 1, generation: 1, members: [], logs: [] });
    writeFileSync(join(directory, "state/facts.snapshot"), emptySnapshot);
    expect((await run("backup", backup)).notes).to.match(/the snapshot has no assignments/);
    expect((await run("restore", backup)).notes).to.match(
      /the file does not exist; create a backup on any node with: dcos-net/,
    );
    writeFileSync(backup, "{}");
    expect((await run("restore", backup)).notes).to.match(/the data has no format number/);
    expect(readFileSync(backup, "utf8")).to.equal("{}");
  });
});

describe("dcos-net overlay explain", () => {
  const { port } = useSampleWorkloads();
  let directory: string;
  const explain = (word: string) =>
    runCommand(["overlay", "explain", word, "--nodes", join(directory, "nodes.json"), "--node", "a"], {
      DCOS_NET_STATE_DIR: directory,
      DCOS_NET_API_PORT: String(port()),
    });

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-overlay-"));
    writeFileSync(join(directory, "nodes.json"), JSON.stringify({ nodes: [{ name: "a", address: "10.0.0.1" }] }));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("explains the address of a named workload", async () => {
    const named = await explain("db.shop");
    expect(named.output).to.include("9.0.1.3");
    expect(named).to.deep.equal(await explain("9.0.1.3"));
  });

  it("rejects several replicas, an unknown name and a malformed address", async () => {
    for (const [word, text] of [
      ["web.shop", "use one of shop-web-1@m1.example, shop-web-2@n2.example"],
      ["db.shpo", "did you mean db.shop?"],
      ["9.0.0", "is invalid for argument"],
    ] as const) {
      const { status, notes } = await explain(word);
      expect(notes).to.include(text);
      expect(status, word).to.equal(2);
    }
  });
});
