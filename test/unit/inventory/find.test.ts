import { expect } from "chai";
import { findService, findWorkload, matchServices, matchWorkloads } from "../../../inventory/find.ts";
import { formatInstance } from "../../../inventory/workload.ts";
import { composeReplica } from "../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../support/cluster/facts.ts";
import { composeFact, localContainerFact, viewWith } from "../../support/cluster/inventory.ts";

const { inventory } = viewWith(
  composeFact("n1", "shop", "db", "9.0.1.2", "aaaaaa111111"),
  composeFact("n1", "blog", "db", "9.0.1.3", "aaaaaa222222"),
  composeFact("n1", "shop", "web", "9.0.1.4", "bbbbbb111111"),
  composeFact("n2", "shop", "web", "9.0.2.4", "cccccc111111"),
  taskFact("n1", sampleTask({ id: "t1", name: "db.shop", addresses: [{ address: "fd01:b::5" }] })),
  localContainerFact("n2", "cache", "10.91.0.2"),
).snapshot();

describe("finding workloads", () => {
  for (const [word, ...expected] of [
    ["web", "shop-web-1@host1", "shop-web-1@host2"],
    ["web@host2", "shop-web-1@host2"],
    ["shop-web-1@n1", "shop-web-1@host1"],
    ["db", "blog-db-1@host1", "shop-db-1@host1"],
    ["db.shop", "shop-db-1@host1"],
    ["db.shop.marathon", "t1@host1"],
    ["shop-db-1", "shop-db-1@host1"],
    ["shop-db-1.docker", "shop-db-1@host1"],
    ["aaaaaa222222", "blog-db-1@host1"],
    ["aaaaaa2", "blog-db-1@host1"],
    [`aaaaaa222222${"f".repeat(52)}`, "blog-db-1@host1"],
    ["9.0.2.4", "shop-web-1@host2"],
    ["FD01:B:0::5", "t1@host1"],
    ["10.91.0.2", "cache@host2"],
    ["aaa"],
    ["web@host3"],
    ["@host1"],
    [""],
  ] as [string, ...string[]][]) {
    it(`resolves ${JSON.stringify(word.slice(0, 20))}`, () => {
      expect(matchWorkloads(inventory, word).map(formatInstance)).to.deep.equal(expected);
    });
  }

  it("lists the services that share a name or the start of an ID", () => {
    for (const word of ["db", "aaaaaa"]) expect(() => findService(inventory, word)).to.throw("one of db.blog, db.shop");
  });

  it("lists the replicas if one is needed", () => {
    expect(findService(inventory, "web")).to.have.lengthOf(2);
    expect(() => findWorkload(inventory, "web")).to.throw("one of shop-web-1@host1, shop-web-1@host2");
  });

  it("does not take the label dcos.framework for the group of a Compose service", () => {
    const relabeled = composeReplica("n2", "hello-db-1", "db.hello", "9.0.2.9", { "dcos.framework": "shop" });
    const alone = viewWith(relabeled).snapshot().inventory;
    expect([matchServices(alone, "db.hello"), matchServices(alone, "db.shop")]).to.deep.equal([["db.hello"], []]);
  });

  it("suggests a similar name, or `ps`", () => {
    expect(() => findService(inventory, "web.shpo")).to.throw("did you mean web.shop?");
    expect(() => findService(inventory, "nothing")).to.throw("dcos-net ps");
  });
});
