import { expect } from "chai";
import { describeServices, listAliases } from "../../../../../diagnosis/traffic/agent/services.ts";
import { matchesPair, mergeReplicas } from "../../../../../diagnosis/traffic/pairs.ts";
import { FactView } from "../../../../../facts/view.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../../../inventory/identity.ts";
import type { Inventory } from "../../../../../inventory/workload.ts";
import { endpointFact } from "../../../../support/cluster/endpoints.ts";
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
    return { ...fact, body: { ...fact.body, identity: { labels } } };
  });
  const view = new FactView();
  view.apply([nodeFact("a1"), nodeFact("a2"), ...facts].map((fact) => ({ type: "put", fact })));
  return view.snapshot().inventory;
}

describe("the services of a traffic report", () => {
  it("describes the services that have traffic, and attributes a shared name to no group", async () => {
    const pairs = [samplePair("blog-web-1.docker", "db.data.prod"), samplePair("ended.docker", "cache.docker")];
    const web = { service: "web", group: "blog", qualifiedName: "web.blog" };
    expect(await describeServices(pairs, createInventory())).to.have.deep.members([
      { name: "blog-web-1.docker", framework: "docker", project: "blog", ...web },
      { name: "db.data.prod", framework: "data.prod" },
      { name: "cache.docker", framework: "docker" },
    ]);
  });

  it("shows the replicas of a service as one party, and leaves the report unchanged", async () => {
    const pairs = [1, 2].map((replica) => samplePair(`blog-web-${replica}.docker`, "db.data.prod", { successes: 3 }));
    const services = await describeServices(pairs, createInventory());
    expect(mergeReplicas({ pairs, services })).to.deep.equal([
      samplePair("web.blog", "db.data.prod", { successes: 6 }),
    ]);
    expect(pairs.map(({ successes }) => successes)).to.deep.equal([3, 3]);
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
      { name: "external.dcos-net", framework: "dcos-net", pool: "external" },
      { name: "other.dcos-net", framework: "dcos-net" },
    ]);
  });

  it("filters by any name of a workload", () => {
    const pairs = [1, 2].map((replica) => samplePair(`blog-web-${replica}.docker`, "db.data.prod"));
    const count = (service: string): number =>
      pairs.filter((pair) => matchesPair(pair, { service, aliases: listAliases(createInventory(), service) })).length;
    expect(["web.blog", "web", "blog-web-1", "blog-web-2.docker", "idle"].map(count)).to.deep.equal([2, 2, 1, 1, 0]);
  });
});
