import { expect } from "chai";
import { openIpvsDataplane } from "../../../l4lb/dataplanes/ipvs.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { expectConvergence } from "../../support/l4lb/vip-refusals.ts";

describe("VipReconciler with kernel failures", () => {
  it("converges on fake IPVS and counts every rejection and failed pass", async () => {
    const open = () => {
      const kernel = openFake();
      kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
      return { kernel, close: () => kernel.close() };
    };
    const stats = await expectConvergence(
      open,
      (kernel) => openIpvsDataplane(kernel, { release: "6.1.0-30-amd64", random: () => 0 }),
      200,
    );
    expect(stats.failures).to.be.greaterThan(200);
    expect(stats.refusals).to.be.greaterThan(20);
    expect(stats.failedPasses).to.be.greaterThan(20);
  });
});
