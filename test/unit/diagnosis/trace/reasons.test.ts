import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import { compareFindings, type Finding, subjectsOf } from "../../../../agent/health/finding.ts";
import type { TraceContext } from "../../../../diagnosis/trace/context.ts";
import { explainFailure } from "../../../../diagnosis/trace/reasons.ts";
import { RULES } from "../../../support/agent/features.ts";
import { EXAMPLES, HEALTHY_NODE, SEEN_AT } from "../../../support/diagnosis/examples/all.ts";

const ADDRESS = "192.0.2.2";
const NODE = { id: "n2", address: ADDRESS, addresses: [ADDRESS], subnets: [] };
const FINDINGS = Object.values(EXAMPLES)
  .flat()
  .flatMap((seen) => diagnose({ ...HEALTHY_NODE, ...seen }, () => SEEN_AT, RULES));

/** Explains a refused and a lost probe, while the agent reports the findings about their destination. */
function suggestFixes(...reported: readonly Finding[]): string[] {
  const about = { severity: "failing", object: `${ADDRESS}:80`, subjects: subjectsOf("node", NODE.id) } as const;
  const findings = reported.map((finding) => ({ ...finding, ...about })).sort(compareFindings);
  const context = { findings, nodes: [NODE], missing: new Set(), kernel: { links: () => [] } };
  return [{ protocol: "tcp", port: 80 } as const, undefined].flatMap(
    (refused) =>
      explainFailure(context as unknown as TraceContext, { address: ADDRESS, refused, capture: undefined })?.remedy ??
      [],
  );
}

describe("the reason for a failed probe", () => {
  const findExample = (kind: string) => FINDINGS.find((finding) => finding.kind === kind) ?? expect.fail(kind);

  it("never suggests another trace, whichever finding the agent reports", () => {
    const circular = FINDINGS.filter((finding) => suggestFixes(finding).join().includes("dcos-net trace"));
    expect(circular.map(({ kind }) => kind)).to.deep.equal([]);
  });

  it("names a stopped agent on the destination's host, although that alone leaves the node healthy", () => {
    const stopped =
      FINDINGS.find(({ cause }) => cause.includes("its agent is not running")) ?? expect.fail("no example");
    const findings = [{ ...stopped, severity: "degraded", subjects: subjectsOf("node", NODE.id) }];
    const context = {
      findings,
      nodes: [{ ...NODE, host: "serving" }],
      missing: new Set(),
      kernel: { links: () => [] },
    };
    const reason = explainFailure(context as unknown as TraceContext, { address: ADDRESS, capture: undefined });
    expect(reason?.remedy).to.equal(stopped.remedy);
  });

  for (const [symptom, cause] of [
    ["client-fails", "not-listening"],
    ["tunnel-lossy", "detour"],
  ] as const) {
    it(`comes from ${cause} instead of an earlier ${symptom}`, () => {
      expect(suggestFixes(findExample(symptom), findExample(cause))).to.deep.equal([findExample(cause).remedy]);
    });
  }
});
