import { expect } from "chai";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import type { ListedFact } from "../../../../agent/http/facts.ts";
import type { NodeEntry } from "../../../../agent/http/nodes.ts";
import type { Api } from "../../../../agent/http/server.ts";
import { formatFacts } from "../../../../cli/commands/facts.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { sampleApi } from "../../../support/agent/sample-api.ts";
import { nodeFact, statusFact } from "../../../support/cluster/facts.ts";

describe("dcos-net facts", () => {
  let api: Api;
  const run = (...args: string[]) => runCommand(["facts", ...args, "--api", `127.0.0.1:${api.port}`]);

  before(async () => {
    const { state, learn } = sampleState();
    learn(statusFact("m1", "dcos"), nodeFact("n2"));
    api = await sampleApi(state);
  });

  after(() => api.stop());

  it("shows each fact with its owner, version and age", () => {
    expect(renderPlain(formatFacts([statusFact("m1", "dcos", 12)], 61_000))).to.deep.equal([
      "KIND    KEY   OWNER  VERSION  AGE",
      "status  dcos  m1          12  60 s",
      "1 fact",
    ]);
  });

  it("filters by kind and owner", async () => {
    const { output } = await run("--kind", "node", "--owner", "n2", "--json");
    const { allocationRequest: wish, authority: speaks, ...body } = nodeFact("n2").body;
    expect(JSON.parse(output)).to.deep.equal([{ ...nodeFact("n2"), body: { ...body, wish, speaks } }]);
  });

  it("accepts the owner's name, and rejects an unknown name", async () => {
    const response = await fetch(`http://127.0.0.1:${api.port}/v1/nodes`);
    const [{ id, hostname }] = (await response.json()) as [NodeEntry];
    expect(hostname).not.to.equal(id);
    const facts: ListedFact[] = JSON.parse((await run("--owner", hostname, "--json")).output);
    expect(new Set(facts.map(({ owner }) => owner))).to.deep.equal(new Set([id]));
    const { status, notes } = await run("--owner", "nobody");
    expect(status).to.equal(1);
    expect(notes).to.include("no node has this ID or name");
  });

  it("rejects an unknown kind as a usage error", async () => {
    const { status, notes } = await run("--kind", "nodes");
    expect(status).to.equal(2);
    expect(notes).to.include("Allowed choices are node, assignment, status, workload");
  });
});
