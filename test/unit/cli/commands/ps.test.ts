import { expect } from "chai";
import type { WorkloadPage } from "../../../../agent/http/workloads.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { endpointFact, withContainer } from "../../../support/cluster/endpoints.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("dcos-net ps", () => {
  const { sample, port, run } = useSampleWorkloads();
  const fetchPage = async (...args: string[]): Promise<WorkloadPage> =>
    JSON.parse((await run("ps", "--json", ...args)).output);
  const list = async (...args: string[]) => (await fetchPage(...args)).workloads.map(({ instance }) => instance);

  it("lists tasks and unlabeled containers", async () => {
    expect((await run("ps")).output.split("\n")).to.deep.equal([
      "SERVICE       INSTANCE    NODE        STATE    ADDRESS  PORTS",
      "db.blog       blog-db-1   n2.example  running  9.0.1.4  -",
      "app.marathon  app.1       m1.example  running  9.0.1.6  80/tcp",
      "api.shop      shop-api-1  n2.example  healthy  9.0.1.9  8080→80/tcp",
      "db.shop       shop-db-1   n2.example  running  9.0.1.3  -",
      "web.shop      shop-web-1  m1.example  running  9.0.0.2  -",
      "web.shop      shop-web-2  n2.example  running  9.0.1.2  -",
      "6 workloads",
    ]);
  });

  for (const [args, instances] of [
    ["db", ["blog-db-1", "shop-db-1"]],
    ["web.shop@n2.example", ["shop-web-2"]],
    ["c0ffee11", ["shop-api-1"]],
    ["9.0.1.3", ["shop-db-1"]],
    ["--node m1.example", ["app.1", "shop-web-1"]],
    ["--group blog", ["blog-db-1"]],
    ["--runtime mesos", ["app.1"]],
    ["--network blog_default", ["blog-db-1"]],
    ["web --network dcos --node n2", ["shop-web-2"]],
  ] as const)
    it(`filters by ${args}`, async () => expect(await list(...args.split(" "))).to.deep.equal(instances));

  it("suggests a next step if nothing matches", async () => {
    const { status, output, notes } = await run("ps", "nothing");
    expect([status, output]).to.deep.equal([0, "0 workloads"]);
    expect(notes).to.include("`dcos-net ps --all` without filters");
    expect(await fetchPage("nothing")).to.deep.equal({ total: 0, workloads: [] });
  });

  it("marks a one-off container, and names the hosts whose workloads it omits", async () => {
    const fact = endpointFact("m1", "backup", { overlay: "dcos", addresses: ["9.0.0.9"] });
    sample().learn(withContainer(fact, { identity: { isOneOff: true } }));
    expect((await run("ps", "backup")).output).to.match(/backup +m1.example +one-off/);
    expect((await run("ps")).notes).not.to.include("omitted");
    sample().view.apply([{ type: "host", owner: "n2", state: "silent" }]);
    expect((await run("ps")).notes).to.include("the unreachable workloads on n2.example are omitted");
    for (const args of ["--all", "backup"]) expect((await run("ps", args)).notes).not.to.include("omitted");
  });

  it("fits a terminal unless --wide is given, and removes control characters", async () => {
    const id = "orders.instance-0b5c1f0e-7d0c-4a3e-9a52-7f1d3c2b6a90._app.1";
    sample().learn(taskFact("m1", sampleTask({ id, name: "orders\u001b[2J" })));
    const runOnTerminal = async (...args: string[]) =>
      (await runCommand(["ps", ...args, "--api", `127.0.0.1:${port()}`], {}, 80)).output;
    const lines = (await runOnTerminal()).split("\n");
    expect(lines).to.include("orders?[2J.marathon  m1.example  running  9.0.1.6  80/tcp");
    expect(lines.at(-1)).to.equal("--wide adds INSTANCE");
    expect(await runOnTerminal("--wide"))
      .to.include(id)
      .and.include("RUNTIME");
    expect((await run("ps")).output).to.include(id);
  });

  it("shortens a long service name to the terminal's width", async () => {
    sample().learn(taskFact("m1", sampleTask({ id: "orders.1", name: `orders-${"x".repeat(50)}` })));
    const lines = (await runCommand(["ps", "--api", `127.0.0.1:${port()}`], {}, 80)).output.split("\n");
    expect(Math.max(...lines.map(({ length }) => length))).to.equal(80);
    expect(lines.join("\n")).to.match(/^orders-x+…x+\.marathon +m1\.example /m);
  });

  for (const [command, named] of [
    ["task ls", /^app .* m1\.example +9\.0\.1\.6/m],
    ["facts --kind node", /^node +n2 +n2\.example /m],
  ] as const)
    it(`names nodes in \`${command}\` in a pipe and on a terminal`, async () => {
      const node = nodeFact("n2", {}, 2);
      sample().learn({ ...node, body: { ...node.body, addresses: ["10.0.0.2"] } });
      const args = [...command.split(" "), "--api", `127.0.0.1:${port()}`];
      expect((await runCommand(args)).output).to.match(named);
      expect((await runCommand(args, {}, 100)).output).to.match(named);
    });
});
