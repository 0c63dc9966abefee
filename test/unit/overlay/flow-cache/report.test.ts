import { expect } from "chai";
import { formatFlowCacheReport, type NetworksReport } from "../../../../overlay/flow-cache/report.ts";

const exclude = (reason: string, ...networks: string[]) => networks.map((network) => ({ network, reason }));

const REPORTS: Record<string, Partial<NetworksReport>> = {
  idle: { state: "idle" },
  "unsupported: no eBPF": { state: "unsupported", reason: "no eBPF" },
  "suspended: a rule": { state: "suspended", excluded: exclude("a rule", "a", "b") },
  "active on a, b; not on c: a rule": { networks: ["a", "b"], excluded: exclude("a rule", "c") },
  "active on 5 networks": { networks: [..."abcde"] },
};

describe("the flow cache's status", () => {
  for (const [text, report] of Object.entries(REPORTS)) {
    it(`can be "${text}"`, () =>
      expect(formatFlowCacheReport({ state: "active", networks: [], excluded: [], ...report })).to.equal(text));
  }
});
