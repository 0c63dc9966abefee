import { expect } from "chai";
import type { Config } from "../../../../../agent/config/config.ts";
import { FactView } from "../../../../../facts/view.ts";
import { PoolMismatches } from "../../../../../l4lb/agent/pools/mismatches.ts";
import { nodeFact, vipFact } from "../../../../support/cluster/facts.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";

describe("virtual IP pool mismatches", () => {
  it("follow changes of the claims and of the pool", async () => {
    const [clock, view] = [fakeClock(), new FactView()];
    const mismatches = new PoolMismatches(clock);
    const find = async (pool: string, self = "n2"): Promise<string[]> => {
      const config = { l4lb: "nftables", l4lb_pool: pool, l4lb_pool6: "fd01:c::-fd01:c::ffff:ffff" } as Config;
      mismatches.find(view.snapshot(), config, self);
      await clock.advance(90_000);
      return mismatches.find(view.snapshot(), config, self).map(({ address }) => address);
    };
    view.apply([nodeFact("n1"), vipFact("n1", "a.file", "11.0.0.5")].map((fact) => ({ type: "put", fact })));
    expect(await find("11.0.0.0-11.255.255.255")).to.deep.equal([]);
    view.apply([{ type: "put", fact: vipFact("n1", "b.file", "12.0.0.5") }]);
    expect(await find("11.0.0.0-11.255.255.255")).to.deep.equal(["12.0.0.5"]);
    expect(await find("12.0.0.0-12.255.255.255")).to.deep.equal(["11.0.0.5"]);
    expect(await find("12.0.0.0-12.255.255.255", "n1")).to.deep.equal([]);
  });
});
