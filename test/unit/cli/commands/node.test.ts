import { expect } from "chai";
import { resolveNodeId } from "../../../../agent/cli/arguments.ts";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import type { NodeEntry } from "../../../../agent/http/nodes.ts";
import type { Api } from "../../../../agent/http/server.ts";
import { formatNodes } from "../../../../cli/commands/node.ts";
import { describeMissingMaster } from "../../../../cli/commands/node-identity.ts";
import { buildRegistry } from "../../../../cluster/allocation/registry.ts";
import { member, type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { sampleApi } from "../../../support/agent/sample-api.ts";
import { assignmentFact, nodeFact } from "../../../support/cluster/facts.ts";
import { network } from "../../cluster/allocation/fixture.ts";

describe("dcos-net node", () => {
  let sample: SampleState;
  let api: Api;
  const run = (...args: string[]) => runCommand(["node", ...args, "--api", `127.0.0.1:${api.port}`]);

  beforeEach(async () => {
    sample = sampleState();
    const leading = { tunnel: { vni: 1024, port: 64_000 }, epoch: 1, registry: buildRegistry(network(), []) };
    sample.master = { network: network(), leading, problem: undefined };
    sample.learn(nodeFact("n2"), assignmentFact("m1", "m1", 1));
    sample.members.push(member("n2", "unreachable"), member("n3", "remembered", "10.0.0.3"));
    api = await sampleApi(sample.state);
  });

  afterEach(() => api.stop());

  it("lists the nodes", async () => {
    const { status, output } = await run("ls");
    expect(status).to.equal(0);
    expect(output.split("\n")).to.deep.equal([
      "NODE        ID  ROLE            ADDRESS   STATUS            TUNNEL         SUBNETS",
      "?           n3  ?               10.0.0.3  remembered 90 s   -              -",
      "m1.example  m1  master, leader  10.0.0.1  alive 90 s        44.128.0.1/20  9.0.1.0/24",
      "n2.example  n2  agent           10.0.0.1  unreachable 90 s  -              -",
    ]);
  });

  it("explains a node that was restored from a backup", () => {
    const node = { id: "n9", hostname: "", private_ip: "10.0.0.9", public_ips: [], addresses: [] };
    const [, row, note] = renderPlain(formatNodes([{ ...node, status: "unknown", restored: true }]));
    expect(row).to.match(/^\(restored\) +n9 +- +10\.0\.0\.9/);
    expect(note).to.include("until its host joins");
  });

  it("suggests a promotion after the last running master was removed", async () => {
    const nodes = JSON.parse((await run("ls", "--json")).output) as NodeEntry[];
    expect(describeMissingMaster(nodes, "m1").join()).to.include("dcos-net node promote");
    expect(describeMissingMaster(nodes, "n2")).to.deep.equal([]);
  });

  it("lists the nodes in the API's JSON format", async () => {
    const nodes = JSON.parse((await run("ls", "--json")).output) as NodeEntry[];
    expect(nodes.map(({ id }) => id)).to.deep.equal(["n3", "m1", "n2"]);
  });

  it("shows one node by ID or name, or all nodes", async () => {
    const { status, output } = await run("show", "m1.example");
    expect(status).to.equal(0);
    expect(output.split("\n").slice(0, 6)).to.deep.equal([
      "m1.example (m1), this node",
      "  role       master, leader",
      "  status     alive for 90 s",
      "  addresses  10.0.0.1",
      "  tunnel     44.128.0.1/20 70:b3:d5:80:00:01",
      "  dcos       9.0.1.0/24",
    ]);
    expect((JSON.parse((await run("show", "n2", "--json")).output) as NodeEntry[]).map(({ id }) => id)).to.eql(["n2"]);
    expect(await run("show")).to.deep.equal(await run("ls"));
    expect((await run("show", "nobody")).status).to.equal(1);
  });

  it("forgets a node by id or by name", async () => {
    expect(await run("forget", "n2.example")).to.deep.equal({ status: 0, output: "forgot n2", notes: "" });
    expect(JSON.parse((await run("forget", "n2", "--json")).output)).to.deep.equal({ forgotten: ["n2"] });
    expect(sample.forgotten).to.deep.equal([["n2"], ["n2"]]);
  });

  it("reports a rejected forget request as text and JSON", async () => {
    sample.members = [member("n3")];
    const { status, notes } = await run("forget", "n3");
    expect(status).to.equal(1);
    expect(notes).to.match(/^dcos-net: cannot forget nodes: n3 may be alive/);
    const json = await run("forget", "n3", "--json");
    expect(JSON.parse(json.notes).error).to.include({ code: "busy" });
    expect(sample.forgotten).to.deep.equal([]);
  });

  it("warns before a promotion if this node reaches no other node", async () => {
    expect((await run("promote")).notes).to.include("warning: this node reaches no other node");
    sample.members.push(member("n4"));
    expect((await run("promote")).notes).not.to.include("warning");
  });

  it("suggests a correction for an unknown node", async () => {
    const { status, notes } = await run("forget", "n2.exampel");
    expect(status).to.equal(1);
    expect(notes).to.include('did you mean "n2.example"?');
  });

  it("reports a stopped agent or disabled API", async () => {
    await api.stop();
    const gone = await run("ls");
    expect(gone.status).to.equal(1);
    expect(gone.notes).to.equal(
      `dcos-net: cannot query the agent at 127.0.0.1:${api.port}: connection refused; check that the agent is running with \`dcos-net status\`, and check its API address with \`dcos-net config show\``,
    );
    const off = await runCommand(["node", "ls"], { DCOS_NET_API_ADDRESS: "" });
    expect(off.status).to.equal(1);
    expect(off.notes).to.include("the API is disabled");
    api = await sampleApi(sample.state);
  });

  it("uses the API address from the settings", async () => {
    const env = { DCOS_NET_API_ADDRESS: "127.0.0.1", DCOS_NET_API_PORT: String(api.port) };
    expect((await runCommand(["node", "ls", "--json"], env)).status).to.equal(0);
  });
});

describe("node lookup and formatting", () => {
  const entry = (id: string, hostname: string): NodeEntry => {
    return { id, hostname, private_ip: "", public_ips: [], addresses: [], status: "alive" };
  };

  it("matches by ID, then by unique name", () => {
    const nodes = [entry("a", "b"), entry("b", "c"), entry("x", "twin"), entry("y", "twin")];
    expect(resolveNodeId("b", nodes)).to.equal("b");
    expect(resolveNodeId("c", nodes)).to.equal("b");
    expect(() => resolveNodeId("twin", nodes)).to.throw("several nodes have this name: x, y");
  });

  it("lists rejected allocation requests below the table", () => {
    const node = { ...entry("a", "host"), refused: { dcos: "used up" }, refusal: "nothing left" };
    expect(renderPlain(formatNodes([node])).slice(-2)).to.deep.equal([
      "! host: nothing left",
      "! host has no subnet in dcos: used up",
    ]);
  });
});
