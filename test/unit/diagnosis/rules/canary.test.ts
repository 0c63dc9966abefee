import { expect } from "chai";
import type { Finding } from "../../../../agent/health/finding.ts";
import { formatCanaryReport } from "../../../../diagnosis/canary/report.ts";
import { markContradictions } from "../../../../diagnosis/rules/canary.ts";

const AT = "2026-01-01T12:00:00.000Z";

describe("the canary's report beside findings", () => {
  const checks = (["dns", "peer", "masquerade"] as const).map(
    (kind) => ({ kind, state: "verified", verifiedAt: AT }) as const,
  );
  const format = (kind: string) => {
    const texts = { object: "tunnel to n2", cause: "", remedy: "", since: AT };
    const finding: Finding = { kind, severity: "degraded", area: "network", subjects: [], ...texts };
    return formatCanaryReport(markContradictions({ checks }, [finding]), Date.parse(AT));
  };

  it("does not call a path verified that a finding contradicts", () => {
    expect(format("tunnel-narrow")).to.deep.equal([
      "verified        DNS, by traffic in the last 1 s",
      "not verified    peers, masquerading: see the finding for tunnel to n2",
    ]);
  });

  it("keeps its results beside an unrelated finding", () => {
    expect(format("clock")).to.deep.equal(["verified        DNS, peers, masquerading, by traffic in the last 1 s"]);
  });
});
