import { expect } from "chai";
import { describeServices } from "../../../../../diagnosis/traffic/agent/services.ts";
import { matchesPair } from "../../../../../diagnosis/traffic/pairs.ts";
import { FactView } from "../../../../../facts/view.ts";
import { matchServices } from "../../../../../inventory/find.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../../../inventory/identity.ts";
import type { Inventory } from "../../../../../inventory/workload.ts";
import { endpointFact, withContainer } from "../../../../support/cluster/endpoints.ts";
import { nodeFact, sampleTask, taskFact } from "../../../../support/cluster/facts.ts";
import { samplePair } from "../../../../support/diagnosis/traffic-pairs.ts";

const WEB = { [COMPOSE_PROJECT]: "blog", [COMPOSE_SERVICE]: "web" };
const CONTAINERS = [
  ["a1", "blog-web-1", WEB],
  ["a1", "blog-web-2", WEB],
  ["a1", "db", { "dcos.framework": "data.prod" }],
  ["a1", "idle", {}],
  ["a1", "cache", { [COMPOSE_PROJECT]: "blog" }],
  ["a2", "cache", { [COMPOSE_PROJECT]: "wiki" }],
] as const;

function createInventory(): Inventory {
  const facts = CONTAINERS.map(([owner, name, labels]) => {
    const fact = endpointFact(owner, name);
    return withContainer(fact, { identity: { labels } });
  });
  const view = new FactView();
  view.apply([nodeFact("a1"), nodeFact("a2"), ...facts].map((fact) => ({ type: "put", fact })));
  return view.snapshot().inventory;
}

describe("the services of a traffic report", () => {
  it("describes each service that has traffic and has not ended", async () => {
    const pairs = [samplePair("web.blog", "db.data.prod"), samplePair("ended.docker", "cache.wiki")];
    expect(await describeServices(pairs, createInventory())).to.have.deep.members([
      { name: "web.blog", service: "web", group: "blog" },
      { name: "db.data.prod", service: "db", group: "data.prod" },
      { name: "cache.wiki", service: "cache", group: "wiki" },
    ]);
  });

  it("marks the task of a layer 7 pool, but not a task that only has its name", async () => {
    const view = new FactView();
    const tasks = [
      sampleTask({ name: "external", framework: { id: "balancer.S0.dcos-net", name: "dcos-net" } }),
      sampleTask({ name: "other", framework: { id: "F-1", name: "dcos-net" } }),
    ];
    view.apply([nodeFact("a1"), ...tasks.map((task) => taskFact("a1", task))].map((fact) => ({ type: "put", fact })));
    const pairs = [samplePair("other.dcos-net", "external.dcos-net")];
    expect(await describeServices(pairs, view.snapshot().inventory)).to.have.deep.members([
      { name: "external.dcos-net", service: "external", group: "dcos-net", pool: "external" },
      { name: "other.dcos-net", service: "other", group: "dcos-net" },
    ]);
  });

  it("filters by any name of a workload", () => {
    const pairs = ["web.blog", "cache.blog", "cache.wiki"].map((client) => samplePair(client, "db.data.prod"));
    const select = (service: string): string =>
      pairs
        .filter((pair) => matchesPair(pair, { service, aliases: matchServices(createInventory(), service) }))
        .map(({ client }) => client.name)
        .join();
    for (const word of ["web.blog", "web", "blog-web-1", "blog-web-2.docker"])
      expect(select(word)).to.equal("web.blog");
    expect(["cache.wiki", "cache", "idle"].map(select)).to.deep.equal(["cache.wiki", "cache.blog,cache.wiki", ""]);
  });
});
