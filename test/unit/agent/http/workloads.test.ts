import { expect } from "chai";
import { buildServicePage, buildWorkloadPage } from "../../../../agent/http/workloads.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("the workload routes", () => {
  const { sample } = useSampleWorkloads();
  const list = (query: Record<string, string>) => buildWorkloadPage(sample().state, new URLSearchParams(query));
  const find = (name: string) => buildServicePage(sample().state, new URLSearchParams({ name }), (found) => found);

  it("describe a container that has no task", () => {
    expect(list({ name: "db.shop" }).workloads).to.deep.equal([
      {
        id: "n2~shop-db-1",
        runtime: "docker",
        group: "shop",
        service: "db",
        instance: "shop-db-1",
        runtimeId: "shop-db-1",
        node: "n2",
        nodeName: "n2.example",
        addresses: [{ address: "9.0.1.3", network: "dcos", scope: "overlay" }],
        ports: [],
        labels: { "com.docker.compose.project": "shop", "com.docker.compose.service": "db" },
        state: "running",
        health: "unknown",
        unregistered: true,
      },
    ]);
  });

  it("return each workload on exactly one page", () => {
    const first = list({ limit: "4" });
    const second = list({ limit: "4", after: first.next ?? "" });
    expect([first.total, first.workloads.length, second.total, second.next]).to.deep.equal([6, 4, 6, undefined]);
    expect([...first.workloads, ...second.workloads]).to.deep.equal(list({}).workloads);
    expect(list({ limit: "6" }).next).to.equal(undefined);
  });

  it("build only the workloads of the page, and one that shows whether more follow", () => {
    const { inventory } = sample().state.facts();
    const [get, built] = [inventory.get.bind(inventory), [] as string[]];
    inventory.values = () => expect.fail("built every workload");
    inventory.get = (id) => (built.push(id) > 0 ? get(id) : undefined);
    expect([list({ limit: "2" }).total, built.length]).to.deep.equal([6, 3]);
  });

  it("list an ended workload only on request", () => {
    sample().learn(taskFact("m1", sampleTask({ id: "app.0", state: "terminal" })));
    expect([list({}).total, list({ all: "true" }).total]).to.deep.equal([6, 7]);
  });

  it("resolve a name to its replicas, and reject an empty, unknown or ambiguous name", () => {
    expect(find("web").workloads.map(({ instance, isLocal }) => [instance, isLocal])).to.deep.equal([
      ["shop-web-1", true],
      ["shop-web-2", false],
    ]);
    expect(() => find("")).to.throw("the name is missing or empty");
    expect(() => find("web.shpo")).to.throw("did you mean web.shop?");
    expect(() => find("db")).to.throw("use one of db.blog, db.shop");
  });
});
