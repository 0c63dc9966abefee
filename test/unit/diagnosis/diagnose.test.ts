import { expect } from "chai";
import { diagnose } from "../../../diagnosis/diagnose.ts";
import type { Row } from "../../../diagnosis/row.ts";

const NOW = Date.parse("2026-01-01T00:00:00Z");

function row(kind: string, found: Partial<ReturnType<typeof one>>, more: Partial<Row> = {}): Row {
  return { kind, severity: "degraded", find: () => [{ ...one(kind), ...found }], ...more };
}

function one(object: string): { object: string; cause: string; remedy: string; scope?: string; since?: number } {
  return { object, cause: "broken", remedy: "mend it" };
}

const kindsOf = (rows: readonly Row[]) => diagnose({}, () => NOW, rows).map(({ kind }) => kind);

describe("a diagnosis", () => {
  it("tells the worst first, and of equals the oldest", () => {
    const rows = [
      row("late", {}),
      row("early", { since: NOW - 1000 }),
      row("minor", { since: NOW - 9000 }, { severity: "notice" }),
      row("worst", {}, { severity: "failing" }),
    ];
    expect(kindsOf(rows)).to.deep.equal(["worst", "early", "late", "minor"]);
  });

  it("tells a cause without its consequences, but those of other things", () => {
    const cause = row("cut", { scope: "n2" }, { hides: ["lossy"] });
    expect(kindsOf([row("lossy", { scope: "n2" }), cause])).to.deep.equal(["cut"]);
    expect(kindsOf([row("lossy", { scope: "n3" }), cause])).to.deep.equal(["lossy", "cut"]);
    const general = row("cut", {}, { hides: ["lossy"] });
    expect(kindsOf([row("lossy", { scope: "n3" }), general])).to.deep.equal(["cut"]);
  });

  it("has what a finding needs, and nothing that only the table needs", () => {
    const [finding] = diagnose({}, () => NOW, [row("cut", { scope: "n2" })]);
    expect(finding).to.deep.equal({
      kind: "cut",
      severity: "degraded",
      object: "cut",
      cause: "broken",
      remedy: "mend it",
      since: "2026-01-01T00:00:00.000Z",
    });
  });
});
