import { expect } from "chai";
import type { Api } from "../../../../agent/http/server.ts";
import { splitPort } from "../../../../diagnosis/cli/trace.ts";
import { keyOfTask } from "../../../../inventory/task.ts";
import { type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { sampleApi } from "../../../support/agent/sample-api.ts";
import { composeReplica } from "../../../support/agent/sample-workloads.ts";
import { drainChange, nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";

const TASK = sampleTask({ addresses: [{ address: "9.0.0.1" }] });

describe("virtual IP commands", () => {
  let sample: SampleState;
  let node: VipNode;
  let api: Api;
  const run = (...args: string[]) => runCommand([...args, "--api", `127.0.0.1:${api.port}`]);

  beforeEach(async () => {
    sample = sampleState();
    node = new VipNode([{ type: "put", fact: taskFact("n2", TASK, 1, 999_000) }]);
    await node.clock.advance(1000);
    sample.vips = node.running();
    sample.learn(taskFact("m1", TASK), nodeFact("n2"));
    api = await sampleApi(sample.state);
  });
  afterEach(() => api.stop());

  it("list every virtual IP", async () => {
    const { status, output } = await run("vip", "ls");
    expect(status).to.equal(0);
    expect(output.split("\n")).to.deep.equal([
      "VIP                                      PROTOCOL  ADDRESSES   BACKENDS  BALANCE  KERNEL",
      "app.marathon.l4lb.thisdcos.directory:80  tcp       11.0.0.189  1/1       wlc      ok",
    ]);
    expect(JSON.parse((await run("vip", "ls", "--json")).output)).to.have.length(1);
  });

  it("report missing kernel state and exit 1", async () => {
    node.dataplane.refuses.add("tcp 11.0.0.189:80");
    node.applyFacts({ type: "put", fact: taskFact("n2", { ...TASK, state: "killing" }, 2) });
    await node.clock.advance(100);
    const { status, output } = await run("vip", "show", "app.marathon:80");
    expect(status).to.equal(1);
    expect(output).to.match(/ {2}11\.0\.0\.189: refused: cannot put tcp 11\.0\.0\.189:80: no\n/);
  });

  it("show the virtual IPs of a service, but not one whose backends belong to another group", async () => {
    const replicas = ["m1", "n2"].map((owner, index) =>
      composeReplica(owner, "app", "web.shop", `9.0.${index}.7`, { VIP_0: "11.9.0.1:80" }),
    );
    node.applyFacts(...replicas.map((fact) => ({ type: "put" as const, fact })));
    await node.clock.advance(1000);
    sample.learn(...replicas, composeReplica("n2", "app", "web.blog", "9.0.1.8", { VIP_0: "11.9.0.1:80" }));
    const [{ vip, backend }] = JSON.parse((await run("vip", "show", "web.shop", "--json")).output);
    expect([vip, backend.length]).to.deep.equal(["11.9.0.1:80", 2]);
    expect((await run("vip", "show", "web.blog")).status).to.equal(1);
  });

  it("show a virtual IP's backends, and reject an unknown name", async () => {
    const { output } = await run("vip", "show", "app.marathon");
    expect(output).to.match(/^app\.marathon\.l4lb\.thisdcos\.directory:80 tcp, scheduler wlc\n {2}11\.0\.0\.189: ok\n/);
    expect(output).to.match(/ {2}9\.0\.0\.1:80 +1 +app\.1 +running +unknown +1 +2 +- +- +n2 /);
    const { status, notes } = await run("vip", "show", "nobody");
    expect([status, notes]).to.deep.equal([
      1,
      'dcos-net: cannot show virtual IP "nobody": no virtual IP has this name or address; ' +
        "list the virtual IPs with `dcos-net vip ls`, or diagnose a missing one with `dcos-net trace vip`",
    ]);
  });

  it("trace to the first broken hop", async () => {
    const { status, output } = await run("trace", "vip", "app.marathon:81");
    expect(status).to.equal(1);
    expect(output).to.match(
      /^ {2}BROKEN {2}label .*\nfirst broken hop: label: app\.marathon has tcp port 80, but not port 81/,
    );
    const json = JSON.parse((await run("trace", "vip", "app.marathon:81", "--json")).output) as { broken: object };
    expect(json.broken).to.include({ hop: "label", ok: false });
    expect((await run("ping", "app.marathon:81")).notes).to.match(
      /cannot ping app\.marathon:81: app\.marathon has tcp port 80/,
    );
  });

  it("report why virtual IPs are unavailable", async () => {
    sample.vips = undefined;
    for (const command of [
      ["vip", "ls"],
      ["trace", "vip", "web"],
      ["ping", "web"],
    ]) {
      const { status, notes } = await run(...command);
      expect([status, notes]).to.deep.equal([
        1,
        "dcos-net: cannot read this node's virtual IPs: the setting l4lb is off; run `dcos-net config set l4lb auto`",
      ]);
    }
  });

  it("create, list and cancel drains of nodes and tasks", async () => {
    expect((await run("drain", "node", "n2.example", "--force")).output).to.equal("node n2 is drained");
    expect((await run("drain", "task", "app.1", "--force")).output).to.equal(`task ${keyOfTask(TASK)} is drained`);
    expect((await run("drain", "ls")).output).to.match(
      /^DRAINED +ID .*\nnode +n2\S+ .* m1\S+ +- +-\ntask +F-0000\/app\.1 .* m1\S+ +app\.marathon +app\.1@m1\.example$/,
    );
    expect((await run("drain", "node", "n2", "--off")).output).to.equal("node n2 is no longer drained");
    expect((await run("drain", "task", "app.1", "--off")).status).to.equal(0);
    expect((await run("drain", "ls")).output).to.equal("nothing is drained");
    expect((await run("drain", "task", "app.9")).notes).to.match(/cannot find task "app\.9": no task has this ID/);
  });

  it("report a drain that another node has also requested", async () => {
    sample.learn(drainChange("n2", "node", "m1"));
    await run("drain", "node", "m1");
    expect((await run("drain", "node", "m1", "--off")).output).to.equal(
      "canceled this node's request; node m1 stays drained until you also cancel the drain on n2",
    );
  });

  it("identify the node on which a drain must be canceled", async () => {
    sample.learn(drainChange("n2", "node", "m1"));
    expect((await run("drain", "node", "m1", "--off")).notes).to.match(
      /created on another node; cancel the drain on n2\.example/,
    );
  });
});

describe("a virtual IP on the command line", () => {
  const CASES: readonly [string, string, string | undefined][] = [
    ["web.marathon", "web.marathon", undefined],
    ["web.marathon:80", "web.marathon", "80"],
    ["10.1.2.3:80", "10.1.2.3", "80"],
    ["fd01:c::1", "fd01:c::1", undefined],
    ["[fd01:c::1]:80", "fd01:c::1", "80"],
    ["[fd01:c::1]", "fd01:c::1", undefined],
  ];
  for (const [text, name, port] of CASES) {
    it(`${text} is ${name}${port === undefined ? "" : `, port ${port}`}`, () => {
      expect(splitPort(text)).to.deep.equal({ name, port });
    });
  }
});
