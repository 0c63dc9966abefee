import { expect } from "chai";
import type { WorkloadPage } from "../../../../agent/http/workloads.ts";
import { formatTable } from "../../../../bin/commands/ps.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("dcos-net ps", () => {
  const { sample, run } = useSampleWorkloads();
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

  it("shortens long names to the terminal's width, and removes control characters", async () => {
    const id = "orders.instance-0b5c1f0e-7d0c-4a3e-9a52-7f1d3c2b6a90._app.1";
    sample().learn(taskFact("m1", sampleTask({ id, name: "orders\u001b[2J" })));
    const { workloads } = await fetchPage();
    const lines = formatTable(workloads, 80);
    expect(Math.max(...lines.map(({ length }) => length))).to.equal(80);
    expect(lines.join("\n")).to.match(/^orders\?\[2J\.marathon +order\S*…\S*pp\.1 /m);
    expect(formatTable(workloads, undefined).join()).to.include(id);
  });
});
