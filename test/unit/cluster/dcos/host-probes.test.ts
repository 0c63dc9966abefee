import { expect } from "chai";
import { startHostProbes } from "../../../../cluster/dcos/host-probes.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("startHostProbes", () => {
  it("reports a host after two failures, unless it has never responded", async () => {
    const clock = fakeClock();
    const responding = new Set(["a", "b"]);
    const reports: string[] = [];
    const stop = startHostProbes({
      hosts: () => ["a", "b", "behind a firewall"],
      probeHost: async (host) => responding.has(host),
      report: (silent) => reports.push(silent.join()),
      clock,
    });
    for (const step of [() => {}, () => responding.delete("b"), () => {}, () => responding.add("b"), stop]) {
      step();
      await clock.advance(10_000);
    }
    expect(reports).to.deep.equal(["", "", "b", ""]);
  });
});
