import { expect } from "chai";
import { listWorkloadNames } from "../../../dns/workload-names.ts";
import { FactView } from "../../../facts/view.ts";
import { endpointFact } from "../../support/cluster/endpoints.ts";

describe("the DNS names of a workload", () => {
  it("begin with the name of the replica, and omit the networks without DNS", () => {
    const view = new FactView();
    const named = { overlay: "dcos", network: "shop", addresses: ["9.0.2.2"], aliases: ["db"] };
    const unnamed = { overlay: "red", addresses: ["10.1.2.2"], isUnnamed: true };
    view.apply([{ type: "put", fact: endpointFact("n2", "PG", named, unnamed) }]);
    const names = [...view.snapshot().inventory.values()].map(listWorkloadNames);
    expect(names).to.deep.equal([["pg.n2.shop", "pg.shop", "db.shop"]]);
  });
});
