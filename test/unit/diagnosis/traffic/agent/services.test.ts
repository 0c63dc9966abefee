import { expect } from "chai";
import { describeServices } from "../../../../../diagnosis/traffic/agent/services.ts";
import { FactView } from "../../../../../facts/view.ts";
import { COMPOSE_PROJECT } from "../../../../../inventory/identity.ts";
import { endpointFact } from "../../../../support/cluster/endpoints.ts";
import { nodeFact } from "../../../../support/cluster/facts.ts";
import { samplePair } from "../../../../support/diagnosis/traffic-pairs.ts";

describe("the services of a traffic report", () => {
  it("names the framework and the Compose project of the services that have traffic", async () => {
    const containers = { "blog-web-1": { [COMPOSE_PROJECT]: "blog" }, db: { "dcos.framework": "data.prod" }, idle: {} };
    const facts = Object.entries(containers).map(([name, labels]) => {
      const fact = endpointFact("a1", name);
      return { ...fact, body: { ...fact.body, identity: { labels } } };
    });
    const view = new FactView();
    view.apply([nodeFact("a1"), ...facts].map((fact) => ({ type: "put", fact })));
    const pairs = [samplePair("blog-web-1.docker", "db.data.prod"), samplePair("ended.docker", "db.data.prod")];
    expect(await describeServices(pairs, view.snapshot())).to.have.deep.members([
      { name: "blog-web-1.docker", framework: "docker", project: "blog" },
      { name: "db.data.prod", framework: "data.prod" },
    ]);
  });
});
