import { expect } from "chai";
import type { ApiState } from "../../../../agent/http/state.ts";
import { DNS_FINDINGS } from "../../../../dns/agent/findings.ts";
import { DNS_STATE } from "../../../../dns/agent/state.ts";

describe("the DNS observations", () => {
  function listUnbound(isDeferring: boolean) {
    const report = { waiting: ["198.51.100.1:53"], problems: [], forwarding: { zones: [] } };
    const state = DNS_STATE.provide(
      () => ({ report: () => report, process: () => ({ isServing: !isDeferring }) }) as never,
    ) as unknown as ApiState;
    return DNS_FINDINGS.observe(state, { hasDefaultRoute: true, portHolder: () => undefined }).dns?.unboundAddresses;
  }

  it("include an unbound address, except while the previous server still answers on it", () => {
    expect(listUnbound(false)).to.deep.equal([{ address: "198.51.100.1:53" }]);
    expect(listUnbound(true)).to.deep.equal([]);
  });
});
