import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import type { ApiState } from "../../../../agent/http/state.ts";
import { DNS_FINDINGS } from "../../../../dns/agent/findings.ts";
import { DNS_STATE } from "../../../../dns/agent/state.ts";

describe("the DNS observations", () => {
  function listUnbound(isDeferring: boolean) {
    const report = { waiting: ["198.51.100.1:53"], problems: [], forwarding: { zones: [] } };
    const state = DNS_STATE.provide(
      () => ({ report: () => report, times: () => [], process: () => ({ isServing: !isDeferring }) }) as never,
    ) as unknown as ApiState;
    return DNS_FINDINGS.observe(state, { hasDefaultRoute: true, portHolder: () => undefined }).dns?.unboundAddresses;
  }

  it("include an unbound address, except while the previous server still answers on it", () => {
    expect(listUnbound(false)).to.deep.equal([{ address: "198.51.100.1:53" }]);
    expect(listUnbound(true)).to.deep.equal([]);
  });

  it("fail the node once the serving process has been behind for ten seconds", () => {
    const listFindings = (lag: number, isServing: boolean) => {
      const report = { waiting: [], problems: [], forwarding: { zones: [] } };
      const dns = { report: () => report, times: () => [], process: () => ({ isServing }), lagSeconds: () => lag };
      const state = DNS_STATE.provide(() => dns as never) as unknown as ApiState;
      const observed = DNS_FINDINGS.observe(state, { hasDefaultRoute: true, portHolder: () => undefined });
      return diagnose(observed, () => 0, DNS_FINDINGS.rules).map(({ kind, severity }) => `${severity} ${kind}`);
    };
    expect(listFindings(10, true)).to.deep.equal(["failing dns-process"]);
    expect([listFindings(9, true), listFindings(10, false)]).to.deep.equal([[], []]);
  });

  it("include the mesos zone only if queries have recently failed and no master has ever answered", () => {
    const observe = (failureAgeMs: number | undefined, ...healths: string[]) => {
      const upstreams = healths.map((health) => ({ upstream: "10.0.0.1:61053", health, lastFailure: "ECONNREFUSED" }));
      const report = { waiting: [], problems: [], forwarding: { zones: [{ zone: "mesos", upstreams }] } };
      const dns = { report: () => report, times: () => [{ zone: "mesos", failureAgeMs }], process: () => ({}) };
      const state = DNS_STATE.provide(() => dns as never) as unknown as ApiState;
      return DNS_FINDINGS.observe(state, { hasDefaultRoute: true, portHolder: () => undefined }).dns?.unservedMesosZone;
    };
    expect(observe(1, "unknown")).to.deep.equal({ upstreams: ["10.0.0.1:61053"] });
    expect([observe(1, "unknown", "good"), observe(1)].filter(Boolean)).to.deep.equal([]);
    expect([observe(undefined, "unknown"), observe(301_000, "unknown")].filter(Boolean)).to.deep.equal([]);
  });
});
