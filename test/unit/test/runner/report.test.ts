import { expect } from "chai";
import type { JobResult } from "../../../runner/job.ts";
import type { TestRecord } from "../../../runner/record.ts";
import { failEmptyTiers, formatCounts, formatReport } from "../../../runner/report.ts";
import { makeJob } from "./fixture.ts";

function result(name: string, ...records: TestRecord[]): JobResult {
  return { job: makeJob(name), records, seconds: 1, logFile: `${name}.log` };
}
const skipped = (reason: string): TestRecord => ({ outcome: "skipped", name: "test", reason });
const failed = (detail: string): TestRecord => ({ outcome: "failed", name: "test", detail });

describe("the test report", () => {
  it("groups skips by reason, most frequent first", () => {
    const results = [result("a", skipped("no Java"), skipped("needs root")), result("b", skipped("needs root"))];
    expect(formatReport(results)).to.match(/ 2 {2}needs root \(a, b\)\n +1 {2}no Java \(a\)\n$/);
    expect(formatCounts(results)).to.equal("0 passed, 0 failed, 3 skipped");
  });

  it("stays short when one job floods it, and still explains the failure of another job", () => {
    const flood = new Array<TestRecord>(500).fill(failed("line\n".repeat(4000)));
    const report = formatReport([result("a", ...flood), result("b", failed("port in use"))]);
    expect(report.split("\n").length).to.be.below(220);
    expect(report)
      .to.include("501 failed")
      .and.match(/port in use\n +Full log: b\.log/);
  });

  it("ends with the error of each failed test", () => {
    expect(formatReport([result("a", failed("expected 1 to equal 2\nlog"))])).to.match(/a: test \(.+ 2\)\n$/);
  });

  it("fails a tier without tests", () => {
    const passed = result("b", { outcome: "passed", name: "test" });
    expect(formatCounts(failEmptyTiers([result("a")]))).to.equal("0 passed, 1 failed, 0 skipped");
    expect(formatCounts(failEmptyTiers([result("a"), passed]))).to.equal("1 passed, 0 failed, 0 skipped");
  });
});
