import { expect } from "chai";
import { listLiftedPolicies } from "../../../../containers/compose/lifted-policies.ts";

describe("the policies that a change of Compose files lifts", () => {
  it("select a service of this project that has neither a definition nor a label", () => {
    const model = { services: { pg: {}, web: { labels: { "dcos.task": "site" } } }, networks: {} } as never;
    const names = ["db.shop", "db", "pg.shop", "site.shop", "web", "db.blog", "queue"];
    const selected = names.map((service) => ({ policy: service, service }));
    const warnings = listLiftedPolicies(model, "shop", ["db", "web"], selected);
    expect(warnings.map((warning) => warning.split(" ")[1])).to.deep.equal(["db.shop", "db"]);
  });
});
