import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import type { DiagnosisRule } from "../../../../agent/health/rule.ts";
import type { Observations } from "../../../../diagnosis/observations.ts";

const NOW = Date.parse("2026-01-01T00:00:00Z");

function row(
  kind: string,
  found: Partial<ReturnType<typeof one>>,
  more: Partial<DiagnosisRule<Observations>> = {},
): DiagnosisRule<Observations> {
  return { kind, severity: "degraded", find: () => [{ ...one(kind), ...found }], ...more };
}

function one(object: string): { object: string; cause: string; remedy: string; scope?: string; since?: number } {
  return { object, cause: "broken", remedy: "mend it" };
}

const kindsOf = (rows: readonly DiagnosisRule<Observations>[]) => diagnose({}, () => NOW, rows).map(({ kind }) => kind);

describe("diagnose", () => {
  it("sorts by severity, then by age", () => {
    const rows = [
      row("late", {}),
      row("early", { since: NOW - 1000 }),
      row("minor", { since: NOW - 9000 }, { severity: "notice" }),
      row("worst", {}, { severity: "failing" }),
    ];
    expect(kindsOf(rows)).to.deep.equal(["worst", "early", "late", "minor"]);
  });

  it("suppresses consequences only within the cause's scope", () => {
    const cause = row("cut", { scope: "n2" }, { suppresses: ["lossy"] });
    expect(kindsOf([row("lossy", { scope: "n2" }), cause])).to.deep.equal(["cut"]);
    expect(kindsOf([row("lossy", { scope: "n3" }), cause])).to.deep.equal(["lossy", "cut"]);
    const general = row("cut", {}, { suppresses: ["lossy"] });
    expect(kindsOf([row("lossy", { scope: "n3" }), general])).to.deep.equal(["cut"]);
  });

  it("omits internal rule fields from findings", () => {
    const [finding] = diagnose({}, () => NOW, [row("cut", { scope: "n2" })]);
    expect(finding).to.deep.equal({
      kind: "cut",
      severity: "degraded",
      area: "network",
      subjects: [],
      object: "cut",
      cause: "broken",
      remedy: "mend it",
      since: "2026-01-01T00:00:00.000Z",
    });
  });
});
